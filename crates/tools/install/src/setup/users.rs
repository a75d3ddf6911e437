//! Pointsman's own database users, and the changes of their passwords.
//!
//! A password changes in two installations. The first announces it in a file `NAME.next`. The second
//! has it in `NAME`, keeps the earlier one in `NAME.previous`, and gives the new one to the server.
//! A refused login tries all three files, so the hosts can be installed in any order. Only an
//! announced password is ever set, so an outdated bundle cannot lock the sites out.

use std::collections::BTreeSet;

use pointsman_base::SecretRef;
use pointsman_config::{DatabaseOptions, HostPort};
use pointsman_io::OtherPassword;
use pointsman_scaffold::grants::{HEARTBEAT_USER, MONITOR_USER, REJOIN_USER, USER};
use pointsman_scaffold::{MONITOR_PASSWORD, REJOIN_PASSWORD};

use super::host::{Host, reveal};
use super::plan::InstallPlan;
use crate::error::Result;

/// A user that `install` creates, with its password in the bundle.
#[derive(Clone)]
pub(super) struct OwnUser {
    pub name: &'static str,
    pub password: SecretRef,
}

impl OwnUser {
    /// The name of the password's file, for a statement that is only shown.
    pub fn file(&self) -> String {
        match &self.password {
            SecretRef::File(path) => path.file_name().unwrap_or_default().display().to_string(),
            other => other.to_string(),
        }
    }

    fn next_password(&self) -> Option<SecretRef> {
        let SecretRef::File(path) = &self.password else {
            return None;
        };

        let next = OtherPassword::Next.beside(path);
        next.exists().then_some(SecretRef::File(next))
    }

    /// Whether an earlier bundle has announced the present password.
    pub fn was_announced(&self, host: &Host, cluster: &str) -> Result<bool> {
        Ok(host.is_set_up(&self.announcement(cluster), &reveal(&self.password)?))
    }

    fn announcement(&self, cluster: &str) -> String {
        format!("next password of {} in {cluster}", self.name)
    }

    fn change(&self, server: &HostPort) -> String {
        format!("password of {} at {server}", self.name)
    }
}

/// The users of one database. A configuration that was written by hand may have others, or none.
pub(super) struct OwnUsers {
    pub workflows: Option<OwnUser>,
    pub monitor: Option<OwnUser>,
    pub heartbeat: Option<OwnUser>,
    pub rejoin: Option<OwnUser>,
}

impl OwnUsers {
    pub fn of(host: &Host, cluster: &str) -> Result<Self> {
        let (_, cluster) = host.cluster(cluster)?;
        let own = |name: &'static str, configured: &str, password: &Option<SecretRef>| {
            let password = password.clone()?;
            (configured == name).then_some(OwnUser { name, password })
        };

        // PostgreSQL's user is in the connection strings, which the caller has compared.
        let workflows = match cluster.kind.database() {
            Some(DatabaseOptions::Postgres(it)) => own(USER, USER, &it.password),
            Some(DatabaseOptions::Mysql(it)) => own(USER, &it.login.user, &it.login.password),
            Some(DatabaseOptions::Redis(it)) => {
                let user = it.login.user.as_deref().unwrap_or_default();
                own(USER, user, &it.login.password)
            }
            None => None,
        };

        // The user exists on all servers before the configuration names it, so that no site logs in
        // too early.
        let monitor = match cluster.kind.monitor() {
            Some(monitor) => own(MONITOR_USER, &monitor.user, &monitor.password),
            None if workflows.is_some() => own(
                MONITOR_USER,
                MONITOR_USER,
                &host.secret_file(MONITOR_PASSWORD),
            ),
            None => None,
        };
        let rejoin = match cluster.kind.database() {
            Some(DatabaseOptions::Postgres(_) | DatabaseOptions::Mysql(_))
                if workflows.is_some() =>
            {
                own(REJOIN_USER, REJOIN_USER, &host.secret_file(REJOIN_PASSWORD))
            }
            _ => None,
        };
        let heartbeat = cluster.kind.heartbeat();
        Ok(Self {
            workflows,
            monitor,
            rejoin,
            heartbeat: heartbeat.and_then(|it| own(HEARTBEAT_USER, &it.user, &it.password)),
        })
    }

    pub fn all(&self) -> impl Iterator<Item = &OwnUser> {
        [
            &self.workflows,
            &self.monitor,
            &self.heartbeat,
            &self.rejoin,
        ]
        .into_iter()
        .flatten()
    }
}

/// Records the passwords that the bundle announces for the databases of this host.
pub(super) fn plan_announcements<'a>(plan: &mut InstallPlan<'a>, host: &'a Host) -> Result<()> {
    let servers = host.plan().servers.iter().map(|it| &it.cluster);
    let sentinels = host.plan().sentinels.iter().map(|it| &it.cluster);

    for cluster in BTreeSet::from_iter(servers.chain(sentinels)) {
        for user in OwnUsers::of(host, cluster)?.all() {
            let Some(next) = user.next_password() else {
                continue;
            };

            let part = user.announcement(cluster);
            let password = reveal(&next)?;
            if !host.is_set_up(&part, &password) {
                let description = format!("remember the next password of {}", user.name);
                plan.add(description, move || Ok(host.mark_set_up(&part, &password)?));
            }
        }
    }
    Ok(())
}

/// The users whose announced password is now the bundle's, and was not yet given to a server.
pub(super) fn with_new_password(
    host: &Host,
    cluster: &str,
    server: &HostPort,
) -> Result<Vec<OwnUser>> {
    let mut users = Vec::new();
    for user in OwnUsers::of(host, cluster)?.all() {
        let password = reveal(&user.password)?;
        if user.was_announced(host, cluster)? && !host.is_set_up(&user.change(server), &password) {
            users.push(user.clone());
        }
    }
    Ok(users)
}

/// Adds a step in which `change` gives each of these users its password.
pub(super) fn plan_new_passwords<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a HostPort,
    users: Vec<OwnUser>,
    change: impl FnOnce() -> Result<()> + 'a,
) {
    if users.is_empty() {
        return;
    }

    let lines = users
        .iter()
        .map(|it| format!("\n{} from {}", it.name, it.file()));
    let description = format!(
        "give these users on {server} their announced passwords:{}",
        String::from_iter(lines)
    );
    plan.add(description, move || {
        change()?;
        for user in &users {
            host.mark_set_up(&user.change(server), &reveal(&user.password)?)?;
        }
        Ok(())
    });
}
