//! Runs `pointsman guard` beside a server, and plays the part of systemd: the server starts when
//! the guard reports that it is ready, and is killed when the guard ends or misses the watchdog.
//!
//! A real systemd can run only once at a time in the tests; tests/system/guard.rs uses one.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::Program;
use crate::layout::{Product, REGIONS};
use crate::mocks::Background;
use crate::server::Server;
use crate::sites::binary;
use crate::story::{now, sleep};

/// `WatchdogSec`, in seconds.
const WATCHDOG: f64 = 2.0;
/// `RestartSec`, in seconds.
const RESTART: f64 = 1.0;

/// The watchdog's time in seconds, if a message to systemd sets it.
fn requested_watchdog(message: &[u8]) -> Option<f64> {
    let mut lines = str::from_utf8(message).ok()?.lines();
    let micros = lines.find_map(|line| line.strip_prefix("WATCHDOG_USEC="))?;
    Some(micros.parse::<f64>().ok()? / 1e6)
}

pub struct Guard {
    stops: Arc<AtomicUsize>,
    _supervisor: Background,
}

impl Guard {
    pub fn start(server: &Arc<Server>, configuration: &Path, log: PathBuf) -> Self {
        server.allow(false);
        let path = server.directory().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        let mut command = command(server, configuration);
        command
            .env("NOTIFY_SOCKET", path)
            .env("WATCHDOG_USEC", (WATCHDOG * 1e6).to_string());
        let stops = Arc::new(AtomicUsize::new(0));
        let server = Arc::clone(server);
        let counter = Arc::clone(&stops);
        let supervisor = Background::repeat(move |is_over| {
            let guard = server
                .host
                .run(|| Program::start(&mut command, "a guard", &log).may_exit());
            let mut message = [0; 1024];
            let mut ready = false;
            let mut heard = now();
            let mut watchdog = WATCHDOG;
            while !is_over() && !guard.has_ended() {
                match socket.recv(&mut message) {
                    Ok(length) => {
                        heard = now();
                        watchdog = requested_watchdog(&message[..length]).unwrap_or(watchdog);
                        if message[..length].starts_with(b"READY=1") {
                            ready = true;
                            server.allow(true);
                        }
                    }
                    Err(_) if ready && now() - heard > watchdog => break,
                    Err(_) => {}
                }
            }

            drop(guard);
            server.allow(false);
            counter.fetch_add(1, Ordering::Relaxed);
            while socket.recv(&mut message).is_ok() {}
            if !is_over() {
                sleep(RESTART);
            }
        });
        Self {
            stops,
            _supervisor: supervisor,
        }
    }

    /// Lets a region's guard take its lease although no site is running.
    pub fn allow_start(region: usize, configuration: &Path) {
        let mut forget = binary();
        forget
            .args([
                "guard",
                "db",
                REGIONS[region],
                "--forget",
                "--site=site0",
                "--config",
            ])
            .arg(configuration);
        let output = forget.output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    /// How often the guard has stopped its server.
    pub fn stops(&self) -> usize {
        self.stops.load(Ordering::Relaxed)
    }
}

/// The guard's command. A guard reads the name of its unit from its control group and asks
/// `systemctl` which unit is bound to it. Both are stand-ins here, which only this process sees.
fn command(server: &Server, configuration: &Path) -> Command {
    let directory = server.directory();
    std::fs::write(directory.join("cgroup"), "0::/guard.service\n").unwrap();
    let systemctl =
        "#!/bin/sh\ncase $2 in *ControlGroup) echo /;; *) echo database.service;; esac\n";
    std::fs::write(directory.join("systemctl"), systemctl).unwrap();
    std::fs::set_permissions(
        directory.join("systemctl"),
        PermissionsExt::from_mode(0o755),
    )
    .unwrap();

    // Root runs no program from a directory of the server's user.
    let script = r#"mount --bind "$0/cgroup" /proc/$$/cgroup &&
        mount -t tmpfs -o mode=755 tmpfs /usr/local/bin && cp "$0/systemctl" /usr/local/bin &&
        PATH=/usr/local/bin WATCHDOG_PID=$$ exec "$@""#;
    let mut command = Command::new("/usr/bin/unshare");
    command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .args(["--mount", "sh", "-c", script])
        .arg(directory);
    command.arg(binary().get_program()).args([
        "guard",
        "db",
        REGIONS[server.region],
        "--site=site0",
    ]);
    command
        .args(["--lease=8s", "--stops-within=1s", "--log=json", "--config"])
        .arg(configuration);
    if server.product == Product::Postgres {
        command.arg("--data").arg(server.data());
    }

    command
}
