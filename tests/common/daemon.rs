//! The daemon under test: the shipped binary in a process of its own, started as an operator starts
//! it and observed only from outside, by its log, its sockets and its commands.

use std::fmt;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_decide::view::Status;
use pointsman_workflow::{ExecutionView, State};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::program::print_log;
use super::{PATIENCE, Program, Scratch, client, find, http, until};

/// The binary under test.
pub const BINARY: &str = env!("CARGO_BIN_EXE_pointsman");

/// Longest time that the daemon may take until it serves.
const START: Duration = Duration::from_secs(60);

/// The zone file `gtm.example.com.zone` that is written beside every configuration.
pub const ZONE: &str = "\
$ORIGIN gtm.example.com.
$TTL 300
@    IN SOA ns1 hostmaster.example.com. 1 3600 600 1209600 5
     IN NS  ns1
ns1  IN A   192.0.2.53
";

/// Top-level keys that nearly every test configuration has in common.
const USUAL: [(&str, &str); 6] = [
    ("version", "1"),
    ("mode", "answer"),
    ("site", "{name: fra1}"),
    ("listen", "{dns: [\"127.0.0.1:0\"], control: control.sock}"),
    (
        "zones",
        "[{name: gtm.example.com, file: gtm.example.com.zone}]",
    ),
    ("store", "{embedded: {path: state}}"),
];

/// Completes a configuration with the usual keys, unless it sets them itself.
pub fn complete(text: &str) -> String {
    with_defaults(text, &USUAL)
}

/// Adds those of the top-level keys that a configuration lacks.
pub(super) fn with_defaults(text: &str, defaults: &[(&str, &str)]) -> String {
    let says = |key: &str| {
        text.lines().any(|line| {
            line.strip_prefix(key)
                .is_some_and(|rest| rest.starts_with(':'))
        })
    };
    let missing = defaults.iter().filter(|(key, _)| !says(key));
    missing
        .map(|(key, value)| format!("{key}: {value}\n").replace(": \n", ":\n"))
        .collect::<String>()
        + text
}

const RESOLVERS: &str = "resolvers: [\"127.0.0.1:9\"]";

/// Undoes [`without_system_resolver`], for a release that does not know the key. It must run in a
/// network namespace.
pub fn with_system_resolver(config: &str) -> String {
    let added = [
        format!("dns: {{{RESOLVERS}}}\n"),
        format!("{RESOLVERS}, "),
        format!("  {RESOLVERS}\n"),
    ];
    added
        .iter()
        .fold(config.to_owned(), |config, added| config.replace(added, ""))
}

/// The daemon asks resolvers for the DS records of signed zones, and no test may query the system's
/// resolvers.
fn without_system_resolver(config: &str) -> String {
    if !config.contains("dnssec:") || config.contains("resolvers:") {
        return config.to_owned();
    }
    match (config.contains("\ndns: {"), config.contains("\ndns:\n")) {
        (true, _) => config.replace("\ndns: {", &format!("\ndns: {{{RESOLVERS}, ")),
        (_, true) => config.replace("\ndns:\n", &format!("\ndns:\n  {RESOLVERS}\n")),
        _ => format!("dns: {{{RESOLVERS}}}\n{config}"),
    }
}

/// One daemon with a directory for its files; it may be running or not. Its configuration must name
/// `control.sock` as the control socket.
pub struct Daemon {
    program: Option<Program>,
    scratch: Scratch,
    /// Length of the log file when the newest process started: each process appends to the file.
    log_from: usize,
    /// Address for requests over HTTP, if the configuration sets one; otherwise requests use the
    /// control socket. Both give the same answers.
    pub http: Option<SocketAddr>,
}

/// Output and exit code of a command.
pub struct CommandOutput {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Daemon {
    /// Makes the daemon's directory; the configuration is still to be written.
    pub fn prepare(name: &str) -> Self {
        Self::prepare_in(Scratch::new(name))
    }

    /// The same in a given directory.
    pub fn prepare_in(scratch: Scratch) -> Self {
        let daemon = Self {
            program: None,
            scratch,
            log_from: 0,
            http: None,
        };
        daemon.write("gtm.example.com.zone", ZONE);
        daemon
    }

    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// Path of the configuration file.
    pub fn config(&self) -> PathBuf {
        self.directory().join("pointsman.yaml")
    }

    pub fn control(&self) -> PathBuf {
        self.directory().join("control.sock")
    }

    /// Writes a file next to the configuration.
    pub fn write(&self, name: &str, text: &str) {
        let text = &if name == "pointsman.yaml" {
            without_system_resolver(text)
        } else {
            text.to_owned()
        };
        std::fs::write(self.directory().join(name), text).unwrap();
    }

