//! A state directory that is older than the databases' fences, on virtual time: role changes stay
//! disarmed until an operator adopts the newer state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, SourceText, Timestamp, Token};
use pointsman_check::{Finding, Sample};
use pointsman_decide::{Ahead, Daemon, Order, OrderKind, Reply, Restored, Setup};
use pointsman_table::Image;
use pointsman_workflow::{Engine, Fence, NodeFenceRecord, Record, State, parse};

use crate::workflow::flows::{EVENTFUL, RIVAL, config, flip, plan};
use crate::workflow::rules::{perform, settle, view};
use crate::workflow::run::Run;
use crate::workflow::world::Fate;
use crate::zoo;

/// A daemon, and what its store holds.
struct Site {
    daemon: Daemon,
    state: BTreeMap<String, serde_json::Value>,
    epoch: u64,
    head: u64,
    now: Now,
    /// Stages that have begun since this list was last read.
    begun: Vec<String>,
}

fn daemon(state: &BTreeMap<String, serde_json::Value>, epoch: u64, head: u64) -> Daemon {
    let config = Arc::new(config());
    let flow = RIVAL.replace("name: rival", "name: flow");
    let Ok((workflow, _)) = parse(
        &SourceText::new("flow.yaml", flow),
        &config.workflows[0],
        &config,
    ) else {
        panic!()
    };

    let (image, _) = Image::build(&[zoo::zone("example.com", zoo::ZONE)], &config).unwrap();
    let setup = Setup::new(
        config,
        image,
        vec![workflow],
        Vec::new(),
        pointsman_update_eval::evaluate,
    );
    let epoch = epoch + Ahead::read(state).by;
    let restored = Restored {
        epoch,
        head,
        state: state.clone(),
        engine: Engine::new(epoch),
        replayed: Vec::new(),
    };
    Daemon::new(setup, restored, None, fastrand::Rng::with_seed(1))
}

impl Site {
    fn new() -> Self {
        let now = Now {
            mono: Mono(Duration::from_secs(100)),
            wall: Timestamp::UNIX_EPOCH,
        };
        let mut site = Self {
            daemon: daemon(&BTreeMap::new(), 1, 0),
            state: BTreeMap::new(),
            epoch: 1,
            head: 0,
            now,
            begun: Vec::new(),
        };
        site.daemon.begin_reading_fences(true, now);
        site
    }

    fn restart(&mut self) {
        self.epoch += 1;
        self.daemon = daemon(&self.state, self.epoch, self.head);
        self.daemon.begin_reading_fences(false, self.now);
    }

    /// Decides and writes until nothing more follows. Returns the replies to orders.
    fn turn(&mut self) -> Vec<Reply> {
        let mut replies = Vec::new();
        for _ in 0..20 {
            let calls = self.daemon.conclude(self.now).calls;
            self.begun.extend(calls.into_iter().map(|call| call.stage));
            let deferred_effects = self.daemon.deferred_effects(self.now);
            replies.extend(deferred_effects.replies.into_iter().map(|(_, reply)| reply));
            let Some(write) = deferred_effects.write else {
                break;
            };
            let first = self.head + 1;
            self.head += write.entries.len() as u64;
            for (key, value) in write.state {
                match value {
                    Some(value) => drop(self.state.insert(key, value)),
                    None => drop(self.state.remove(&key)),
                }
            }

            self.daemon.stored(first, self.now);
        }

        replies
    }

    /// Runs a minute of probes: region-a passes, region-b passes if `well`. Returns the stages that
    /// have begun.
    fn minute(&mut self, well: bool) -> Vec<String> {
        for _ in 0..12 {
            self.now = self.now.after(Duration::from_secs(5));
            let config = Arc::clone(&self.daemon.setup().config);
            for check in config.checks.ids() {
                let lost = !well && config.checks.name(check).starts_with("region-b");
                let finding = if lost {
                    Finding::Fail("refused".into())
                } else {
                    Finding::Pass("ok".into())
                };
                let sample = Sample {
                    check,
                    finding,
                    responded: true,
                    depends_on_date: false,
                    replied: false,
                    took: Duration::ZERO,
                };
                self.daemon.sample(&sample, self.now);
            }

            self.turn();
        }
        std::mem::take(&mut self.begun)
    }

    fn found(&mut self, last_move: &[Result<Option<Fence>, String>]) -> Vec<NodeFenceRecord> {
        let memory = |(region, last_move): (&str, &Result<_, _>)| NodeFenceRecord {
            cluster: "petstore".into(),
            region: region.into(),
            last_move: last_move.clone(),
        };
        ["region-a", "region-b"]
            .into_iter()
            .zip(last_move)
            .map(memory)
            .collect()
    }

    fn remembered(&mut self, last_move: &[Result<Option<Fence>, String>]) -> bool {
        let found = self.found(last_move);
        self.daemon.fences_read(&found, self.now);
        self.turn();
        self.daemon.arming().disarmed().is_none()
    }

    fn adopt(&mut self, last_move: &[Result<Option<Fence>, String>]) -> Result<String, String> {
        let found = self.found(last_move);
        let order = Order {
            owner: "ada".into(),
            reason: "restored".into(),
            what: OrderKind::Adopt,
        };
        self.daemon.adopt(&found, &order, self.now)?;
        Ok(self.turn().remove(0)?.message)
    }
}

fn silent() -> Result<Option<Fence>, String> {
    Err("no answer".into())
}

/// A database's fence that says: `region-a` was made the writer under this token.
fn fence(epoch: u64, index: u64) -> Result<Option<Fence>, String> {
    let by = "flow-7-k3fq/promote".into();
    let since = Timestamp::UNIX_EPOCH;
    Ok(Some(Fence {
        token: Token { epoch, index },
        by,
        writer: Some("region-a".into()),
        since,
    }))
}

