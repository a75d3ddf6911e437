//! Watches a group as the daemon does, from a host of a network: it probes the members on schedule
//! and judges every round.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use pointsman_cluster::{Judgement, Memory, Round, Standing, judge};
use pointsman_config::Config;
use pointsman_io::{Clock, Net as Out};
use pointsman_probe::{ProbeReport, Probes};

use super::net::Net;
use super::{assert_servers_run, now};

/// Probes the group in the background and delivers each round with its judgement.
pub struct Watch {
    rounds: Receiver<(Round, Judgement)>,
    /// Everything that arrived since this was last cleared.
    pub seen: Vec<(Round, Judgement)>,
}

impl Watch {
    /// Starts to watch the only group of a configuration, from a host.
    pub fn start(net: &Net, host: usize, config: &Arc<Config>) -> Self {
        let (tell, rounds) = channel();
        let config = Arc::clone(config);
        let (id, group) = config
            .groups
            .iter()
            .next()
            .map(|(id, group)| (id, group.clone()))
            .unwrap();
        net.within(host, async move {
            let cluster = &config.clusters[group.cluster];
            let (_probes, mut reports) = Probes::start(&Out::new(), &config);
            let mut memory = Memory::default();
            while let Some(report) = reports.recv().await {
                let ProbeReport::Round(round) = report else {
                    continue;
                };
                assert_eq!(round.group, id);
                let judgement = judge(cluster, &group, &round, &mut memory, Clock.mono());
                if tell.send((round, judgement)).is_err() {
                    return;
                }
            }
        });
        Self {
            rounds,
            seen: Vec::new(),
        }
    }

    /// Waits for the next round with this verdict. Fails if a verdict of `never` comes first.
    #[track_caller]
    pub fn until(
        &mut self,
        wanted: Standing,
        never: &[Standing],
        within: Duration,
    ) -> (Round, Judgement) {
        self.until_so(wanted, never, within, |_, _| true)
    }

    /// The same, for a round that also satisfies `so`.
    #[track_caller]
    pub fn until_so(
        &mut self,
        wanted: Standing,
        never: &[Standing],
        within: Duration,
        so: impl Fn(&Round, &Judgement) -> bool,
    ) -> (Round, Judgement) {
        let started = now();
        loop {
            assert_servers_run();
            let next = self
                .rounds
                .recv_timeout(Duration::from_secs(15))
                .expect("rounds go on");
            self.seen.push(next.clone());
            let verdict = next.1.verdict;
            assert!(
                !never.contains(&verdict),
                "never {verdict:?}: {}",
                self.story()
            );
            if verdict == wanted && so(&next.0, &next.1) {
                return next;
            }

            assert!(
                now() - started < within,
                "not {wanted:?} within {within:?}: {}",
                self.story()
            );
        }
    }

    /// Fails if there is any other verdict than these during this time.
    #[track_caller]
    pub fn only(&mut self, allowed: &[Standing], span: Duration) {
        let started = now();
        while now() - started < span {
            assert_servers_run();
            let next = self
                .rounds
                .recv_timeout(Duration::from_secs(15))
                .expect("rounds go on");
            self.seen.push(next.clone());
            assert!(
                allowed.contains(&next.1.verdict),
                "only {allowed:?}: {}",
                self.story()
            );
        }
    }

    /// The latest rounds, for messages.
    fn story(&self) -> String {
        let last = self.seen.iter().rev().take(12).rev();
        let description = |(round, judgement): &(Round, Judgement)| {
            let views: Vec<&str> = round.views.iter().map(|view| view.as_str()).collect();
            let Judgement {
                verdict, reason, ..
            } = judgement;
            format!("\n{verdict:?}: {reason} {views:?}")
        };

        let tail = self
            .seen
            .last()
            .map(|(round, _)| format!("\n{round:#?}"))
            .unwrap_or_default();
        last.map(description).collect::<String>() + &tail
    }
}
