//! Logs in as an application role, to prove that it is shut out or that it can write again.

use std::time::Duration;

use pointsman_io::Contact;
use pointsman_io::postgres::{Login, Session, SqlFailure};

use super::node::Node;
use super::room::open_session;
use super::written;
use crate::database::task::Task;

/// Time limit of one login.
const LOGIN_TIME_MAX: Duration = Duration::from_secs(5);

/// The maximum number of roles that are tried without a password. If one role needs a password,
/// another may not.
const ROLES_TRIED_MAX: usize = 3;

/// What an attempt to log in as an application role has shown.
pub(super) enum ShutOut {
    /// The server said that the role is not permitted to log in.
    Proven { role: String },
    /// The server accepted the login: the fence does not hold.
    Broken { role: String },
    /// The login failed for another reason, which proves nothing.
    Unproven { why: String },
}

/// Tries to log in as applications would: as the proof role, if one is configured, else as some of
/// the roles that were shut out, without a password.
pub(super) async fn shut_out(node: &Node, task: Task<'_>, fenced: &[String]) -> ShutOut {
    let roles = match &task.op.application.proof {
        Some((role, _)) => std::slice::from_ref(role),
        None => &fenced[..fenced.len().min(ROLES_TRIED_MAX)],
    };
    let mut why = "there is no application role".to_owned();
    for role in roles {
        match log_in(node, task, role).await {
            Ok(_) => return ShutOut::Broken { role: role.clone() },
            Err(error) if error.not_permitted_to_log_in() => {
                return ShutOut::Proven { role: role.clone() };
            }
            Err(error) if task.op.application.proof.is_none() => {
                why =
                    format!("without `application.proof`, the test login has no password: {error}");
            }
            Err(error) => why = error.to_string(),
        }
    }

    ShutOut::Unproven { why }
}

/// Makes a write as the proof role, with the settings that this role gets.
///
/// # Errors
/// Why the write failed, for operators.
pub(super) async fn can_write(node: &Node, task: Task<'_>, role: &str) -> Result<(), String> {
    let session = log_in(node, task, role)
        .await
        .map_err(|error| error.to_string())?;
    let read_only = session
        .simple("SHOW default_transaction_read_only", task.statement())
        .await;
    let read_only = read_only.map_err(|error| error.to_string())?;
    if read_only.first().and_then(|row| row.get(0)) == Some("on") {
        return Err(format!(
            "`{role}` gets read-only transactions: default_transaction_read_only is on"
        ));
    }

    let written = written::write(node, task, &session).await;
    written.map_err(|error| format!("a write as `{role}` does not complete: {error}"))
}

pub(super) async fn log_in(node: &Node, task: Task<'_>, role: &str) -> Result<Session, SqlFailure> {
    let target = &node.spec.target;
    let application = &task.op.application;
    let password = application
        .proof
        .as_ref()
        .filter(|(proof, _)| proof == role);
    let mut contact = Contact::new(task.deadline.left().min(task.or_distant(LOGIN_TIME_MAX)));
    let login = Login {
        address: &target.address,
        // A host name with several addresses must not lead to another server now.
        pinned: Some(node.session.peer()),
        user: role,
        database: application.database.as_deref().unwrap_or(&target.database),
        tls: target.tls,
        ca: task.op.ca.as_deref(),
        identity: task.op.identity.as_deref(),
        password: password.and_then(|(_, password)| password.as_ref()),
        application_name: "pointsman proof",
    };
    open_session(&mut contact, task, &node.spec, &login).await
}
