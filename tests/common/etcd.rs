//! A real etcd cluster.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::net::Host;
use super::{PATIENCE, Program, Scratch, find, lacks, ports, until};

/// Members of one etcd cluster.
pub struct Etcd {
    members: Vec<Member>,
    binary: PathBuf,
    scratch: Scratch,
    tls: Option<Tls>,
    more: &'static [&'static str],
    /// Each member has a file system of its own.
    disks: bool,
    has_learner: bool,
    /// Kept so that the certificate files exist as long as the cluster does.
    certificates: Option<Scratch>,
}

struct Member {
    host: Host,
    client: u16,
    peer: u16,
    program: Option<Program>,
}

impl Member {
    fn peer_url(&self) -> String {
        format!("http://{}:{}", self.host.address, self.peer)
    }
}

/// Certificates for a cluster that requires client certificates.
#[derive(Clone)]
pub struct Tls {
    pub ca: PathBuf,
    pub server: (PathBuf, PathBuf),
    pub client: (PathBuf, PathBuf),
}

impl Etcd {
    /// Starts a cluster with this number of voters, and waits until all follow one leader.
    pub fn start(size: usize) -> Self {
        Self::start_with(size, None)
    }

    /// The same over TLS with client certificates required; the client's common name is `client`.
    pub fn start_tls(size: usize) -> Self {
        Self::start_tls_of(size, find("etcd", "etcd-server", &[]))
    }

    /// The same with another etcd binary than Debian's.
    pub fn start_tls_of(size: usize, binary: PathBuf) -> Self {
        let scratch = Scratch::new("etcd-tls");
        let tls = super::servers::certificates(scratch.path());
        let tls = Tls {
            ca: tls.ca,
            server: tls.server,
            client: tls.client,
        };
        let mut etcd = Self::start_as(size, binary, Some(tls), &[]);
        etcd.certificates = Some(scratch);
        etcd
    }

    /// A single member over TLS, with the caller's certificates.
    pub fn start_with_certificates(tls: Tls) -> Self {
        Self::start_with(1, Some(tls))
    }

    /// A cluster without TLS, with another etcd binary than Debian's.
    pub fn start_of(size: usize, binary: PathBuf) -> Self {
        Self::start_as(size, binary, None, &[])
    }

    /// The same with tokens that expire after 2 s without use.
    pub fn start_forgetful(size: usize, binary: PathBuf) -> Self {
        Self::start_as(size, binary, None, &["--auth-token-ttl", "2"])
    }

    /// The same with a storage quota of a few megabytes.
    pub fn start_small(size: usize) -> Self {
        let binary = find("etcd", "etcd-server", &[]);
        Self::start_as(size, binary, None, &["--quota-backend-bytes", "4000000"])
    }

    /// The same with a member on each of these hosts.
    pub fn start_on(hosts: &[Host]) -> Self {
        Self::prepare(hosts.to_vec(), find("etcd", "etcd-server", &[]), None, &[]).start_all()
    }

    /// The same with a file system of its own for each member, see [`Self::hold_disk`]. Needs root.
    pub fn start_with_disks(size: usize) -> Self {
        find("mkfs.ext4", "e2fsprogs", &["/usr/sbin", "/sbin"]);
        if !rustix::process::geteuid().is_root() {
            lacks("root, to mount file systems");
        }

        let mut etcd = Self::prepare(
            vec![Host::here(); size],
            find("etcd", "etcd-server", &[]),
            None,
            &[],
        );
        etcd.disks = true;
        etcd.start_all()
    }

    /// Starts a single member with the keys and revisions of a file that `etcdctl snapshot save`
    /// wrote.
    pub fn restore(snapshot: &Path) -> Self {
        let etcd = Self::prepare(
            vec![Host::here()],
            find("etcd", "etcd-server", &[]),
            None,
            &[],
        );
        etcd.unpack(snapshot);
        etcd.start_all()
    }

