//! The state that sites share about the monitored databases, across a change of leadership.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_decide::databases::AlertKind;
use pointsman_decide::{Daemon, EvenIf, Event, Order, OrderKind, Restored, Setup};
use pointsman_sim::World;
use pointsman_store_protocol::{LeaderWrite, SharedEvent};
use pointsman_sys as sys;
use pointsman_workflow::{
    Call, DatabaseRole, LOST_TRANSACTIONS, Op, OrderVerb, Outcome, PROMOTION, RetryAdvice, Subject,
};

/// Two daemons that share a store, which accepts every write immediately.
struct Sites {
    setup: Arc<Setup>,
    daemons: [Daemon; 2],
    leader: usize,
    world: World,
    now: Now,
    calls: Vec<Call>,
    /// The messages that the channel has accepted, and those that were given up.
    messages: Vec<String>,
    abandoned: Vec<String>,
    /// While set, the channel refuses every message with this advice.
    refusal: Option<RetryAdvice>,
}

impl Sites {
    fn new(case: &str) -> Self {
        let cases = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("tests/cases")
            .join(case);
        let text = std::fs::read_to_string(cases.join("pointsman.yaml")).unwrap();
        let text = text.replace("file: ", &format!("file: {}/", cases.display()));
        let text = text.replace(
            "{embedded: {path: state}}",
            r#"{etcd: {endpoints: ["http://127.0.0.1:2379"]}}"#,
        );
        let name = format!(
            "pointsman-oversight-{}-{:?}.yaml",
            std::process::id(),
            std::thread::current().id()
        );
        let file = std::env::temp_dir().join(name);
        std::fs::write(&file, text).unwrap();
        let loaded = sys::load(&file);
        std::fs::remove_file(&file).unwrap();
        let (setup, _) =
            loaded.unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        let now = Now {
            mono: Mono::default(),
            wall: Timestamp::UNIX_EPOCH,
        };
        let daemons = [1, 2].map(|seed| {
            let mut daemon = Daemon::new(
                Arc::clone(&setup),
                Restored::nothing(),
                None,
                fastrand::Rng::with_seed(seed),
            );
            daemon.shared(SharedEvent::Joined(BTreeMap::new()), now);
            daemon
        });
        let mut sites = Self {
            setup,
            daemons,
            leader: 0,
            world: World::default(),
            now,
            calls: Vec::new(),
            messages: Vec::new(),
            abandoned: Vec::new(),
            refusal: None,
        };
        sites.lead(0, 1);
        sites
    }

    fn lead(&mut self, site: usize, epoch: u64) {
        self.daemons[self.leader].shared(
            SharedEvent::Deposed("its lease has ended".to_owned()),
            self.now,
        );
        self.leader = site;
        self.daemons[site].shared(
            SharedEvent::Elected {
                epoch,
                resumed: false,
            },
            self.now,
        );

        // The first leader seeds the store before it leads.
        (0..4).for_each(|_| self.conclude(site));
        self.daemons[site].fences_read(&[], self.now);
    }

    /// Lets time pass while the servers have these roles.
    fn run(&mut self, servers: &str, seconds: u32) {
        let config = Arc::clone(&self.setup.config);
        self.world.group("db", servers);
        for _ in 0..seconds {
            self.now = self.now.after(Duration::from_secs(1));
            for daemon in &mut self.daemons {
                config
                    .checks
                    .ids()
                    .for_each(|check| daemon.sample(&self.world.sample(&config, check), self.now));
                config.groups.ids().for_each(|id| {
                    daemon.round(self.world.round(&config, id, self.now.mono), self.now);
                });
            }

            (0..10).for_each(|turn| self.conclude(turn % 2));
        }
    }

