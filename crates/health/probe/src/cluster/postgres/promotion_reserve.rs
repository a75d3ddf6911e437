//! Keeps a session of the workflows' role open at a standby.
//!
//! If the standby has no free connection when it must be promoted, the promotion ends other sessions
//! through this one. A role that can only monitor may not do that.

use std::time::Duration;

use pointsman_config::{DatabaseTarget, PostgresOptions};
use pointsman_io::postgres::{Login, Session};
use pointsman_io::{Contact, Net};

use super::login;

/// Tests the session, and replaces it if it has ended. That happens in the background, because the
/// result of the check must not depend on it. The test of readiness reports a login that fails.
pub(super) fn keep(
    net: &Net,
    options: &PostgresOptions,
    target: &DatabaseTarget,
    timeout: Duration,
) {
    if !is_needed(options) {
        return;
    }

    let net = net.clone();
    let options = options.clone();
    let target = target.clone();
    tokio::spawn(async move {
        let login = workflow_login(&options, &target);
        if let Some(session) = login.reserved(&net) {
            let deadline = Contact::new(timeout).deadline();
            if session.simple("SELECT 1", deadline).await.is_ok() {
                return;
            }
        }

        let mut contact = Contact::for_login(timeout);
        if let Ok(session) = Session::open(&mut contact, &net, &login).await {
            login.reserve(&net, session);
        }
    });
}

/// Ends the session, if there is one.
pub(super) fn end(net: &Net, options: &PostgresOptions, target: &DatabaseTarget) {
    workflow_login(options, target).end_reserved(net);
}

/// Without `monitor`, the check's own reserved session has the workflows' role.
fn is_needed(options: &PostgresOptions) -> bool {
    options
        .monitor
        .as_ref()
        .is_some_and(|it| it.has_workflow_login)
}

fn workflow_login<'a>(options: &'a PostgresOptions, target: &'a DatabaseTarget) -> Login<'a> {
    Login {
        user: &target.user,
        password: options.password.as_ref(),
        ..login(options, target)
    }
}
