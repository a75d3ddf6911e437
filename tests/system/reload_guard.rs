//! The reload guard: a zone file that was cut off does not replace the served version, however it arrives.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::time::Duration;

use crate::common::daemon::Daemon;
use crate::common::until;

const PATIENCE: Duration = Duration::from_secs(20);
const ENFORCED: &str = "reload_guard: {enforce: true}\n";
const SHRUNK: &str = "pointsman_zone_shrunk_timestamp_seconds{zone=\"a.test.\"}";
const CONFIG: &str = "\
version: 1
mode: answer
site: {name: fra1}
listen: {dns: ['127.0.0.1:0'], control: control.sock}
store: {embedded: {path: state}}
zones: [{name: a.test, file: a.zone, follow: true}]
regions: {eu: {}}
";

/// A zone with this many names, including the apex and its name server.
fn zone(names: usize) -> String {
    let hosts = (2..names).map(|nth| format!("Host{nth} A 192.0.2.1\n"));
    "$TTL 60\n@ SOA ns h 1 3600 600 86400 60\n@ NS ns\nns A 192.0.2.53\n".to_owned()
        + &hosts.collect::<String>()
}

fn start(name: &str, more: &str, names: usize) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    daemon.write("pointsman.yaml", &format!("{CONFIG}{more}"));
    daemon.write("a.zone", &zone(names));
    daemon.start();
    until("the zone to be kept", PATIENCE, || daemon.directory().join("state/zones/a.test").is_file());
    daemon
}

fn serves(daemon: &Daemon, host: usize) -> bool {
    !daemon.addresses(&format!("host{host}.a.test")).is_empty()
}

/// The hash in the newest refusal that `status` shows.
fn hash(daemon: &Daemon) -> Option<String> {
    let mut status = daemon.status();
    let of_zone = status.refused_reloads.into_iter().find(|reload| reload.zone.is_some());
    let refusal = of_zone.map(|reload| reload.why).or(status.zones.remove(0).refused)?;
    Some(refusal.split_once("--accept ")?.1.split('`').next()?.to_owned())
}

#[test]
fn a_file_that_is_cut_off_is_refused_until_exactly_that_removal_is_accepted() {
    let mut daemon = start("guard-enforced", ENFORCED, 1000);
    for names in [2, 333, 666, 699] {
        daemon.write("a.zone", &zone(names));
        assert_eq!(daemon.cli(&["reload"]).code, Some(1), "{names}");
        assert!(serves(&daemon, 999));
    }
    let other = hash(&daemon).unwrap();
    daemon.write("a.zone", &zone(500));
    until("the followed file to be refused", PATIENCE, || hash(&daemon).is_some_and(|hash| hash != other));
    let this = hash(&daemon).unwrap();

    daemon.kill();
    daemon.start();
    assert!(serves(&daemon, 999));
    assert_eq!(hash(&daemon), Some(this.clone()));
    assert_eq!(daemon.metric("pointsman_zone_refused{zone=\"a.test.\"}"), Some(1.0));
    assert_eq!(daemon.cli(&["reload", "--accept", &other]).code, Some(1));
    assert!(serves(&daemon, 999));

    assert!(daemon.cli(&["reload", "--zone", "a.test", "--accept", &other, "--accept", &this]).succeeded());
    daemon.kill();
    daemon.start();
    assert!(serves(&daemon, 499) && !serves(&daemon, 500));
    assert_eq!((hash(&daemon), daemon.metric(SHRUNK)), (None, None));

    // Exactly 30 % may go.
    daemon.write("a.zone", &zone(350));
    assert!(daemon.cli(&["reload"]).succeeded() && !serves(&daemon, 350));
}

#[test]
fn a_change_cannot_turn_the_guard_off_for_itself() {
    let daemon = start("guard-off", ENFORCED, 100);
    let unfollowed = CONFIG.replace(", follow: true", "");
    daemon.write("pointsman.yaml", &format!("{unfollowed}{ENFORCED}"));
    assert!(daemon.cli(&["reload"]).succeeded());
    daemon.write("pointsman.yaml", &unfollowed);
    daemon.write("a.zone", &zone(10));
    assert_eq!(daemon.cli(&["reload"]).code, Some(1));
    assert!(serves(&daemon, 99));
}

#[test]
fn small_zones_and_names_that_become_services_pass() {
    let small = start("guard-small", ENFORCED, 9);
    small.write("a.zone", &zone(2));
    assert!(small.cli(&["reload"]).succeeded());

    let daemon = start("guard-services", ENFORCED, 10);
    let names: Vec<String> = (2..10).map(|nth| format!("host{nth}.a.test")).collect();
    let service = format!("{{names: [{}], policy: eu, answers: {{eu: 192.0.2.9}}}}", names.join(", "));
    daemon.write("pointsman.yaml", &format!("{CONFIG}{ENFORCED}services: {{www: {service}}}\n"));
    daemon.write("a.zone", &zone(2));
    let reload = daemon.cli(&["reload"]);
    assert!(reload.succeeded(), "{reload}");
    assert_eq!(daemon.addresses("host9.a.test"), ["192.0.2.9"]);
}

#[test]
fn without_the_key_a_large_removal_is_served_and_reported() {
    let mut daemon = start("guard-warns", "", 100);
    daemon.write("a.zone", &zone(50));
    assert!(daemon.cli(&["reload"]).succeeded() && !serves(&daemon, 50));
    let first = daemon.metric(SHRUNK);
    assert!(first.is_some() && daemon.cli(&["reload"]).succeeded());
    assert_eq!(daemon.metric(SHRUNK), first);

    daemon.stop();
    daemon.write("a.zone", &zone(10));
    daemon.start();
    assert!(!serves(&daemon, 10) && daemon.metric(SHRUNK).is_some());
}