    fn conclude(&mut self, site: usize) {
        let daemon = &mut self.daemons[site];
        let now = self.now;
        for call in daemon.conclude(now).calls {
            let (_, mut outcome) = self.world.call(&call).unwrap();
            if let (Outcome::Applied { outputs, .. }, Some(op)) = (&mut outcome, call.op.database())
            {
                let (key, value) = match op.role {
                    DatabaseRole::Writer => (PROMOTION, call.token.to_string()),
                    _ => (LOST_TRANSACTIONS, "3".to_owned()),
                };
                outputs.insert(key.to_owned(), value);
                self.calls.push(call.clone());
            }

            daemon.outcome(&call, outcome);
        }

        let deferred_effects = daemon.deferred_effects(now);
        for notice in deferred_effects.notices {
            let Op::Notify(op) = &notice.op else { continue };
            if let Some(retry) = self.refusal {
                daemon.notice_ended(&notice, &Outcome::not_applied("it answers 429", retry), now);
                continue;
            }

            self.messages.push(op.message.clone());
            daemon.notice_ended(&notice, &self.world.channel(&op.channel).unwrap().1, now);
        }

        for event in deferred_effects.events {
            if let Event::NoticeAbandoned { text, .. } = event {
                self.abandoned.extend(text);
            }
        }

        if deferred_effects.write.is_some() {
            daemon.stored(1, now);
        }

        if let Some(LeaderWrite { changes, .. }) = deferred_effects.shared.unwrap().write {
            self.daemons
                .iter_mut()
                .for_each(|it| it.shared(SharedEvent::Changed(changes.clone()), now));
        }
    }

    fn move_to_ams(&mut self) {
        let what = OrderKind::Run {
            workflow: "move".to_owned(),
            activate: Some("ams".to_owned()),
            deactivate: "fra".to_owned(),
            parameters: BTreeMap::new(),
            even_if: EvenIf::default(),
        };
        self.daemons[0]
            .order(
                Order {
                    owner: "alice".to_owned(),
                    reason: "test".to_owned(),
                    what,
                },
                self.now,
            )
            .unwrap();
    }

    fn sent(&self, text: &str) -> usize {
        self.messages
            .iter()
            .filter(|message| message.contains(text))
            .count()
    }
}

#[test]
fn the_next_leader_restores_fences_and_resolves_alerts_without_repeating_them() {
    let mut sites = Sites::new("watched");
    sites.run("wss", 5);
    sites.move_to_ams();
    sites.run("fws", 5);
    sites.run("w-t", 20);
    assert!(sites.daemons.iter().all(|daemon| {
        daemon
            .oversight()
            .has_database_alert("db", AlertKind::ReplacedWriter)
    }));

    sites.lead(1, 2);
    sites.run("w-t", 20);
    assert_eq!(
        (
            sites.sent("the last promotion replaced it"),
            sites.calls.len()
        ),
        (1, 1),
        "{:#?}",
        sites.messages
    );
    sites.run("wws", 1);
    sites.run("fws", 10);
    let [promotion, fence] = &sites.calls[..] else {
        panic!("{:#?}", sites.calls)
    };

    let op = fence.op.database().unwrap();
    let owed = op.owed.as_deref().unwrap();
    assert_eq!((&*op.region, owed.undone), ("fra", true));
    assert_eq!(
        (owed.promotion, op.promoted),
        (Some(promotion.token), Some(promotion.token))
    );
    assert_eq!(
        (
            sites.sent("replaced_writer for `db` is resolved"),
            sites.sent("3 transactions")
        ),
        (1, 1)
    );
    let shown = sites.daemons[0].execution("move", sites.now).unwrap();
    assert_eq!(
        shown.losses[0].transactions, 3,
        "the site that follows shows the count too"
    );
}