    /// A file next to the configuration; empty if it does not exist.
    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.directory().join(name)).unwrap_or_default()
    }

    /// Replaces a text in the configuration, which must contain it. Does not reload.
    #[track_caller]
    pub fn edit(&self, from: &str, to: &str) {
        let text = self.read("pointsman.yaml");
        assert!(text.contains(from), "`{from}` is not in:\n{text}");
        self.write("pointsman.yaml", &text.replace(from, to));
    }

    // ── starting and stopping ──

    /// Starts the daemon and waits until it serves DNS and, if it has an HTTP address, reports that
    /// there.
    pub fn start(&mut self) {
        self.start_by(binary());
    }

    /// The same, with a command that runs the program, such as `ip netns exec NAME pointsman`.
    pub fn start_by(&mut self, command: Command) {
        self.launch(command);
        until("the daemon to serve DNS", START, || {
            assert!(
                !self.program().has_ended(),
                "the daemon has ended: {}",
                self.log()
            );
            let ready = || self.try_get("/readyz").is_some_and(|(code, _)| code == 200);
            !self.event("daemon.serving").is_null() && (self.http.is_none() || ready())
        });

        // On a busy machine DNS can be served a moment before the control socket is bound. Some
        // tests bind the socket elsewhere.
        let started = super::now();
        while UnixStream::connect(self.control()).is_err()
            && super::now() - started < Duration::from_secs(1)
        {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Starts the daemon without waiting for it to serve.
    pub fn launch(&mut self, mut command: Command) {
        assert!(self.program.is_none(), "one process at a time");
        let log = self.log_file();
        self.log_from = std::fs::metadata(&log).map_or(0, |metadata| metadata.len() as usize);
        command.env_remove("POINTSMAN_LOG").current_dir("/");
        command
            .args(["serve", "--log", "json", "--config"])
            .arg(self.config());

        // After an upgrade, the process exits and its successor serves.
        self.program = Some(Program::start(&mut command, "pointsman", &log).may_stop());
    }

    fn program(&self) -> &Program {
        self.program.as_ref().expect("the daemon runs")
    }

    /// Whether a process was started and not ended.
    pub fn runs(&self) -> bool {
        self.program.is_some()
    }

    pub fn pid(&self) -> u32 {
        self.program().pid()
    }

    /// Kills the daemon, like `kill -9`.
    pub fn kill(&mut self) {
        self.program.take().unwrap().kill();
    }

    /// Kills the processes that upgrades have started. They are not children of the test.
    fn kill_successors(&self) {
        let arguments = format!(
            "serve\0--log\0json\0--config\0{}\0",
            self.config().display()
        );
        let first = self.program.as_ref().map(Program::pid);

        for entry in std::fs::read_dir("/proc").unwrap().flatten() {
            let Ok(pid) = entry.file_name().to_string_lossy().parse::<i32>() else {
                continue;
            };
            let command_line =
                std::fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
            if command_line.contains(&arguments) && first != Some(pid.unsigned_abs()) {
                let _ = kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
            }
        }
    }

    /// Stops the daemon as `systemctl stop` does; it must exit with success.
    pub fn stop(&mut self) {
        self.program().signal(Signal::TERM);
        assert!(self.ends_well(), "it did not end well: {}", self.log());
    }

    /// Reloads the configuration as `systemctl reload` does.
    pub fn hang_up(&self) {
        self.program().signal(Signal::HUP);
    }

    /// Starts an upgrade by a signal.
    pub fn signal_upgrade(&self) {
        self.program().signal(Signal::USR2);
    }

    /// Freezes the process for a while, as when a virtual machine is migrated.
    pub fn freeze(&self, span: Duration) {
        self.pause();
        std::thread::sleep(span);
        self.resume();
    }

    pub fn pause(&self) {
        self.program().signal(Signal::STOP);
    }

    pub fn resume(&self) {
        self.program().signal(Signal::CONT);
    }

    /// Waits until the daemon exits without a signal; returns whether it exited with success.
    pub fn ends_well(&mut self) -> bool {
        let mut program = self.program.take().unwrap();
        program.wait();
        program.succeeded()
    }

    // ── logs, status and commands ──

    fn log_file(&self) -> PathBuf {
        self.directory().join("daemon.log")
    }

    /// The log of the newest process.
    pub fn log(&self) -> String {
        let log = std::fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_from..).unwrap_or_default()).into_owned()
    }

    /// The first log line with this event, or null if there is none yet.
    pub fn event(&self, event: &str) -> Value {
        self.events(event).into_iter().next().unwrap_or_default()
    }

    /// Waits for the first log line with this event.
    #[track_caller]
    pub fn until_event(&self, event: &str) -> Value {
        until(&format!("the event {event}"), PATIENCE, || {
            !self.event(event).is_null()
        });
        self.event(event)
    }

    /// All log lines with this event.
    pub fn events(&self, event: &str) -> Vec<Value> {
        let log = self.log();
        let lines = log.lines().filter(|line| line.contains(event));
        lines
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|line| line["event"] == event)
            .collect()
    }

    /// The address at which DNS is served, according to the log.
    #[track_caller]
    pub fn dns(&self) -> SocketAddr {
        let line = self.event("daemon.serving");
        let addresses = line["addresses"]
            .as_str()
            .unwrap_or_else(|| panic!("not serving: {}", self.log()));
        addresses
            .trim_matches(['[', ']'])
            .split(", ")
            .next()
            .unwrap()
            .parse()
            .unwrap()
    }

    /// The addresses that the daemon answers for a name, sorted; empty if it does not answer.
    #[track_caller]
    pub fn addresses(&self, name: &str) -> Vec<String> {
        client::addresses(self.dns(), name)
    }

    /// Runs a command of the same binary against this daemon's configuration.
    pub fn cli(&self, arguments: &[&str]) -> CommandOutput {
        pointsman(&self.config(), arguments)
    }

    /// The same, with `--output json`, parsed.
    #[track_caller]
    pub fn cli_json<T: serde::de::DeserializeOwned>(&self, arguments: &[&str]) -> T {
        let output = self.cli(&[arguments, &["--output", "json"]].concat());
        serde_json::from_str(&output.out)
            .unwrap_or_else(|why| panic!("{arguments:?}: {why}: {output}"))
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub fn run(&self, arguments: &[&str]) -> CommandOutput {
        let output = self.cli(arguments);
        assert!(output.succeeded(), "{arguments:?}: {output}");
        output
    }

    /// Gives an order with the reason `test`. It must be accepted.
    #[track_caller]
    pub fn order(&self, arguments: &[&str]) -> CommandOutput {
        self.run(&[arguments, &["--reason", "test"]].concat())
    }

    /// Gives an order whose result must have this `kind`, and the exit code for that kind. Returns
    /// the message.
    #[track_caller]
    pub fn expect_kind(&self, arguments: &[&str], kind: &str) -> String {
        let output = self.cli(&[arguments, &["--output", "json"]].concat());
        let reply: Value = serde_json::from_str(&output.out).unwrap_or_default();
        let (code, field) = match kind {
            "stored" | "local" | "not_stored" => (0, "message"),
            _ => (1, "error"),
        };
        assert!(
            reply["kind"] == kind && output.code == Some(code),
            "{arguments:?} is not {kind}: {output}"
        );
        reply[field].as_str().unwrap().to_owned()
    }

    /// Sends a request over HTTP, or over the control socket if there is no HTTP address. Returns
    /// status and body, or `None` without an answer.
    pub fn request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        match &self.http {
            Some(address) => http::request(&address.to_string(), method, path, "", body),
            None => self.control_request(method, path, body),
        }
    }

    /// The same, always over the control socket, which also accepts orders.
    pub fn control_request(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let stream = UnixStream::connect(self.control()).ok()?;
        stream.set_read_timeout(Some(http::ANSWER_WAIT)).unwrap();
        http::exchange(stream, method, path, "", body)
    }

    fn try_get(&self, path: &str) -> Option<(u16, String)> {
        self.request("GET", path, "")
    }

    #[track_caller]
    fn text(&self, path: &str) -> String {
        let answer = self.try_get(path);
        let (code, body) = answer.unwrap_or_else(|| panic!("{path}: no answer; {}", self.log()));
        assert_eq!(code, 200, "{path}: {body}");
        body
    }

    /// JSON answer to a GET request.
    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        serde_json::from_str(&self.text(path)).unwrap()
    }

    /// The status, parsed as the command line parses it.
    #[track_caller]
    pub fn status(&self) -> Status {
        serde_json::from_str(&self.text("/v1/status")).unwrap()
    }

    /// Running and finished workflow executions.
    #[track_caller]
    pub fn executions(&self) -> Vec<ExecutionView> {
        serde_json::from_str(&self.text("/v1/executions")).unwrap()
    }

    /// A region's entry in the status: its present state and its last known health.
    #[track_caller]
    pub fn region(&self, name: &str) -> Value {
        let status = self.get("/v1/status");
        let mut regions = status["regions"].as_array().unwrap().iter();
        regions
            .find(|region| region["name"] == name)
            .unwrap_or_else(|| panic!("no region {name}"))
            .clone()
    }

    /// A region's health, as the status shows it.
    #[track_caller]
    pub fn health(&self, region: &str) -> String {
        self.region(region)["health"].as_str().unwrap().to_owned()
    }

    #[track_caller]
    pub fn until_health(&self, region: &str, health: &str) {
        until(&format!("{region} to be {health}"), PATIENCE, || {
            self.health(region) == health
        });
    }

    /// Waits until the newest execution has this state.
    #[track_caller]
    pub fn until_execution(&self, state: State) -> ExecutionView {
        let mut newest = None;
        until(
            &format!("the newest execution to be {state:?}"),
            PATIENCE,
            || {
                newest = self
                    .executions()
                    .into_iter()
                    .max_by_key(|view| view.id.number());
                newest.as_ref().is_some_and(|view| view.state == state)
            },
        );
        newest.unwrap()
    }

    /// Waits for a problem of this `kind` about the thing with this name; `None` stands for the
    /// daemon itself. `status`, `top` and the status page share the rules that find problems.
    #[track_caller]
    pub fn until_problem(&self, kind: &str, about: Option<&str>) {
        // The list is up to 1 s old.
        until(
            &format!("the problem {kind} about {about:?}"),
            Duration::from_secs(10),
            || {
                let problems = self.get("/v1/page/problems?only=single");
                let mut rows = problems["view"]["rows"].as_array().unwrap().iter();
                rows.any(|row| row["kind"] == kind && row["about"]["name"].as_str() == about)
            },
        );
    }

    /// `/metrics` as text.
    #[track_caller]
    pub fn metrics(&self) -> String {
        self.text("/metrics")
    }

    /// Value of one metric; `name` includes the labels as `/metrics` writes them.
    #[track_caller]
    pub fn metric(&self, name: &str) -> Option<f64> {
        let metrics = self.metrics();
        let line = metrics
            .lines()
            .find(|line| line.split(' ').next() == Some(name))?;
        line.split(' ').nth(1)?.parse().ok()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // A running program prints its log itself.
        if std::thread::panicking() && self.program.is_none() {
            print_log(&self.log_file());
        }
        self.kill_successors();
    }
}

