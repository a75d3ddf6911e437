//! Partitions a cluster into a minority with the leader and a majority that continues without it,
//! and checks what the daemon reports while it reaches both sides, or only one.

use std::time::Duration;

use super::daemon::Daemon;
use super::net::Net;
use super::scene::PATIENCE;
use super::{now, until};

/// The expected state must last this long before it counts.
const LASTING: Duration = Duration::from_secs(6);

/// Cuts off the leader, together with as many others as the group can spare, three times: the
/// daemon, on the last host, reaches every host, then only the majority, then only the leader's
/// side. `goes_on` is the group's standing without the minority; `recover` performs the recovery
/// that the system requires of the minority after a partition.
#[track_caller]
pub fn in_every_way(net: &Net, daemon: &Daemon, goes_on: &str, mut recover: impl FnMut(&[usize])) {
    let watcher = net.watcher();
    let serves = if goes_on == "quorum" {
        "healthy"
    } else {
        goes_on
    };
    let ways = [
        ("in between", goes_on, "no_quorum", serves),
        // The daemon knows nothing of the regions that it cannot reach.
        ("with the majority", goes_on, "unknown", serves),
        // The daemon cannot know whether the majority, which it does not reach, continues without
        // the minority.
        ("with the minority", "unknown", "no_quorum", "unknown"),
    ];
    let all_well = || until_it_stands(daemon, "quorum", &vec!["healthy"; watcher]);
    all_well();
    for (place, group, lost, others) in ways {
        let status = daemon.get("/v1/status");
        let leader = status["groups"][0]["evidence"]["leader"]
            .as_str()
            .unwrap_or_default();

        // Some systems have no leader.
        let leads = |host: &usize| leader.contains(&format!("{}:", net.address(*host)));
        let first = (0..watcher).find(leads).unwrap_or(0);
        let (minority, majority): (Vec<usize>, Vec<usize>) =
            (0..watcher).partition(|host| (host + watcher - first) % watcher < (watcher - 1) / 2);
        eprintln!("{minority:?} parted from {majority:?}, the daemon {place}");
        match place {
            "with the majority" => net.part(&[&majority[..], &[watcher]].concat()),
            "with the minority" => net.part(&[&minority[..], &[watcher]].concat()),
            _ => net.part(&minority),
        }

        let health = |host: usize| {
            if minority.contains(&host) {
                lost
            } else {
                others
            }
        };

        until_it_stands(daemon, group, &(0..watcher).map(health).collect::<Vec<_>>());
        net.heal_all();
        recover(&minority);
        all_well();
    }
}

/// Waits until the only group and all regions have these states, and keep them. A majority is
/// always working, so the group as a whole must never be reported lost.
#[track_caller]
fn until_it_stands(daemon: &Daemon, group: &str, regions: &[&str]) {
    let wanted = format!("{group}: {}", regions.join(" "));
    let start = now();
    let mut since = None;
    let mut seen = String::new();
    until(&wanted, PATIENCE + LASTING, || {
        std::thread::sleep(Duration::from_millis(100));
        let status = daemon.get("/v1/status");
        let word = |value: &serde_json::Value| value.as_str().unwrap_or("none").to_owned();
        let standing = word(&status["groups"][0]["standing"]);
        let reason = word(&status["groups"][0]["reason"]);
        let regions = status["regions"]
            .as_array()
            .unwrap()
            .iter()
            .map(|region| word(&region["health"]));
        let stands = format!("{standing}: {}", regions.collect::<Vec<_>>().join(" "));
        if seen != stands {
            eprintln!(
                "{:5.1} s  {stands}  ({reason})",
                (now() - start).as_secs_f32()
            );
            seen.clone_from(&stands);
        }

        assert!(
            !["no_quorum", "split_brain"].contains(&standing.as_str()),
            "{standing}: {reason}"
        );
        if stands != wanted {
            since = None;
            return false;
        }

        now() - *since.get_or_insert_with(now) >= LASTING
    });
}