#[test]
fn a_change_of_leader_neither_loses_a_return_nor_starts_its_workflow_twice() {
    let mut sites = Sites::new("returns");
    let started = |sites: &Sites| {
        let count = |daemon: &Daemon| {
            daemon
                .executions(sites.now, 9)
                .iter()
                .filter(|it| it.workflow == "rejoin")
                .count()
        };
        sites.daemons.each_ref().map(count)
    };

    sites.run("wss", 5);
    sites.move_to_ams();
    sites.run("fws", 5);
    assert_eq!(started(&sites), [0, 0]);

    sites.lead(1, 2);
    sites.run("fws", 15);
    assert_eq!(
        (started(&sites), sites.sent("Rebuild fra from ams?")),
        ([1, 1], 1),
        "{:#?}",
        sites.messages
    );
    let of = Subject::Execution(sites.daemons[1].execution("rejoin", sites.now).unwrap().id);
    let what = OrderKind::Steer {
        of,
        verb: OrderVerb::Cancel,
        question: None,
        even_if: EvenIf::default(),
    };
    sites.daemons[1]
        .order(
            Order {
                owner: "alice".to_owned(),
                reason: "test".to_owned(),
                what,
            },
            sites.now,
        )
        .unwrap();
    sites.run("fws", 5);

    sites.lead(0, 3);
    sites.run("fws", 30);
    assert_eq!(started(&sites), [1, 1]);
    assert_eq!(
        sites.daemons[0]
            .triggers()
            .describe_triggers(sites.daemons[0].situation(), 2, sites.now.mono)
            .0,
        "ran"
    );
    assert!(
        sites
            .daemons
            .iter()
            .all(|daemon| daemon.oversight().protection()[0].protected == Some(true)),
        "lon is a standby"
    );
}

#[test]
fn a_return_starts_nothing_while_role_changes_are_disarmed() {
    let mut sites = Sites::new("returns");
    sites.run("wss", 5);
    sites.move_to_ams();
    sites.run("fws", 5);
    sites.daemons[0].begin_reading_fences(false, sites.now);
    sites.run("fws", 15);
    let (state, why) = sites.daemons[0].triggers().describe_triggers(
        sites.daemons[0].situation(),
        2,
        sites.now.mono,
    );
    assert!(
        state == "blocked" && why.contains("fencing tokens"),
        "{state}: {why}"
    );
    sites.daemons[0].fences_read(&[], sites.now);
    sites.run("fws", 2);
    assert_eq!(
        sites.daemons[0]
            .triggers()
            .describe_triggers(sites.daemons[0].situation(), 2, sites.now.mono)
            .0,
        "ran"
    );
}

/// An execution has asked and is over, and the channel has refused its last message 60 times.
fn with_refused_end() -> Sites {
    let mut sites = Sites::new("returns");
    sites.run("wss", 5);
    sites.move_to_ams();
    sites.run("fws", 20);
    assert_eq!(sites.sent("Rebuild fra from ams?"), 1);

    sites.refusal = Some(RetryAdvice::After(Duration::from_secs(1)));
    sites.messages.clear();
    let what = OrderKind::Steer {
        of: Subject::Execution(sites.daemons[0].execution("rejoin", sites.now).unwrap().id),
        verb: OrderVerb::Cancel,
        question: None,
        even_if: EvenIf::default(),
    };
    let order = Order {
        owner: "alice".to_owned(),
        reason: "test".to_owned(),
        what,
    };
    sites.daemons[0].order(order, sites.now).unwrap();
    sites.run("fws", 60);
    sites
}

#[test]
fn the_next_leader_delivers_the_last_message_that_a_channel_has_refused_for_hours() {
    let mut sites = with_refused_end();
    sites.now = sites.now.after(Duration::from_secs(23 * 3600));
    sites.lead(1, 2);
    sites.run("fws", 60);

    sites.refusal = None;
    sites.run("fws", 5);
    assert_eq!(sites.sent("cancelled"), 1, "{:#?}", sites.messages);
    assert_eq!(sites.abandoned, [""; 0]);
}

#[test]
fn the_last_message_is_given_up_a_day_after_the_execution_whichever_site_leads() {
    let mut sites = with_refused_end();
    sites.now = sites.now.after(Duration::from_secs(24 * 3600));
    sites.lead(1, 2);
    sites.run("fws", 10);

    // The site that has given up reports that, although it no longer leads.
    sites.lead(0, 3);
    sites.refusal = None;
    sites.run("fws", 5);
    let is_logged = sites.abandoned.iter().any(|it| it.contains("cancelled"));
    assert!(is_logged, "{:#?}", sites.abandoned);
    assert_eq!(
        (sites.sent("cancelled"), sites.sent("You have missed")),
        (0, 1),
        "{:#?}",
        sites.messages
    );
}
