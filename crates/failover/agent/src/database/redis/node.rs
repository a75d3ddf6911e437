//! One server: a session there, and what the server reports about itself.

use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_config::{HostPort, PostgresTls};
use pointsman_io::redis::{Login, Reply, ServerState, Session};
use pointsman_io::{Contact, Failure, TrustFiles};
use pointsman_workflow::DatabaseNode;

use crate::CallResult;
use crate::database::task::{Task, stopped};

/// Writes the server's role and settings to its configuration file.
pub(super) const REWRITE: &[&str] = &["CONFIG", "REWRITE"];

/// Logs in at a server or a Sentinel. All of them have the same TLS settings.
pub(super) async fn open(
    task: Task<'_>,
    contact: &mut Contact,
    address: &HostPort,
    (user, password): (Option<&str>, Option<&SecretRef>),
) -> Result<Session, Failure> {
    let op = task.op;
    let tls = op
        .nodes
        .iter()
        .any(|node| node.target.tls != PostgresTls::Disable)
        .then(|| TrustFiles {
            ca: op.ca.as_deref().map(Into::into),
            identity: op.identity.as_deref().cloned(),
        });
    Session::open(
        contact,
        task.agents.net(),
        &Login {
            address,
            user,
            password,
            tls: tls.as_ref(),
        },
    )
    .await
}

/// A session at a server.
pub(in crate::database) struct Node {
    pub(super) spec: DatabaseNode,
    /// The state, as of the last time that it was read.
    pub(super) state: ServerState,
    /// This session holds the server's lock.
    pub(super) locked: bool,
    pub(super) session: Session,
}

impl Node {
    pub(super) async fn connect(
        task: Task<'_>,
        spec: &DatabaseNode,
        budget: Duration,
    ) -> Result<Self, Failure> {
        let user = Some(spec.target.user.as_str()).filter(|user| !user.is_empty());
        let mut contact = Contact::new(task.deadline.left().min(budget));
        let mut session = open(
            task,
            &mut contact,
            &spec.target.address,
            (user, task.op.password.as_ref()),
        )
        .await?;
        let state = session.state(&contact).await?;
        Ok(Self {
            spec: spec.clone(),
            state,
            locked: false,
            session,
        })
    }

    /// What operators call the server.
    pub(super) fn name(&self, task: Task<'_>) -> String {
        task.op.name_of(&self.spec)
    }

    /// Reads the state again.
    pub(super) async fn refresh(&mut self, task: Task<'_>) -> Result<&ServerState, Failure> {
        self.state = self
            .session
            .state(&Contact::new(task.statement().left()))
            .await?;
        Ok(&self.state)
    }

    /// Reads the state again, within a step.
    pub(super) async fn current(&mut self, task: Task<'_>) -> CallResult<&ServerState> {
        let doing = format!("{}: cannot read its state", self.name(task));
        self.refresh(task)
            .await
            .map_err(|failure| stopped(&doing, &failure))
    }

    /// Sends commands in one packet, so that no client's command normally runs between them.
    /// Replies may be errors.
    pub(super) async fn send(
        &mut self,
        task: Task<'_>,
        commands: &[&[&str]],
    ) -> Result<Vec<Reply>, Failure> {
        self.session
            .send(&Contact::new(task.statement().left()), commands)
            .await
    }

    /// Sends commands that must all succeed, and returns the last reply.
    pub(super) async fn run(
        &mut self,
        task: Task<'_>,
        commands: &[&[&str]],
    ) -> Result<Reply, Failure> {
        let mut replies = self
            .session
            .run(&Contact::new(task.statement().left()), commands)
            .await?;
        Ok(replies.pop().unwrap_or(Reply::Nil))
    }

    /// Sends commands that must all succeed, within a step.
    pub(super) async fn change(
        &mut self,
        task: Task<'_>,
        doing: &str,
        commands: &[&[&str]],
    ) -> CallResult<()> {
        let doing = format!("{}: {doing}", self.name(task));
        self.run(task, commands)
            .await
            .map(drop)
            .map_err(|failure| stopped(&doing, &failure))
    }

    /// Sends a command whose reply is a text.
    pub(super) async fn text(
        &mut self,
        task: Task<'_>,
        command: &[&str],
    ) -> Result<String, Failure> {
        match self.run(task, &[command]).await? {
            Reply::Text(text) => Ok(text),
            _ => Err(self.unexpected(command)),
        }
    }

    /// The value of a setting.
    pub(super) async fn setting(&mut self, task: Task<'_>, name: &str) -> Result<String, Failure> {
        let command = ["CONFIG", "GET", name];
        match self.run(task, &[&command]).await? {
            Reply::Array(pair) => match pair.as_slice() {
                [_, Reply::Text(value)] => Ok(value.clone()),
                _ => Err(self.unexpected(&command)),
            },
            _ => Err(self.unexpected(&command)),
        }
    }

    pub(super) fn unexpected(&self, command: &[&str]) -> Failure {
        Failure::malformed(format!(
            "{} does not answer {} like Redis",
            self.spec.target.address,
            command.join(" ")
        ))
    }
}

/// The names of the commands that a user may not run, out of these names and examples.
pub(super) async fn denied_commands(
    session: &mut Session,
    contact: &Contact,
    user: &str,
    commands: &[(&'static str, &[&str])],
) -> Result<Vec<&'static str>, Failure> {
    let trials: Vec<Vec<&str>> = commands
        .iter()
        .map(|(_, example)| [&["ACL", "DRYRUN", user], *example].concat())
        .collect();
    let replies = session
        .send(
            contact,
            &trials.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        )
        .await?;
    let is_allowed = |reply: &Reply| matches!(reply, Reply::Text(word) if word == "OK");
    let denied = commands
        .iter()
        .zip(&replies)
        .filter(|(_, reply)| !is_allowed(reply));
    Ok(
        if replies.iter().all(|reply| matches!(reply, Reply::Error(_))) {
            vec!["acl|dryrun"]
        } else {
            denied.map(|((command, _), _)| *command).collect()
        },
    )
}
