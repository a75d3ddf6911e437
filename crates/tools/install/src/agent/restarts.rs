//! Lets the agent, which has no privileges, stop and start its database server.
//!
//! A socket unit runs `systemctl` for the agent. Descriptions from earlier releases run `systemctl`
//! themselves, which needs a rule for polkit 0.106 or later.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use crate::account::UserAccount;
use crate::disk::write_public;
use crate::error::{Result, failure, refusal};
use crate::programs;
use crate::systemd::{DIRECTORY, ensure_plain_unit, literal, property, socket_of, systemctl};

/// The last line of the answer to a request that has succeeded.
const DONE: &str = "done";
/// polkit notices a new rule after a delay.
const RULE_TESTS: u32 = 10;

/// The units that `systemctl stop` and `systemctl start` get. They include a socket such as
/// `mariadb.socket`, because a health check's connection would otherwise start the server during a
/// rejoin.
pub(super) fn units_to_stop_and_start(unit: &str) -> [Vec<String>; 2] {
    let socket = socket_of(unit);
    let state = property(&socket, "UnitFileState").unwrap_or_default();

    let alone = vec![unit.to_owned()];
    let both = vec![socket, unit.to_owned()];
    match state.as_str() {
        "enabled" => [both.clone(), both],
        // It may be enabled later, and it does no harm to stop it until then.
        "disabled" => [both, alone],
        _ => [alone.clone(), alone],
    }
}

/// The keys `stop` and `start` of an agent that runs `systemctl` itself.
pub(super) fn systemctl_keys(unit: &str) -> String {
    let [stop, start] = units_to_stop_and_start(unit)
        .map(|units| Vec::from_iter(units.iter().map(literal)).join(", "));
    format!("stop: [systemctl, stop, {stop}]\nstart: [systemctl, start, {start}]\n")
}

/// The means by which one agent restarts its server.
pub(crate) struct ServerRestarts {
    /// The name of the agent's service, without the suffix.
    agent: String,
}

impl ServerRestarts {
    pub(crate) fn of_agent(name: &str) -> Self {
        Self {
            agent: format!("pointsman-agent-{name}"),
        }
    }

    pub(crate) fn socket_unit(&self) -> String {
        format!("{}-server.socket", self.agent)
    }

    fn socket(&self) -> String {
        format!("/run/{}-server.sock", self.agent)
    }

    /// The socket's unit, its service, and the rule for polkit.
    pub(crate) fn files(&self) -> [PathBuf; 3] {
        [
            Path::new(DIRECTORY).join(self.socket_unit()),
            Path::new(DIRECTORY).join(format!("{}-server@.service", self.agent)),
            format!("/etc/polkit-1/rules.d/50-{}.rules", self.agent).into(),
        ]
    }

    /// The keys `stop` and `start` of an agent that uses the socket.
    pub(super) fn keys(&self, program: &Path) -> String {
        let request = format!(
            "{}, agent, request, {}",
            literal(program),
            literal(self.socket())
        );
        format!("stop: [{request}, stop]\nstart: [{request}, start]\n")
    }

    /// Whether the command `start` of the agent's description uses the socket, and that does not start
    /// this unit.
    pub(super) fn controls_other_unit(&self, start: &[String], unit: &str) -> bool {
        let [_, service, _] = self.files();
        let text = fs::read_to_string(service).unwrap_or_default();
        start.contains(&self.socket()) && !text.split_whitespace().any(|word| word == unit)
    }

    /// Refuses a unit for which [`Self::allow`] would fail. `start` is the command in an existing
    /// description.
    pub(super) fn examine(&self, unit: &str, start: Option<&[String]>) -> Result<()> {
        // The test starts the unit, which changes nothing only if it is active.
        if property(unit, "ActiveState")? != "active" {
            return Err(refusal!(
                "{unit} is not active: start it, or correct `--unit`"
            ));
        }
        if start.is_none_or(|it| it.contains(&self.socket())) {
            ensure_plain_unit(unit)?;
        }
        Ok(())
    }

    /// Allows the command `start` of the agent's description, and tests that, which readiness
    /// cannot. Returns the unit that the agent then needs.
    pub(super) fn allow(
        &self,
        account: &UserAccount,
        unit: &str,
        start: &[String],
    ) -> Result<Option<String>> {
        if start.contains(&self.socket()) {
            self.open_socket(account, unit)?;
            Ok(Some(self.socket_unit()))
        } else {
            self.write_rule(account, unit).map(|()| None)
        }
    }

    fn open_socket(&self, account: &UserAccount, server: &str) -> Result<()> {
        ensure_plain_unit(server)?;
        let [stop, start] = units_to_stop_and_start(server).map(|units| units.join(" "));
        let [socket_path, service_path, _] = self.files();

        let socket = format!(
            include_str!("restarts.socket"),
            server = server,
            socket = self.socket(),
            user = account.user()
        );
        let service = format!(
            include_str!("restarts.service"),
            server = server,
            stop = stop,
            start = start,
            done = DONE
        );
        write_public(&socket_path, &socket)?;
        write_public(&service_path, &service)?;
        systemctl(&["daemon-reload"])?;
        systemctl(&["restart", &self.socket_unit()])?;

        account.act(|| request_restart(Path::new(&self.socket()), "start"))
    }

    fn write_rule(&self, account: &UserAccount, unit: &str) -> Result<()> {
        let rule = format!(
            include_str!("agent.rules"),
            user = literal(account.user()),
            unit = literal(unit),
            socket = literal(socket_of(unit))
        );
        let [.., path] = self.files();
        write_public(&path, &rule)?;

        let mut start = programs::command_as(account, &programs::find("systemctl")?)?;
        start.args(["--no-ask-password", "start", "--", unit]);
        let is_allowed = (0..RULE_TESTS).any(|_| {
            thread::sleep(Duration::from_millis(500));
            programs::output_of(&mut start, "").is_ok()
        });
        is_allowed.then_some(()).ok_or_else(|| {
            failure!(
                "{} may not start {unit}. Delete the agent's description, so that it is written \
                 again without the need for polkit, and repeat this command",
                account.user()
            )
        })
    }
}

/// Has the server stopped or started, and waits for that.
///
/// # Errors
/// The socket does not answer, or `systemctl` has failed.
pub fn request_restart(socket: &Path, action: &str) -> Result<()> {
    let mut answer = String::new();
    let exchanged = UnixStream::connect(socket).and_then(|mut stream| {
        writeln!(stream, "{action}")?;
        stream.read_to_string(&mut answer)
    });
    exchanged.map_err(|why| {
        failure!(
            "cannot use {}: {why}; install the agent again",
            socket.display()
        )
    })?;

    if answer.lines().last() == Some(DONE) {
        Ok(())
    } else {
        Err(failure!("`systemctl {action}` failed: {}", answer.trim()))
    }
}
