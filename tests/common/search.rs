//! Real OpenSearch and Elasticsearch nodes, from Maven Central; downloaded once and cached.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::fleet::Launch;
use super::net::Net;
use super::{Scratch, cache, find, maven, newest, shared};

pub const PORT: u16 = 9200;
const NODES: u16 = 9300;

/// OpenSearch or Elasticsearch, with what differs between them.
#[derive(Clone, Copy)]
pub struct Search {
    pub name: &'static str,
    /// The usual version and the newest one.
    versions: (&'static str, &'static str),
    /// The word for the leader in the names of settings.
    pub leader: &'static str,
}

pub const OPENSEARCH: Search = Search {
    name: "opensearch",
    versions: ("2.19.1", "3.4.0"),
    leader: "cluster_manager",
};
pub const ELASTICSEARCH: Search = Search {
    name: "elasticsearch",
    versions: ("7.17.28", "9.5.3"),
    leader: "master",
};

/// A program of the JDK. The newest versions need a later one than Debian has.
pub fn jdk(program: &str) -> PathBuf {
    if newest::is_wanted() {
        return newest::file(&format!("java/bin/{program}"));
    }
    find(program, "default-jdk-headless", &[])
}

impl Search {
    fn version(self) -> &'static str {
        newest::choose(self.versions.0, self.versions.1)
    }

    fn is_elasticsearch_9(self) -> bool {
        self.name == ELASTICSEARCH.name && newest::is_wanted()
    }

    /// Builds the command that starts a node; it names all the nodes that form the cluster at its
    /// first start.
    pub fn launch(self) -> Launch {
        self.launch_from(self.home())
    }

    /// The same with another installation.
    pub fn launch_from(self, home: PathBuf) -> Launch {
        let java = jdk("java");
        Box::new(move |net, n, size, directory| {
            self.configure(net, n, size, directory);
            let mut command = net.on(n, java.to_str().unwrap());
            command.args([
                "-Xms256m",
                "-Xmx256m",
                "-XX:+UseSerialGC",
                "-XX:TieredStopAtLevel=1",
            ]);
            command.arg(format!("-Djava.io.tmpdir={}", directory.display()));
            command.arg(format!(
                "-Dlog4j.configurationFile={}",
                directory.join("log4j2.properties").display()
            ));
            if self.is_elasticsearch_9() {
                command
                    .arg("--module-path")
                    .arg(home.join("lib"))
                    .args(["--add-modules", "ALL-MODULE-PATH"]);
                command.arg("-cp").arg(home.join("start"));
            } else {
                command.args(["-cp", &format!("{0}/start:{0}/lib/*", home.display())]);
            }

            command.arg("Launcher").arg(&home).arg(directory);
            command
        })
    }

    fn configure(self, net: &Net, n: usize, size: usize, directory: &Path) {
        let seeds: Vec<_> = (0..size)
            .map(|n| format!("\"{}:{NODES}\"", net.address(n)))
            .collect();
        let first: Vec<_> = (0..size).map(|n| format!("m{n}")).collect();
        let text = format!(
            "cluster.name: tests
node.name: m{n}
path.data: {data}
path.logs: {data}
network.host: {address}
http.port: {PORT}
transport.port: {NODES}
discovery.seed_hosts: [{seeds}]
discovery.initial_state_timeout: 0s
cluster.initial_{leader}_nodes: [{first}]
node.store.allow_mmap: false
cluster.routing.allocation.disk.threshold_enabled: false
cluster.publish.timeout: 4s
cluster.fault_detection.follower_check.timeout: 2s
cluster.fault_detection.follower_check.retry_count: 2
cluster.fault_detection.leader_check.timeout: 2s
cluster.fault_detection.leader_check.retry_count: 2
",
            data = directory.join("data").display(),
            address = net.address(n),
            seeds = seeds.join(", "),
            leader = self.leader,
            first = first.join(", "),
        );
        std::fs::write(directory.join(format!("{}.yml", self.name)), text).unwrap();
        let log = "appender.out.type = Console\nappender.out.name = out\n\
                   appender.out.layout.type = PatternLayout\n\
                   appender.out.layout.pattern = %d %p %c{1.} %m%n\nrootLogger.level = info\n\
                   rootLogger.appenderRef.out.ref = out\n";
        std::fs::write(directory.join("log4j2.properties"), log).unwrap();
    }

    /// The same with the security plugin, which requires TLS and logins.
    pub fn secured_home(self) -> PathBuf {
        let plain = self.home();
        let home = cache().join(format!("{}-{}-secured", self.name, self.version()));
        shared::fill_once(&home, || self.install_security(&plain, &home));
        home
    }

    fn install_security(self, plain: &Path, home: &Path) {
        let jar = jdk("jar");
        let plugin = home.join("plugins").join(format!("{}-security", self.name));
        std::fs::create_dir_all(&plugin).unwrap();
        let scratch = Scratch::new("search-security");
        maven::fetch_version(
            &format!("search/{}-security.xml", self.name),
            self.version(),
            scratch.path(),
        );
        for zip in std::fs::read_dir(scratch.path())
            .unwrap()
            .map(|entry| entry.unwrap().path())
        {
            let unpacked = Command::new(&jar)
                .current_dir(&plugin)
                .arg("xf")
                .arg(zip)
                .status()
                .unwrap();
            assert!(unpacked.success());
        }

        if newest::is_wanted() {
            // Version 3 extends a module that is not installed here, and needs only one of its
            // libraries.
            let descriptor = plugin.join("plugin-descriptor.properties");
            let text = std::fs::read_to_string(&descriptor).unwrap();
            std::fs::write(descriptor, text.replace(",rule-framework", "")).unwrap();
            maven::fetch("search/opensearch-rules.xml", &plugin);
        }

        for part in ["lib", "modules", "start"] {
            let _ = std::os::unix::fs::symlink(plain.join(part), home.join(part));
        }
    }

    fn home(self) -> PathBuf {
        let home = cache().join(format!("{}-{}", self.name, self.version()));
        shared::fill_once(&home, || self.install(&home));
        home
    }

    /// Installs the libraries, and the class that starts a node, in the layout of a distribution.
    fn install(self, home: &Path) {
        let name = self.name;
        let version = self.version();
        let javac = jdk("javac");
        let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/search");
        let lib = home.join("lib");
        let module = home.join("modules/transport-netty4");
        for directory in [&lib, &module, &home.join("plugins")] {
            std::fs::create_dir_all(directory).unwrap();
        }

        let (pom, launcher, package) = if self.is_elasticsearch_9() {
            ("elasticsearch-9", "Launcher9.java", "transport.netty4")
        } else {
            (name, "Launcher.java", "transport")
        };
        maven::fetch_version(&format!("search/{pom}.xml"), version, &lib);
        let plugin = if name == OPENSEARCH.name && newest::is_wanted() {
            "Netty4ModulePlugin"
        } else {
            "Netty4Plugin"
        };

        // The network transport is a plugin, and each plugin has a class loader of its own.
        for jar in std::fs::read_dir(&lib).unwrap().map(|entry| entry.unwrap()) {
            let file = jar.file_name().into_string().unwrap();
            if file.starts_with("netty-") || file.starts_with("transport-netty4-") {
                std::fs::rename(jar.path(), module.join(file)).unwrap();
            }
        }

        let descriptor = format!(
            "name=transport-netty4\ndescription=transport\nversion={version}\n\
             {name}.version={version}\n\
             java.version=1.8\nclassname=org.{name}.{package}.{plugin}\n"
        );
        std::fs::write(module.join("plugin-descriptor.properties"), descriptor).unwrap();
        let source = std::fs::read_to_string(tests.join(launcher)).unwrap();
        let scratch = Scratch::new("search-launcher");
        let file = scratch.path().join("Launcher.java");
        std::fs::write(
            &file,
            source.replace("org.opensearch", &format!("org.{name}")),
        )
        .unwrap();
        let mut compile = Command::new(javac);
        compile
            .args(["-cp", &format!("{}/*", lib.display()), "-d"])
            .arg(scratch.path())
            .arg(&file);
        let compiled = compile.output().unwrap();
        assert!(
            compiled.status.success(),
            "{}",
            String::from_utf8_lossy(&compiled.stderr)
        );
        std::fs::create_dir_all(home.join("start")).unwrap();
        std::fs::copy(
            scratch.path().join("Launcher.class"),
            home.join("start/Launcher.class"),
        )
        .unwrap();
    }
}
