//! Describes what a new configuration changes, and refuses what needs a restart.

use std::collections::HashSet;

use pointsman_base::listed;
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

/// Names what a new configuration adds and removes, for log and journal.
pub(super) fn difference(old: &Config, new: &Config) -> String {
    let names = |what: &str, old: Vec<&str>, new: Vec<&str>| {
        let (was, is): (HashSet<&str>, HashSet<&str>) =
            (old.iter().copied().collect(), new.iter().copied().collect());
        let added: Vec<_> = new.into_iter().filter(|name| !was.contains(name)).collect();
        let gone: Vec<_> = old.into_iter().filter(|name| !is.contains(name)).collect();
        let mut parts = Vec::new();
        if !added.is_empty() {
            parts.push(format!("{what} added: {}", listed(&added)));
        }
        if !gone.is_empty() {
            parts.push(format!("{what} removed: {}", listed(&gone)));
        }
        parts
    };
    let zones = |config: &Config| config.zones.iter().map(|zone| zone.name.to_string()).collect::<Vec<_>>();
    let signed = |config: &Config| {
        let signed = config.zones.iter().filter(|zone| zone.dnssec.is_some());
        signed.map(|zone| zone.name.to_string()).collect::<Vec<_>>()
    };
    let (zones, signed) = ([zones(old), zones(new)], [signed(old), signed(new)]);
    let [old_zones, new_zones] = zones.each_ref().map(|names| names.iter().map(String::as_str).collect());
    let [old_signed, new_signed] = signed.each_ref().map(|names| names.iter().map(String::as_str).collect());
    let mode_name = |config: &Config| format!("{:?}", config.mode).to_lowercase();
    let mode = match old.mode == new.mode {
        true => Vec::new(),
        false => vec![format!("mode: {} → {}", mode_name(old), mode_name(new))],
    };
    let parts = [
        mode,
        names("zones", old_zones, new_zones),
        names("signed zones", old_signed, new_signed),
        names("regions", old.regions.names().collect(), new.regions.names().collect()),
        names("clusters", old.clusters.names().collect(), new.clusters.names().collect()),
        names("services", old.services.names().collect(), new.services.names().collect()),
        names("checks", old.checks.names().collect(), new.checks.names().collect()),
    ];
    let parts = parts.concat();
    match parts.is_empty() {
        true => "applied; no zone, region, cluster, service or check was added or removed".to_owned(),
        false => parts.join("; "),
    }
}
