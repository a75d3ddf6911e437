//! Refuses a configuration that a running daemon cannot apply.

use pointsman_config::{Config, Mode};
use pointsman_decide::{Daemon, Setup};

/// Why the running daemon cannot apply this configuration; `None` if it can.
pub(super) fn refusal(daemon: &Daemon, new: &Config) -> Option<String> {
    let fixed = needs_restart(&daemon.setup().config, new);
    match fixed.is_empty() {
        true => daemon.stranded(new),
        false => Some(format!("{} cannot change while running: restart the daemon", fixed.join(", "))),
    }
}

/// Settings that differ and cannot change while the daemon runs.
fn needs_restart(old: &Config, new: &Config) -> Vec<&'static str> {
    let mut fixed = Vec::new();
    let mut check = |name: &'static str, same: bool| {
        if !same {
            fixed.push(name);
        }
    };
    check("`listen`", old.listen == new.listen);
    check("`tls` from or to none", old.tls.is_some() == new.tls.is_some());
    check("`api.http.tls`", old.api.http_has_tls == new.api.http_has_tls);
    check("`dns`", old.dns == new.dns);
    check("`site`", old.site.name == new.site.name);
    check("`store`", (&old.store.path, &old.store.etcd) == (&new.store.path, &new.store.etcd));
    check("`mode` from or to `observe`", (old.mode == Mode::Observe) == (new.mode == Mode::Observe));
    fixed
}

/// Names, kinds and build dates of the geo databases, for log and journal.
pub(super) fn databases(setup: &Setup) -> String {
    let each = setup.world.databases().iter().map(|database| {
        let built = database.built.map(|built| format!(" built {}", built.strftime("%Y-%m-%d")));
        format!("{} ({}{})", database.file, database.kind, built.unwrap_or_default())
    });
    each.collect::<Vec<_>>().join(", ")
}
