//! `pointsman top` in tmux, as an operator uses it during an incident.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::common::daemon::{Daemon, complete, tested};
use crate::common::{Scratch, find, now, until};

const PATIENCE: Duration = Duration::from_secs(60);

/// A shell in a window of 80×24, on a tmux server of its own.
struct Window {
    tmux: PathBuf,
    scratch: Scratch,
}

impl Window {
    fn open(daemon: &Daemon) -> Self {
        let window = Self {
            tmux: find("tmux", "tmux", &[]),
            scratch: Scratch::new("tmux"),
        };
        let directory = window.scratch.path();
        let script = format!(
            "echo $$ > pid; exec {:?} --config {:?} top\n",
            tested(),
            daemon.config()
        );
        std::fs::write(directory.join("top"), script).unwrap();
        window.tmux(&[
            "new-session",
            "-d",
            "-x80",
            "-y24",
            "-c",
            directory.to_str().unwrap(),
            "/bin/sh",
            "-i",
        ]);
        window.run("stty -g > before; echo earlier $((6 * 7))");
        window.wait_for(&["earlier 42"]);
        window
    }

    fn command(&self) -> Command {
        let mut tmux = Command::new(&self.tmux);
        tmux.env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("LANG", "C.UTF-8");
        tmux.args(["-f", "/dev/null", "-S"])
            .arg(self.scratch.path().join("socket"));
        tmux
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let output = self.command().args(arguments).output().unwrap();
        assert!(
            output.status.success(),
            "{arguments:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    fn run(&self, line: &str) {
        self.press(&[line, "Enter"]);
    }

    #[track_caller]
    fn wait_for(&self, parts: &[&str]) -> String {
        let started = now();
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if parts.iter().all(|part| screen.contains(part)) {
                return screen;
            }
            assert!(now() - started < PATIENCE, "{parts:?} in\n{screen}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    fn has_colour(&self) -> bool {
        let screen = self.tmux(&["capture-pane", "-p", "-e"]);
        regex::Regex::new(r"\x1b\[([0-9]+;)*[34][0-8][;m]")
            .unwrap()
            .is_match(&screen)
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.scratch.path().join(file))
            .unwrap_or_default()
            .trim()
            .to_owned()
    }

    fn signal(&self, signal: Signal) {
        kill_process(
            Pid::from_raw(self.read("pid").parse().unwrap()).unwrap(),
            signal,
        )
        .unwrap();
    }

    /// Waits for the shell, and checks that the screen, the cursor and the line settings are as
    /// before.
    #[track_caller]
    fn assert_restored(&self) {
        until("the terminal to be restored", PATIENCE, || {
            self.tmux(&[
                "display",
                "-p",
                "#{alternate_on} #{cursor_flag} #{wrap_flag} #{pane_current_command}",
            ]) == "0 1 1 sh\n"
        });
        self.wait_for(&["earlier 42"]);
        let _ = std::fs::remove_file(self.scratch.path().join("after"));
        self.run("clear; echo earlier 42; stty -g > after");
        until("the line settings", PATIENCE, || {
            !self.read("after").is_empty()
        });
        assert_eq!(self.read("after"), self.read("before"));
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        let _ = self.command().arg("kill-server").output();
    }
}

/// A daemon with a failed region, and a workflow that waits for approval.
fn incident() -> Daemon {
    let mut daemon = Daemon::prepare("top");
    let services = (0..100).map(|number| {
        format!(
            "  shop-{number:02}: {{names: [s{number}.gtm.example.com], policy: {{failover: [fra, \
             ams]}}, answers: {{fra: {{a: [192.0.2.10]}}, ams: {{a: [198.51.100.10]}}}}}}\n"
        )
    });
    let config = "\
mode: act
defaults: {check: {interval: 1s, timeout: 900ms, fall: 1, rise: 1}}
regions:
  fra: {layers: {service: [{tcp: {address: '127.0.0.1:9'}}]}}
  ams: {layers: {service: [{exec: {argv: [/bin/true]}}]}}
workflows: [{file: move.yaml}]
services:
";
    daemon.write(
        "pointsman.yaml",
        &complete(&(config.to_owned() + &services.collect::<String>())),
    );
    daemon.write(
        "move.yaml",
        "version: 1\nstages: {sure: {agent: approval, spec: {question: Leave 東京?}}}\n",
    );
    daemon.start();
    until("both verdicts", PATIENCE, || {
        daemon.health("fra") == "unreachable" && daemon.health("ams") == "healthy"
    });
    let output = daemon.cli(&[
        "workflow", "run", "move", "--from", "fra", "--to", "ams", "--reason", "test",
    ]);
    assert!(output.succeeded(), "{output}");
    daemon
}

/// A configuration whose daemon does not run.
fn absent() -> Daemon {
    let daemon = Daemon::prepare("top-absent");
    daemon.write("pointsman.yaml", &complete(""));
    daemon
}

const PROBLEMS: [&str; 4] = ["NEEDS YOU", "東京", "1 critical", "fra is down since"];

#[test]
fn shows_an_incident_and_scrolls_filters_and_resizes() {
    let daemon = incident();
    let window = Window::open(&daemon);
    window.run("sh top");
    window.wait_for(&PROBLEMS);
    assert!(window.has_colour());
    window.press(&["Tab", "Tab", "Tab", "End"]);
    window.wait_for(&[&PROBLEMS[..], &["[Services]", ">shop-99"]].concat());
    window.press(&["/", "shop-47", "Enter"]);
    window.wait_for(&[">shop-47", "1/1"]);
    window.tmux(&["resize-window", "-x3", "-y2"]);
    window.tmux(&["resize-window", "-x120", "-y40"]);
    until("the keys in the last line", PATIENCE, || {
        window
            .wait_for(&PROBLEMS)
            .lines()
            .nth(39)
            .is_some_and(|line| line.contains("q quit"))
    });
    window.press(&["q"]);
    window.assert_restored();

    window.run("NO_COLOR=1 sh top");
    window.wait_for(&PROBLEMS);
    assert!(!window.has_colour());
    window.press(&["p", "Enter"]);
    window.wait_for(&["as of", "approve"]);
}

#[test]
fn says_that_its_data_is_stale_while_the_daemon_hangs_or_is_gone() {
    let mut daemon = incident();
    let window = Window::open(&daemon);
    window.run("sh top");
    window.wait_for(&PROBLEMS);
    daemon.pause();
    window.wait_for(&["STALE since"]);
    window.press(&["p"]);
    window.wait_for(&[
        "STALE since",
        "waiting for the daemon",
        "[Problems]",
        "fra is down since",
    ]);
    daemon.kill();
    window.wait_for(&["STALE since", "cannot be reached", "fra is down since"]);
    daemon.start();
    until("current data", PATIENCE, || {
        !window.wait_for(&["site fra1"]).contains("STALE")
    });
}

#[test]
fn a_slow_command_shows_its_progress_and_erases_it() {
    let daemon = incident();
    let window = Window::open(&daemon);
    daemon.pause();
    window.run(&format!(
        "{:?} --config {:?} api revoked",
        tested(),
        daemon.config()
    ));
    window.wait_for(&["working ("]);
    daemon.resume();
    assert!(
        !window
            .wait_for(&["nothing is revoked"])
            .contains("working (")
    );
}

#[test]
fn restores_the_terminal() {
    let daemon = absent();
    let window = Window::open(&daemon);
    let start = |line: &str| {
        window.run(line);
        window.wait_for(&["NO DATA", "cannot be reached"]);
    };
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        start("sh top");
        window.signal(signal);
        window.assert_restored();
    }

