//! The servers that make the checks.

use std::fmt::Write as _;
use std::fs;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};

use super::common::SERVER_CORE;
use super::target::{PATHS, address};

/// Number of TCP checks, and their interval in seconds.
pub const TCP_CHECKS: usize = 30_000;
pub const TCP_INTERVAL: u32 = 10;
/// Number of HTTP checks, and their interval in seconds.
pub const HTTP_CHECKS: usize = 4_000;
pub const HTTP_INTERVAL: u32 = 2;
/// Checks per region.
const PER_REGION: usize = 100;
/// Addresses per gdnsd resource.
const PER_RESOURCE: usize = 50;
pub const GDNSD: &str = "/usr/sbin/gdnsd";

pub struct Checker {
    child: Child,
    directory: PathBuf,
}

impl Checker {
    fn start(name: &str, program: &str, args: &[&str], files: &[(&str, String)]) -> Self {
        let directory =
            std::env::temp_dir().join(format!("pointsman-bench-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        for (file, text) in files {
            let path = directory.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(
                path,
                text.replace("DIRECTORY", &directory.to_string_lossy()),
            )
            .unwrap();
        }

        let mut command = Command::new("taskset");
        command.args(["-c", SERVER_CORE, program]);
        command.args(
            args.iter()
                .map(|arg| arg.replace("DIRECTORY", &directory.to_string_lossy())),
        );
        command.current_dir(&directory).process_group(0);
        command
            .stdout(Stdio::null())
            .stderr(fs::File::create(directory.join("log")).unwrap());
        Self {
            child: command.spawn().expect("needs taskset(1)"),
            directory,
        }
    }

    /// `program`: a build of Pointsman.
    pub fn tcp(program: &str, port: u16) -> Self {
        let check = |n| format!("{{tcp: {{address: '{}:{port}'}}}}", address(n));
        Self::regions(program, TCP_CHECKS, TCP_INTERVAL, check)
    }

    pub fn http(program: &str, port: u16) -> Self {
        let check = |n| {
            format!(
                "{{http: {{url: 'http://{}:{port}{}'}}}}",
                address(n),
                PATHS[0]
            )
        };
        Self::regions(program, HTTP_CHECKS, HTTP_INTERVAL, check)
    }

    fn regions(
        program: &str,
        checks: usize,
        interval: u32,
        check: impl Fn(usize) -> String,
    ) -> Self {
        let mut text = "regions:\n".to_owned();
        for region in 0..checks.div_ceil(PER_REGION) {
            let _ = write!(text, "  r{region}: {{layers: {{reach: [");
            for n in (region * PER_REGION..checks).take(PER_REGION) {
                let _ = write!(
                    text,
                    "{}{}",
                    if n % PER_REGION == 0 { "" } else { ", " },
                    check(n)
                );
            }

            text.push_str("]}}\n");
        }

        Self::configured(program, &text, interval)
    }

    /// One service for each pool.
    pub fn pools(program: &str, port: u16) -> Self {
        let mut text = "regions: {r: {}}\nzones: [{name: test, file: zone}]\npools:\n".to_owned();
        let pools = 0..TCP_CHECKS / 30;
        for pool in pools.clone() {
            let addresses: Vec<_> = (0..30).map(|n| address(pool * 30 + n)).collect();
            let _ = writeln!(
                text,
                "  p{pool}: {{addresses: {addresses:?}, check: {{tcp: '${{address}}:{port}'}}}}"
            );
        }

        text += "services:\n";
        text.extend(pools.map(|n| {
            format!("  s{n}: {{names: [s{n}.test], policy: r, answers: {{r: {{pool: p{n}}}}}}}\n")
        }));
        Self::configured(program, &text, TCP_INTERVAL)
    }

    fn configured(program: &str, sections: &str, interval: u32) -> Self {
        let zone = "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 127.0.0.1\n".to_owned();
        let mut text = format!(
            "version: 1\nmode: observe\nsite: {{name: bench}}\n\
             listen: {{dns: [], control: control.sock}}\n\
             store: {{embedded: {{path: state}}}}\n{sections}",
        );
        let _ = writeln!(
            text,
            "defaults: {{check: {{interval: {interval}s, timeout: 1s}}}}"
        );
        let args = ["serve", "--config", "pointsman.yaml"];
        Self::start(
            "checks",
            program,
            &args,
            &[("pointsman.yaml", text), ("zone", zone)],
        )
    }

    pub fn gdnsd(port: u16) -> Self {
        let mut resources = String::new();
        for resource in 0..HTTP_CHECKS / PER_RESOURCE {
            let _ = write!(resources, "r{resource} => {{ ");
            for n in resource * PER_RESOURCE..(resource + 1) * PER_RESOURCE {
                let _ = write!(resources, "a{n} => {}, ", address(n));
            }
            resources.push_str("service_types => web }\n");
        }

        let config = format!(
            "options => {{ listen => [ 127.0.0.1:{} ], udp_threads => 1, tcp_threads => 1, \
             run_dir => DIRECTORY/run, state_dir => DIRECTORY/state }}\n\
             service_types => {{ web => {{ plugin => http_status, port => {port}, url_path => \
             \"{}\", interval => {HTTP_INTERVAL}, timeout => 1 }} }}\n\
             plugins => {{ multifo => {{\n{resources}}} }}\n",
            free_port(),
            PATHS[1]
        );
        let zone = "@ SOA ns1 hostmaster 1 1h 10m 2w 30\n@ NS ns1\nns1 A 192.0.2.53\n\
                    www 60 DYNA multifo!r0\n";
        let files = [
            ("config", config),
            ("zones/example.com", zone.to_owned()),
            ("run/keep", String::new()),
            ("state/keep", String::new()),
        ];
        Self::start("gdnsd", GDNSD, &["-c", "DIRECTORY", "start"], &files)
    }

    pub fn processes(&self) -> Vec<u32> {
        vec![self.child.id()]
    }

    fn signal(&self, signal: Signal) {
        let group = Pid::from_raw(self.child.id() as i32).unwrap();
        let _ = kill_process_group(group, signal);
    }

    pub fn end_of_log(&self) -> String {
        let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
        log.lines().rev().take(5).collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Checker {
    fn drop(&mut self) {
        self.signal(Signal::CONT);
        self.signal(Signal::KILL);
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
}
