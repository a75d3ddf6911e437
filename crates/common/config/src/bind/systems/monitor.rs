//! `monitor`: the login of a database's checks.

use crate::bind::Binder;
use crate::model::{Mode, Monitor};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(in super::super) fn monitor(&mut self, login: Placed<spec::Proof>) -> Monitor {
        let spec::Proof { user, password } = login.value;
        Monitor {
            user,
            password: password.map(|secret| self.secret(secret)),
            has_workflow_login: self.mode == Mode::Act,
        }
    }

    /// PostgreSQL's fence takes the login of roles, and the checks must still see a fenced server.
    pub(in super::super) fn check_monitor_is_unfenced(&mut self, own: &spec::Postgres) {
        let Some(monitor) = &own.monitor else {
            return;
        };
        let name = &monitor.value.user;
        let is_user = |login: &spec::Proof| login.user == *name;

        let other_key = if own.application.roles.iter().any(|it| it.value == *name) {
            "application.roles"
        } else if own.application.proof.as_ref().is_some_and(is_user) {
            "application.proof"
        } else if own.heartbeat.as_ref().is_some_and(|it| is_user(&it.value)) {
            "heartbeat"
        } else {
            return;
        };

        self.diagnostics
            .error(
                &monitor.place,
                format!("`{name}` is also in `{other_key}`, so a fence would shut the checks out"),
            )
            .help("create a role for the checks (docs/how-to/fail-over-postgresql.md)");
    }
}