    /// Starts a single member at a fixed address of loopback, empty or from a snapshot.
    pub fn start_at(address: &str, port: u16, snapshot: Option<&Path>) -> Self {
        let mut etcd = Self::prepare(
            vec![Host::here()],
            find("etcd", "etcd-server", &[]),
            None,
            &[],
        );
        etcd.members[0].host.address = address.to_owned();
        etcd.members[0].client = port;
        snapshot
            .into_iter()
            .for_each(|snapshot| etcd.unpack(snapshot));
        etcd.start_all()
    }

    /// Saves a snapshot of the first member, and returns its path.
    pub fn snapshot(&self) -> PathBuf {
        let path = self.scratch.path().join("snapshot");
        let (saved, output) = self.ctl(0, &["snapshot", "save", path.to_str().unwrap()]);
        assert!(saved, "{output}");
        path
    }

    /// Restarts the only member at the same address, with the data of a snapshot or with none.
    pub fn replace_data(&mut self, snapshot: Option<&Path>) {
        assert_eq!(self.members.len(), 1);
        self.kill(0);
        std::fs::remove_dir_all(self.directory(0).join("data")).unwrap();
        if let Some(snapshot) = snapshot {
            self.unpack(snapshot);
        }
        self.start_member(0);
        self.wait_for_leader();
    }

    /// Creates the data directory of the only member from a snapshot.
    fn unpack(&self, snapshot: &Path) {
        let peer = self.members[0].peer_url();
        let data = self.directory(0).join("data");
        let mut restore = self.etcdctl(0);
        restore
            .args(["snapshot", "restore"])
            .arg(snapshot)
            .arg("--data-dir")
            .arg(data);
        restore.args(["--name", "m0", "--initial-cluster", &format!("m0={peer}")]);
        restore.args([
            "--initial-advertise-peer-urls",
            &peer,
            "--initial-cluster-token",
            &self.token(),
        ]);
        let output = restore.output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    fn start_with(size: usize, tls: Option<Tls>) -> Self {
        Self::start_as(size, find("etcd", "etcd-server", &[]), tls, &[])
    }

    fn start_as(
        size: usize,
        binary: PathBuf,
        tls: Option<Tls>,
        more: &'static [&'static str],
    ) -> Self {
        Self::prepare(vec![Host::here(); size], binary, tls, more).start_all()
    }