    for (line, key) in [
        ("sh top", "C-z"),
        ("fg", "C-c"),
        ("sh top < /dev/null", "q"),
    ] {
        start(line);
        window.press(&[key]);
        window.assert_restored();
    }

    // Without a keyboard: in the background, and without a controlling terminal.
    for line in ["sh top & wait", "setsid -w sh top < /dev/null"] {
        start(line);
        window.signal(Signal::TERM);
        window.assert_restored();
    }
}

#[test]
fn ends_when_its_terminal_is_closed() {
    let daemon = absent();
    let window = Window::open(&daemon);
    window.run("sh top");
    window.wait_for(&["NO DATA"]);
    let stat = format!("/proc/{}/stat", window.read("pid"));
    drop(window);
    until("top to end", PATIENCE, || {
        std::fs::read_to_string(&stat).map_or(true, |stat| stat.contains(") Z "))
    });
}

#[test]
fn refuses_output_that_is_not_a_terminal() {
    let daemon = absent();
    let message = "`top` needs a terminal; `status` prints the same once";
    let output = daemon.cli(&["top"]);
    assert_eq!(
        (output.code, output.out.as_str(), output.err.trim_end()),
        (Some(1), "", message)
    );
    assert_eq!(
        daemon.cli_json::<serde_json::Value>(&["top"]),
        serde_json::json!({"error": message})
    );
}
