//! Attempts a write as an application user, to prove that the server refuses or accepts writes.
//!
//! The write deletes no rows, from a table that this user may not access. A read-only server
//! reports that it is read-only before it checks privileges, so the user needs none.

use std::time::Duration;

use pointsman_io::Contact;
use pointsman_io::mysql::MysqlFailure;

use super::node::{Node, log_in};
use crate::database::task::Task;

const WRITE: &str = "DELETE FROM pointsman.fence WHERE FALSE";
/// The server is read-only.
const READ_ONLY: u16 = 1290;
/// The user may not do this: the server would accept writes otherwise.
const NOT_PERMITTED: [u16; 2] = [1044, 1142];
/// Time limit of the login and the write together.
const TIME_MAX: Duration = Duration::from_secs(5);

/// What the attempt has shown.
pub(super) enum Writes {
    /// No user is configured for this.
    NotTried,
    Refused {
        user: String,
    },
    Accepted {
        user: String,
    },
    /// It failed for another reason, which proves nothing.
    Unproven {
        why: String,
    },
}

pub(super) async fn writes(node: &Node, task: Task<'_>) -> Writes {
    let Some((user, password)) = &task.op.application.proof else {
        return Writes::NotTried;
    };

    let mut contact = Contact::new(task.deadline.left().min(task.or_distant(TIME_MAX)));
    let tried = async {
        let mut session = log_in(&mut contact, task, &node.spec, (user, password.as_ref())).await?;
        session.query(&contact, WRITE).await
    };
    let user = user.clone();
    match tried.await {
        Err(MysqlFailure {
            code: Some(READ_ONLY),
            ..
        }) => Writes::Refused { user },
        Err(MysqlFailure {
            code: Some(code), ..
        }) if NOT_PERMITTED.contains(&code) => Writes::Accepted { user },
        Ok(_) => Writes::Accepted { user },
        Err(error) => Writes::Unproven {
            why: error.to_string(),
        },
    }
}

/// The user that proves writes, if it has the privilege with which MariaDB lets it pass
/// `read_only`.
pub(super) async fn privileged(node: &Node, task: Task<'_>) -> Option<String> {
    const PASSES: &str = "SELECT 1 FROM information_schema.user_privileges WHERE privilege_type = \
         'READ_ONLY ADMIN' AND grantee = CONCAT('''', REPLACE(CURRENT_USER(), '@', '''@'''), '''')";
    let (user, password) = task.op.application.proof.as_ref()?;
    let mut contact = Contact::new(task.deadline.left().min(task.or_distant(TIME_MAX)));
    let mut session = log_in(&mut contact, task, &node.spec, (user, password.as_ref()))
        .await
        .ok()?;
    session
        .query(&contact, PASSES)
        .await
        .ok()?
        .first()
        .map(|_| user.clone())
}
