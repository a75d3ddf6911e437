//! A real systemd, as the manager of a user's services, on a host of a network.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::net::Host;
use super::{Program, Scratch, find, shared, until};

pub struct Systemd {
    program: Program,
    scratch: Scratch,
}

impl Systemd {
    /// Waits until no other test uses systemd. Two managers would share their control groups, and
    /// kill each other's services.
    pub fn turn() -> File {
        shared::lock("systemd")
    }

    /// Starts it with these units: their names and texts.
    pub fn start(host: &Host, units: &[(&str, String)]) -> Self {
        let systemd = find("systemd", "systemd", &["/lib/systemd"]);
        let scratch = Scratch::new("systemd");
        let home = scratch.path().join("home/.config/systemd/user");
        std::fs::create_dir_all(&home).unwrap();
        for (name, text) in units {
            std::fs::write(home.join(name), text).unwrap();
        }

        // systemd checks for this directory to find out whether the machine runs systemd; no other
        // process sees it.
        let script =
            "mount -t tmpfs tmpfs /run/systemd && mkdir /run/systemd/system && exec \"$0\" --user";
        let mut command = Command::new("/usr/bin/unshare");
        command
            .args(["--mount", "/bin/sh", "-c", script])
            .arg(systemd);
        let command = environment(&mut command, scratch.path());
        let log = scratch.path().join("log");
        let program = host.run(|| Program::start(command, "systemd", &log));
        let started = Self { program, scratch };
        until("systemd to start", Duration::from_secs(20), || {
            started.ctl(&["show", "--property=Version"]).0
        });
        started
    }

    /// Runs `systemctl`; returns whether it succeeded, and its output.
    pub fn ctl(&self, arguments: &[&str]) -> (bool, String) {
        let mut command = Command::new("/usr/bin/nsenter");
        command.args([
            "--mount",
            &format!("--target={}", self.program.pid()),
            "systemctl",
            "--user",
        ]);
        let output = environment(&mut command, self.scratch.path())
            .args(arguments)
            .output()
            .unwrap();
        let text = [output.stdout, output.stderr]
            .map(|text| String::from_utf8_lossy(&text).trim().to_owned());
        (output.status.success(), text.concat())
    }

    /// Whether a service is `active`, `inactive`, `activating` …
    pub fn state(&self, unit: &str) -> String {
        self.ctl(&["show", "--property=ActiveState", "--value", unit])
            .1
    }
}

impl Drop for Systemd {
    fn drop(&mut self) {
        // Ends all services before the manager is killed, also one that is slow to stop.
        let _ = self.ctl(&["kill", "--signal=KILL", "pointsman-*"]);
        self.program.expect_exit();
        let _ = self.ctl(&["exit"]);
        std::thread::sleep(Duration::from_millis(500));
    }
}

fn environment<'c>(command: &'c mut Command, scratch: &Path) -> &'c mut Command {
    let run = scratch.join("run");
    let _ = std::fs::create_dir(&run);
    command
        .env("XDG_RUNTIME_DIR", run)
        .env("HOME", scratch.join("home"))
        .env_remove("DBUS_SESSION_BUS_ADDRESS")
}