#[test]
fn a_new_state_arms_automatically_once_every_node_reports_no_fence() {
    let mut site = Site::new();
    assert!(
        site.daemon.arming().disarmed().is_none(),
        "what is known in a moment is not worth a word"
    );
    assert!(!site.remembered(&[Ok(None), silent()]) && site.daemon.wants_fences());
    let why = site.daemon.arming().disarmed().unwrap();
    assert!(
        ["petstore", "region-b", "no answer"]
            .iter()
            .all(|name| why.contains(name)),
        "{why}"
    );
    assert!(
        why.ends_with("pointsman store adopt --reason \"…\""),
        "{why}"
    );

    // The daemon stays disarmed over restarts, until every node has answered.
    site.restart();
    assert!(!site.remembered(&[Ok(None), silent()]));
    assert!(site.remembered(&[Ok(None), Ok(None)]) && !site.daemon.wants_fences());

    // Once armed, the daemon stays armed when nodes do not respond, because that is when workflows
    // are needed.
    site.restart();
    assert!(site.remembered(&[silent(), silent()]));
}

#[test]
fn a_state_older_than_a_database_stays_disarmed_until_it_is_adopted() {
    // A fence that the daemon's own earlier process has set is not newer than its state.
    let mut site = Site::new();
    assert!(site.remembered(&[Ok(None), Ok(None)]));
    site.minute(true);
    let head = site.head;
    site.restart();
    assert!(site.remembered(&[fence(1, head), silent()]));

    // Nor is a fence set by this very process, if the databases are asked again.
    site.minute(false);
    let epoch = site.epoch;
    let head = site.head;
    assert!(site.remembered(&[fence(epoch, head), silent()]));
    assert!(site.adopt(&[fence(epoch, head), silent()]).is_err());
    assert!(
        !site.remembered(&[fence(epoch, head + 1), silent()]),
        "it has not written that"
    );

    // A restored old copy: restarts have brought the epoch up to that of the fence, but the journal
    // is too short.
    let mut site = Site::new();
    assert!(site.remembered(&[Ok(None), Ok(None)]));
    site.restart();
    assert!(!site.remembered(&[fence(1, 900), silent()]));

    // It stays disarmed however often it restarts, and while no node answers.
    for _ in 0..5 {
        site.restart();
        assert!(!site.remembered(&[silent(), silent()]));
    }

    site.adopt(&[fence(9, 900), silent()]).unwrap();
    assert!(site.daemon.arming().disarmed().is_none());
    assert_eq!(
        site.epoch + Ahead::read(&site.state).by,
        10,
        "tokens continue above the fence's epoch"
    );

    // The adopted token is known from now on, after a restart too, although its index is beyond the
    // journal's.
    site.restart();
    assert!(site.remembered(&[fence(9, 900), silent()]));
    assert!(site.adopt(&[fence(9, 900), silent()]).is_err());

    // Another loss of state is noticed again.
    assert!(!site.remembered(&[fence(12, 1), silent()]));
}

#[test]
fn after_state_loss_only_a_new_flip_starts_the_workflow() {
    for served_since in [false, true] {
        let mut site = Site::new();
        assert!(site.remembered(&[Ok(None), Ok(None)]));
        site.minute(true);

        // In the restored copy region-b is healthy, but the databases were moved since.
        site.restart();
        assert!(!site.remembered(&[fence(7, 900), Ok(None)]));
        if served_since {
            site.minute(true);
        }

        assert_eq!(site.minute(false), [""; 0], "no role is changed");
        let words = site.adopt(&[fence(7, 900), Ok(None)]).unwrap();
        assert_eq!(
            words.contains("pointsman workflow run"),
            !served_since,
            "{words}"
        );
        let expected: &[&str] = if served_since { &["promote"] } else { &[] };
        assert_eq!(site.minute(false), expected, "{words}");
    }
}

#[test]
fn open_executions_touch_no_database_while_disarmed() {
    // Disarmed before the intents are written, and after that but before any agent is called.
    for written in [1, 2] {
        disarmed_after(written);
    }
}

fn disarmed_after(written: usize) {
    let mut run = Run::new(5);
    run.start(&plan(EVENTFUL), flip(1)).unwrap();
    for _ in 0..written {
        run.advance();
        run.stored();
    }

    run.engine.disarm(Some("the state is behind".into()));
    settle(&mut run);
    let intents = run
        .journal
        .records
        .iter()
        .filter(|(_, record, _)| matches!(record, Record::Intent(_)));
    assert_eq!(
        intents.count(),
        if written == 1 { 1 } else { 3 },
        "what may not be done is not begun"
    );
    assert_eq!(
        run.calls
            .iter()
            .map(|call| call.stage.as_str())
            .collect::<Vec<_>>(),
        ["prescale"]
    );
    let shown = view(&run);
    assert_eq!(
        (shown.state, shown.why.as_deref()),
        (State::Paused, Some("the state is behind"))
    );

    // The execution's timeout does not run while it is disarmed.
    run.sleep(Duration::from_secs(3 * 3600));
    perform(&mut run, "prescale", Fate::Honest);
    let refused = run.start(&plan(RIVAL), flip(1)).unwrap_err();
    assert_eq!(refused.to_string(), "the state is behind");
    run.engine.disarm(None);
    settle(&mut run);
    assert_eq!(
        run.calls
            .iter()
            .map(|call| call.stage.as_str())
            .collect::<Vec<_>>(),
        ["demote", "promote"]
    );
    run.calm();
    run.check_ends();
}
