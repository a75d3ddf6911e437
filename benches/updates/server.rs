//! Starts a server with a zone that takes updates.

use std::fmt::Write as _;
use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use pointsman_config::TsigAlgorithm;
use pointsman_wire::Rcode;

use crate::common::cpu_ns;
use crate::update::{Update, Updater, key};

pub const ZONE: &str = "z0.test";
const SECRET: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
/// How long a server may take to load and sign its zones.
const PATIENCE: Duration = Duration::from_secs(1800);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Product {
    Pointsman,
    Bind,
    Knot,
}

/// The zones of a server. Only Pointsman gets more than one.
#[derive(Clone, Copy)]
pub struct Shape {
    /// Records in the file of each zone.
    pub records: usize,
    pub zones: usize,
    /// With one ECDSA P-256 key.
    pub signed: bool,
}

pub struct Server {
    pub product: Product,
    address: SocketAddr,
    child: Child,
    home: PathBuf,
}

impl Server {
    /// Starts a server, and waits until it takes updates and has nothing else to do.
    pub fn start(product: Product, shape: Shape) -> Self {
        let address = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();

        // Below the target directory, because /tmp may be in memory, where a sync costs nothing.
        let home =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("updates-{}", address.port()));
        fs::create_dir_all(&home).unwrap();
        let mut zone =
            "$TTL 60\n@ SOA ns admin 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n".to_owned();
        (0..shape.records).for_each(|nth| writeln!(zone, "h{nth} A 192.0.2.7").unwrap());
        fs::write(home.join("zone"), zone).unwrap();
        fs::write(home.join("key"), SECRET).unwrap();
        fs::write(
            home.join("server.conf"),
            configuration(product, shape, &home.to_string_lossy(), address.port()),
        )
        .unwrap();
        let (program, arguments): (&str, &[&str]) = match product {
            Product::Pointsman => (
                env!("CARGO_BIN_EXE_pointsman"),
                &["-c", "server.conf", "serve"],
            ),
            Product::Bind => ("/usr/sbin/named", &["-g", "-c", "server.conf"]),
            Product::Knot => ("/usr/sbin/knotd", &["-c", "server.conf"]),
        };

        let log = fs::File::create(home.join("log")).unwrap();
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(&home)
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        let child = command
            .spawn()
            .unwrap_or_else(|why| panic!("{program}: {why}"));
        let mut server = Self {
            product,
            address,
            child,
            home,
        };
        server.wait_until_idle();
        server
    }

    fn wait_until_idle(&mut self) {
        let began = Instant::now();
        loop {
            let before = cpu_ns(&[self.pid()]);
            std::thread::sleep(Duration::from_secs(2));
            let has_ended = self.child.try_wait().unwrap().is_some();
            assert!(
                !has_ended && began.elapsed() < PATIENCE,
                "{}",
                fs::read_to_string(self.home.join("log")).unwrap()
            );
            let is_idle = cpu_ns(&[self.pid()]).abs_diff(before) < 100_000_000
                && TcpStream::connect(self.address).is_ok();
            if is_idle
                && self
                    .client()
                    .try_send(&Update::of(ZONE).with("first 60 TXT x"))
                    == Some(Rcode::NOERROR)
            {
                return;
            }
        }
    }

    pub fn client(&self) -> Updater {
        Updater::connect(self.address, Some(key("k", TsigAlgorithm::Sha256, SECRET)))
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Bytes that the server has written to files and sockets.
    pub fn written(&self) -> u64 {
        let io = fs::read_to_string(format!("/proc/{}/io", self.pid())).unwrap();
        io.lines()
            .find_map(|line| line.strip_prefix("wchar: ")?.parse().ok())
            .unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
        let _ = fs::remove_dir_all(&self.home);
    }
}

fn configuration(
    product: Product,
    Shape { zones, signed, .. }: Shape,
    home: &str,
    port: u16,
) -> String {
    let if_signed = |text: &'static str| if signed { text } else { "" };
    match product {
        Product::Pointsman => {
            let dnssec = if_signed(", dnssec: {parent: {servers: []}}");
            let zones = (0..zones).map(|nth| {
                format!(
                    "  - {{name: z{nth}.test, file: zone, updates: {{allow: [{{key: \
                     k}}]}}{dnssec}}}\n"
                )
            });
            format!(
                "version: 1\nmode: answer\nsite: {{name: a}}\n\
                 listen: {{dns: [\"127.0.0.1:{port}\"]}}\n\
                 dns: {{resolvers: [\"127.0.0.1:9\"]}}\n\
                 keys: {{k: {{algorithm: hmac-sha256, secret: {{file: key}}}}}}\nzones:\n{}",
                String::from_iter(zones)
            )
        }
        // BIND signs a new zone in small steps, unless it is configured to take large ones.
        Product::Bind => format!(
            "options {{ directory \"{home}\"; session-keyfile none; pid-file none; recursion no; \
             dnssec-validation no;\n\
             listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; notify no;\n\
             sig-signing-nodes 100000; sig-signing-signatures 100000; }};\n\
             controls {{ }};\nkey k {{ algorithm hmac-sha256; secret \"{SECRET}\"; }};\n\
             zone {ZONE} {{ type primary; file \"zone\"; allow-update {{ key k; }}; {} }};\n",
            if_signed("dnssec-policy default;")
        ),
        // By default Knot writes the whole zone file after each update. Its journal alone is
        // durable.
        Product::Knot => format!(
            "server:\n    rundir: \"{home}\"\n    listen: 127.0.0.1@{port}\ndatabase:\n    \
             storage: \"{home}\"\n\
             key:\n  - id: k\n    algorithm: hmac-sha256\n    secret: {SECRET}\nacl:\n  \
             - id: updates\n    key: k\n    action: update\n\
             policy:\n  - id: one\n    single-type-signing: on\n    signing-threads: 2\n\
             zone:\n  - domain: {ZONE}\n    file: \"{home}/zone\"\n    acl: updates\n    \
             zonefile-sync: -1\n    journal-max-usage: 4G\n{}",
            if_signed("    dnssec-signing: on\n    dnssec-policy: one\n")
        ),
    }
}
