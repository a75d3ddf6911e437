//! A loss that the quorum probe has proven outlasts inconclusive probes, restarts and reloads.

use pointsman_base::{Health, Now, SourceText, Timestamp};
use pointsman_cluster::{
    Facts, Linearizable, LinearizableResult, NodeView, PeerFacts, Round, WriterClues,
};
use pointsman_config::{Environment, parse};

use super::*;

const EU: RegionId = RegionId(0);
const SQL: &str = "sql: {user: pointsman, database: ledger, read: SELECT 1}";

/// A site that watches CockroachDB nodes, all of which call themselves live.
struct Site {
    config: Config,
    tracker: HealthTracker,
    now: Now,
    turn: usize,
}

fn config(nodes: usize, keys: &str) -> Config {
    let members: Vec<String> = (0..nodes).map(|n| format!("http://n{n}:8080")).collect();
    let text = format!(
        "version: 1\nmode: act\nsite: {{name: a}}\nlisten: {{dns: ['127.0.0.1:53']}}\n\
         clusters: {{ledger: {{cockroachdb: {{inside: {{eu: {members:?}}}, {keys}}}}}}}\n\
         regions: {{eu: {{layers: {{quorum: [ledger]}}}}}}\n"
    );
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let parsed = parse(&SourceText::new("c.yaml", text), &around);
    parsed
        .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)))
        .0
}

impl Site {
    fn with_proven_loss() -> Self {
        let config = config(3, SQL);
        let tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
        let now = Now {
            mono: Mono::default(),
            wall: Timestamp::UNIX_EPOCH,
        };
        let mut site = Self {
            config,
            tracker,
            now,
            turn: 0,
        };
        site.watch(Some(LinearizableResult::Passed));
        assert_eq!(
            site.watch(Some(LinearizableResult::Hung)),
            [Health::NoQuorum]
        );
        site
    }

    /// Runs a minute of rounds in which every quorum probe ends like this. Returns the healths that
    /// the region flips to.
    fn watch(&mut self, result: Option<LinearizableResult>) -> Vec<Health> {
        let nodes = self.config.groups[GroupId(0)].members.len();
        let live = NodeView::Answered(Facts::Peer(PeerFacts {
            live: Some(3),
            ..PeerFacts::default()
        }));
        let mut flips = Vec::new();
        for _ in 0..60 {
            self.now = self.now.after(Duration::from_secs(1));
            self.turn += 1;
            let at = self.now.mono;
            let member = self.turn % nodes;
            let linearizable = result
                .clone()
                .map(|result| Linearizable { at, member, result });
            let round = Round {
                linearizable,
                ..Round::of(GroupId(0), vec![live.clone(); nodes])
            };
            self.tracker
                .round(&self.config, &round, WriterClues::default(), self.now);
            flips.extend(
                self.tracker
                    .reassess(&self.config, self.now)
                    .regions
                    .iter()
                    .map(|flip| flip.to),
            );
        }

        flips
    }

    fn restart(&mut self) {
        let known = self.tracker.regions[EU].known().cloned();
        self.tracker = HealthTracker::new(&self.config, |_| known.clone(), |_| None, |_| None);
    }

    fn reload(&mut self, config: Config) {
        self.tracker = self
            .tracker
            .reconfigured(&self.config, &config, |_| None, |_| None);
        self.config = config;
    }
}

fn inconclusive() -> Option<LinearizableResult> {
    Some(LinearizableResult::Unmeasured(
        "password authentication failed".to_owned(),
    ))
}

#[test]
fn only_a_passing_probe_ends_the_loss_and_the_wait_for_it_is_reported() {
    let interruptions: [fn(&mut Site); 4] = [
        |_| {},
        Site::restart,
        |site| site.reload(config(3, SQL)),
        |site| site.reload(config(4, SQL)),
    ];
    for (number, interrupt) in interruptions.into_iter().enumerate() {
        let mut site = Site::with_proven_loss();
        for result in [Some(LinearizableResult::Hung), None, inconclusive()] {
            interrupt(&mut site);
            assert_eq!(
                site.watch(result.clone()),
                [],
                "interruption {number}, {result:?}"
            );
        }

        let (_, reason) = site
            .tracker
            .unmeasured(&site.config, CheckId(0), site.now.mono)
            .expect("a report");
        assert!(
            reason.contains("password authentication failed"),
            "{reason}"
        );
        assert!(
            site.watch(Some(LinearizableResult::Passed))
                .ends_with(&[Health::Healthy])
        );
    }
}

#[test]
fn a_probe_that_is_removed_from_the_configuration_is_not_awaited() {
    let mut site = Site::with_proven_loss();
    site.reload(config(3, ""));
    assert!(site.watch(None).ends_with(&[Health::Healthy]));
}