    fn prepare(
        hosts: Vec<Host>,
        binary: PathBuf,
        tls: Option<Tls>,
        more: &'static [&'static str],
    ) -> Self {
        find("etcdctl", "etcd-client", &[]);
        let member = |host| Member {
            host,
            client: ports::free(),
            peer: ports::free(),
            program: None,
        };
        let members = hosts.into_iter().map(member).collect();
        let scratch = Scratch::new("etcd");
        Self {
            members,
            binary,
            scratch,
            tls,
            more,
            disks: false,
            has_learner: false,
            certificates: None,
        }
    }

    fn start_all(mut self) -> Self {
        for n in 0..self.members.len() {
            self.start_member(n);
        }
        self.wait_for_leader();
        self
    }

    /// Adds a member without a vote, and starts it. Authentication must still be off.
    pub fn add_learner(&mut self) {
        let member = Member {
            host: Host::here(),
            client: ports::free(),
            peer: ports::free(),
            program: None,
        };
        let name = format!("m{}", self.members.len());
        let peer = format!("--peer-urls={}", member.peer_url());

        // etcd accepts no new member until its members have known each other for 5 s.
        until("etcd to add a learner", PATIENCE, || {
            self.ctl(0, &["member", "add", &name, "--learner", &peer]).0
        });
        self.members.push(member);
        self.has_learner = true;
        self.start_member(self.members.len() - 1);
    }

    /// Starts a member, or restarts it with its old data.
    pub fn start_member(&mut self, n: usize) {
        let client = self.url(n);
        let peer = self.members[n].peer_url();
        let cluster = self.members.iter().enumerate();
        let cluster: Vec<String> = cluster
            .map(|(n, member)| format!("m{n}={}", member.peer_url()))
            .collect();
        let mut command = if self.disks {
            self.on_disk(n)
        } else {
            Command::new(&self.binary)
        };
        command
            .env_clear()
            .args(["--name", &format!("m{n}")])
            .arg("--data-dir")
            .arg(self.directory(n).join("data"))
            .args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            .args([
                "--initial-cluster",
                &cluster.join(","),
                "--initial-cluster-token",
                &self.token(),
            ])
            .args([
                "--initial-cluster-state",
                if self.has_learner { "existing" } else { "new" },
            ])
            .args(["--heartbeat-interval", "100", "--election-timeout", "1000"])
            .args([
                "--logger",
                "zap",
                "--log-level",
                "warn",
                "--unsafe-no-fsync",
            ])
            // The default cost takes 0.1 s of CPU time for each login.
            .args(["--bcrypt-cost", "4"])
            .args(self.more);
        if let Some(tls) = &self.tls {
            command
                .arg("--cert-file")
                .arg(&tls.server.0)
                .arg("--key-file")
                .arg(&tls.server.1)
                .arg("--trusted-ca-file")
                .arg(&tls.ca)
                .arg("--client-cert-auth");
        }

        let log = self.scratch.path().join(format!("m{n}.log"));
        let program = self.members[n]
            .host
            .run(|| Program::start(&mut command, "etcd", &log));
        self.members[n].program = Some(program);
    }

    fn directory(&self, n: usize) -> PathBuf {
        self.scratch.path().join(format!("m{n}"))
    }

    /// A command that mounts a private file system for a member, which lasts as long as the member,
    /// and then executes etcd.
    fn on_disk(&self, n: usize) -> Command {
        let directory = self.directory(n);
        let image = self.scratch.path().join(format!("m{n}.img"));
        if !image.exists() {
            std::fs::create_dir(&directory).unwrap();
            std::fs::File::create(&image)
                .unwrap()
                .set_len(256 << 20)
                .unwrap();
            let made = Command::new("/sbin/mkfs.ext4")
                .arg("-q")
                .arg(&image)
                .status()
                .unwrap();
            assert!(made.success());
        }

        let mut command = Command::new("/usr/bin/unshare");
        let mount = "/bin/mount -o loop \"$1\" \"$2\" && shift 2 && exec \"$@\"";
        command
            .args(["--mount", "/bin/sh", "-c", mount, "sh"])
            .arg(image)
            .arg(directory)
            .arg(&self.binary);
        command
    }

    /// Blocks a member's disk writes for this long, while its process keeps running. Returns
    /// afterwards.
    pub fn hold_disk(&self, n: usize, span: Duration) {
        let pid = self.members[n].program.as_ref().unwrap().pid();
        let directory = format!("/proc/{pid}/root{}", self.directory(n).display());

        // One shell freezes and thaws, so that the disk is thawed even if the test ends meanwhile.
        let hold = "/sbin/fsfreeze -f \"$1\" && sleep \"$2\"; /sbin/fsfreeze -u \"$1\"";
        let span = span.as_secs_f32().to_string();
        let held = Command::new("/bin/sh")
            .args(["-c", hold, "sh", &directory, &span])
            .status()
            .unwrap();
        assert!(held.success());
    }

    fn token(&self) -> String {
        format!("t{}", self.members[0].peer)
    }

    /// Waits until every member serves.
    pub fn wait_for_leader(&self) {
        until("etcd to elect a leader", Duration::from_secs(30), || {
            (0..self.members.len()).all(|n| self.ctl(n, &["endpoint", "health"]).0)
        });
    }

    /// Runs `etcdctl` against one member. Returns whether it succeeded, and its output.
    pub fn ctl(&self, n: usize, arguments: &[&str]) -> (bool, String) {
        let mut command = self.etcdctl(n);
        let output = self.members[n]
            .host
            .run(|| command.args(arguments).output())
            .unwrap();
        let printed = if output.status.success() {
            output.stdout
        } else {
            output.stderr
        };
        (
            output.status.success(),
            String::from_utf8_lossy(&printed).into_owned(),
        )
    }

    /// Writes every change below a prefix to a file, from the first one on: the kind, the key and
    /// the value, each on a line.
    pub fn watch(&self, n: usize, prefix: &str, log: &Path) -> Program {
        let mut command = self.etcdctl(n);
        command.args(["watch", "--rev", "1", "--prefix", prefix]);
        self.members[n]
            .host
            .run(|| Program::start(&mut command, "etcdctl", log).may_exit())
    }

    fn etcdctl(&self, n: usize) -> Command {
        let etcdctl = find("etcdctl", "etcd-client", &[]);
        let mut command = Command::new(etcdctl);
        command.env("ETCDCTL_API", "3").args([
            "--endpoints",
            &self.url(n),
            "--command-timeout",
            "2s",
        ]);
        if let Some(tls) = &self.tls {
            command
                .arg("--cacert")
                .arg(&tls.ca)
                .arg("--cert")
                .arg(&tls.client.0)
                .arg("--key")
                .arg(&tls.client.1);
        }

        command
    }

    /// Switches authentication on. Creates the user `root` with the password `secret`, and another
    /// user whose role may only read, or only write, one key.
    pub fn enable_auth(&self, user: &[&str], right: &str, key: &str) {
        let name = user[0].split(':').next().unwrap();
        let add: Vec<&str> = ["user", "add"]
            .into_iter()
            .chain(user.iter().copied())
            .collect();
        for step in [
            &["user", "add", "root:secret"][..],
            &["user", "grant-role", "root", "root"],
            &["role", "add", "pointsman"],
            &["role", "grant-permission", "pointsman", right, key],
            &add,
            &["user", "grant-role", name, "pointsman"],
            &["auth", "enable"],
        ] {
            let (done, output) = self.ctl(0, step);
            // The role `root` may or may not be there already.
            assert!(done || step[1] == "grant-role", "{step:?}: {output}");
        }
    }

    /// How many logins a member has processed.
    pub fn logins(&self, n: usize) -> u64 {
        let output = Command::new("curl")
            .args(["-s", &format!("{}/metrics", self.url(n))])
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let handled = |line: &&str| {
            line.starts_with("grpc_server_handled_total")
                && line.contains("grpc_method=\"Authenticate\"")
        };
        assert!(text.contains("grpc_server_handled_total"), "{text}");
        text.lines()
            .filter(handled)
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    }

    /// Which member leads.
    pub fn leader(&self) -> usize {
        let leads = |n: &usize| {
            let status = self.status(*n);
            status["header"]["member_id"] == status["leader"]
        };
        (0..self.members.len())
            .find(leads)
            .expect("one of them leads")
    }

    fn status(&self, n: usize) -> serde_json::Value {
        let (ok, text) = self.ctl(n, &["endpoint", "status", "--write-out", "json"]);
        assert!(ok, "member {n} does not tell its status");
        let mut status: serde_json::Value = serde_json::from_str(&text).unwrap();
        status[0]["Status"].take()
    }

    /// Base URL of a member.
    pub fn url(&self, n: usize) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let Member { host, client, .. } = &self.members[n];
        format!("{scheme}://{}:{client}", host.address)
    }

    pub fn urls(&self) -> Vec<String> {
        (0..self.members.len()).map(|n| self.url(n)).collect()
    }

    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Kills a member, like `kill -9`.
    pub fn kill(&mut self, n: usize) {
        self.members[n].program = None;
    }

    /// Freezes a member: the kernel still accepts connections for it.
    pub fn pause(&self, n: usize) {
        self.signal(n, Signal::STOP);
    }

    pub fn resume(&self, n: usize) {
        self.signal(n, Signal::CONT);
    }

    pub fn signal(&self, n: usize, signal: Signal) {
        self.members[n].program.as_ref().unwrap().signal(signal);
    }

    /// The revision of a member's newest change.
    pub fn revision(&self, n: usize) -> u64 {
        self.status(n)["header"]["revision"].as_u64().unwrap()
    }
}
