//! Tracks for how long each database server has refused connections or been silent. A promotion
//! need not wait for the same evidence again while clients wait.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_cluster::{NodeView, Round};
use pointsman_config::{Config, Endpoint, HostPort};

/// The shortest series that counts, whatever the `time_to_truth`. It is longer than the connection
/// attempts of a promotion, which such a series replaces.
const LASTING_MIN: Duration = Duration::from_secs(2);
/// A series ends after this many intervals without a round, because the server may have worked
/// meanwhile.
const INTERVALS_MAX: u32 = 2;

/// The current series of each server, by the name of its cluster.
#[derive(Clone, Debug, Default)]
pub struct ConnectionFailures(BTreeMap<String, BTreeMap<HostPort, Series>>);

/// Consecutive rounds in which a server has failed.
#[derive(Clone, Copy, Debug)]
struct Series {
    began: Mono,
    /// When the series ends, unless another round continues it.
    expires: Mono,
    /// Whether the rounds of the series span more time than a restart may take.
    is_lasting: bool,
}

impl ConnectionFailures {
    /// Processes one round of a group.
    pub fn round(&mut self, config: &Config, round: &Round, now: Mono) {
        let group = &config.groups[round.group];
        let cluster = &config.clusters[group.cluster];

        // Only the writer of one group across regions can be moved.
        if group.inside.is_some() || cluster.kind.failover().is_none() {
            return;
        }

        let servers = self
            .0
            .entry(config.clusters.name(group.cluster).to_string())
            .or_default();
        let earlier = std::mem::take(servers);

        // A round that waits for a silent server may take longer than two intervals.
        let schedule = &cluster.schedule;
        let longest_gap =
            (schedule.interval * INTERVALS_MAX).max(schedule.interval + schedule.timeout);

        // `failover_after` counts from the answers of the other servers, not from the timeout. The
        // sites' votes show that all of it has passed; this site's own rounds may lag behind.
        let (answered_at, lasting) = match cluster.failover_after {
            Some(setting) => (now - round.waited, setting.get() / 2),
            None => (now, cluster.time_to_truth),
        };

        for (member, view) in group.members.iter().zip(&round.views) {
            if !matches!(view, NodeView::Refused(_) | NodeView::Silent(_)) {
                continue;
            }
            let address = match &member.endpoint {
                Endpoint::Postgres(target) => &target.address,
                Endpoint::Port(address) => address,
                _ => continue,
            };

            let continued = earlier.get(address).filter(|series| now <= series.expires);
            let began = continued.map_or(answered_at, |series| series.began);
            let series = Series {
                began,
                expires: now + longest_gap,
                is_lasting: now.since(began) >= lasting.max(LASTING_MIN),
            };
            servers.insert(address.clone(), series);
        }
    }

    /// The servers of a cluster that have failed every check for a long time, up to now.
    pub fn lasting(&self, cluster: &str, now: Mono) -> Vec<HostPort> {
        let Some(servers) = self.0.get(cluster) else {
            return Vec::new();
        };

        servers
            .iter()
            .filter(|(_, series)| series.is_lasting && now <= series.expires)
            .map(|(address, _)| address.clone())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{GroupId, SourceText};
    use pointsman_config::{Environment, parse};

    use super::*;

    /// Takes one letter per second for the first server: `r`efused, `s`ilent, `d`enied, `-` no
    /// round. The interval is 2 s. Returns `!` for each second in which the server's refusals
    /// count.
    fn run(time_to_truth: &str, views: &str) -> String {
        let text = format!(
            "version: 1\nmode: act\nsite: {{name: a}}\nlisten: {{dns: ['127.0.0.1:53']}}\n\
             clusters:\n  \
             db: {{postgres: {{across: {{eu: ['host=a user=p'], us: ['host=b user=p']}}, interval: \
             2s, time_to_truth: {time_to_truth}}}}}\n\
             regions: {{eu: {{layers: {{quorum: [db]}}}}, us: {{layers: {{quorum: [db]}}}}}}\n"
        );
        let around = Environment {
            directory: "/".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let config = parse(&SourceText::new("c.yaml", text), &around)
            .expect("it is valid")
            .0;
        let mut refusals = ConnectionFailures::default();
        let denied = || NodeView::Denied(String::new());
        let marks = views.chars().zip(100..).map(|(letter, second)| {
            let now = Mono(Duration::from_secs(second));
            if letter != '-' {
                let view = match letter {
                    'r' => NodeView::Refused(String::new()),
                    's' => NodeView::Silent(String::new()),
                    _ => denied(),
                };
                let views = vec![view, denied()];
                let round = Round::of(GroupId(0), views);
                refusals.round(&config, &round, now);
            }

            assert_eq!(refusals.lasting("other", now), []);
            match refusals.lasting("db", now).as_slice() {
                [] => '.',
                [server] if server.host == "a" => '!',
                servers => panic!("{servers:?}"),
            }
        });
        marks.collect()
    }

    #[test]
    fn refusals_count_once_rounds_have_shown_them_for_the_time_to_truth() {
        assert_eq!(run("3s", "rrsss"), "...!!");
        assert_eq!(run("3s", "r-r-r"), "....!");
        assert_eq!(run("1s", "rrr"), "..!");
    }

    #[test]
    fn any_other_result_ends_a_series() {
        assert_eq!(run("3s", "rrrrdrrrr"), "...!....!");
    }

    #[test]
    fn a_time_without_rounds_ends_a_series() {
        assert_eq!(run("3s", "rrrr-----rrrr"), "...!!!!!....!");
    }
}