impl CommandOutput {
    pub fn succeeded(&self) -> bool {
        self.code == Some(0)
    }
}

impl From<Output> for CommandOutput {
    fn from(
        Output {
            status,
            stdout,
            stderr,
        }: Output,
    ) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Self {
            code: status.code(),
            out: text(stdout),
            err: text(stderr),
        }
    }
}

impl fmt::Display for CommandOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.out, self.err)
    }
}

/// Path of the binary to test: `POINTSMAN_TEST_BINARY`, or else the one that was built with the
/// tests.
pub fn tested() -> PathBuf {
    std::env::var_os("POINTSMAN_TEST_BINARY").map_or_else(|| BINARY.into(), PathBuf::from)
}

/// The binary with an empty environment.
pub fn binary() -> Command {
    command_of(&tested())
}

/// A binary of any version with an empty environment.
pub fn command_of(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().current_dir("/").stdin(Stdio::null());
    command
}

/// Runs a command of the binary with a configuration file, and waits until it exits.
pub fn pointsman(config: &Path, arguments: &[&str]) -> CommandOutput {
    binary()
        .arg("--config")
        .arg(config)
        .args(arguments)
        .output()
        .unwrap()
        .into()
}

/// Runs a printed command in a shell, as an operator would paste it.
pub fn paste(line: &str) -> CommandOutput {
    let mut shell = command_of(Path::new("/bin/sh"));
    shell
        .env("PATH", Path::new(BINARY).parent().unwrap())
        .args(["-c", line])
        .output()
        .unwrap()
        .into()
}

/// A command that runs a program whose clock shows this time now.
pub fn at_time(program: &Path, time: Timestamp) -> Command {
    find("faketime", "faketime", &[]);
    let libraries = std::fs::read_dir("/usr/lib")
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut libraries = libraries.map(|path| path.join("faketime/libfaketimeMT.so.1"));
    let library = libraries
        .find(|path| path.is_file())
        .expect("the library that comes with faketime");
    let since = pointsman_io::Clock.now().wall.duration_since(time);
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("LD_PRELOAD", library);
    command
        .env("FAKETIME", format!("{:+}s", -since.as_secs()))
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    command
}
