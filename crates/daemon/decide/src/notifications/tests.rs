//! Sends announcements to a channel, on virtual time.

use std::path::PathBuf;
use std::sync::Arc;

use pointsman_base::{Now, SourceText};
use pointsman_config::{self as config, Environment};
use pointsman_routing::Setup;
use pointsman_table::Image;
use pointsman_workflow::{Call, Engine, Op, Outcome, RetryAdvice};
use serde_json::json;

use super::outcomes::WAITING_MAX;
use super::*;
use crate::events::notice::Notice;
use crate::view::CertificateReadings;
use crate::{Daemon, Restored};

const CONFIG: &str = "\
version: 1
mode: act
site: {name: fra1}
listen: {dns: [], control: c}
zones: [{name: x.test, file: x}]
channels: {pager: {webhook: 'http://127.0.0.1:1/'}}
";
const HOUR: u64 = 3600;

fn setup() -> Arc<Setup> {
    let around = Environment {
        directory: PathBuf::new(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let config = config::parse(&SourceText::new("config", CONFIG), &around);
    let (config, _) = config.unwrap_or_else(|wrong| panic!("{}", wrong.render(false)));

    let text = SourceText::new("x", "$TTL 300\n@ SOA ns h 1 2 3 4 60\n@ NS ns.elsewhere.\n");
    let apex = pointsman_wire::Name::parse("x.test").unwrap();
    let (zone, _) = pointsman_zone::parse(&text, &apex, &mut |_| Err(String::new())).unwrap();
    let (image, _) = Image::build(&[zone], &config).unwrap();

    let evaluate = pointsman_update_eval::evaluate;
    Setup::new(Arc::new(config), image, Vec::new(), Vec::new(), evaluate)
        .armed(Arc::default(), None)
}

fn start(state: BTreeMap<String, Value>) -> Daemon {
    let restored = Restored {
        epoch: 1,
        state,
        engine: Engine::new(1),
        ..Restored::nothing()
    };
    Daemon::new(setup(), restored, None, fastrand::Rng::with_seed(1))
}

fn accepted() -> Outcome {
    Outcome::Applied {
        detail: String::new(),
        outputs: BTreeMap::new(),
        owed: None,
        also_owed: Vec::new(),
    }
}

fn refused(retry: RetryAdvice) -> Outcome {
    Outcome::not_applied("it answers 503", retry)
}

fn is_down(_: &Call) -> Outcome {
    refused(RetryAdvice::Backoff)
}

fn works(_: &Call) -> Outcome {
    accepted()
}

struct Site {
    daemon: Daemon,
    now: Now,
    store: BTreeMap<String, Value>,
    attempts: Vec<Call>,
    /// The incidents whose messages the channel has accepted, and those that were given up.
    accepted: Vec<String>,
    abandoned: Vec<String>,
}

impl Site {
    fn new() -> Self {
        Self {
            daemon: start(BTreeMap::new()),
            now: Now {
                mono: Mono::default(),
                wall: Timestamp::UNIX_EPOCH,
            },
            store: BTreeMap::new(),
            attempts: Vec::new(),
            accepted: Vec::new(),
            abandoned: Vec::new(),
        }
    }

    fn restart(&mut self) {
        self.daemon = start(self.store.clone());
    }

    fn resolve(&mut self, incident: &str) {
        self.daemon
            .emit([Notice::new(incident, "resolved", "text", true)]);
    }

    fn raise(&mut self, incident: &str) {
        self.daemon.emit([Notice {
            lasts: true,
            ..Notice::new(incident, "raised", "text", false)
        }]);
    }

    /// Lets this time pass, and returns the attempts that then begin.
    fn after(&mut self, span: Duration) -> Vec<Call> {
        self.now = self.now.after(span);
        let _ = self.daemon.conclude(self.now);
        let effects = self.daemon.deferred_effects(self.now);

        if let Some(write) = effects.write {
            for (key, value) in write.state {
                match value {
                    Some(value) => self.store.insert(key, value),
                    None => self.store.remove(&key),
                };
            }
            self.daemon.stored(1, self.now);
        }
        for event in effects.events {
            if let Event::NoticeAbandoned { execution, .. } = event {
                self.abandoned.push(execution);
            }
        }
        effects.notices
    }

    /// Runs in steps of a second, or of a minute if the time is longer than an hour.
    fn run(&mut self, seconds: u64, channel: impl Fn(&Call) -> Outcome) {
        let step = if seconds > HOUR { 60 } else { 1 };
        for _ in 0..seconds / step {
            for call in self.after(Duration::from_secs(step)) {
                let outcome = channel(&call);
                if matches!(outcome, Outcome::Applied { .. }) {
                    self.accepted.push(call.execution.0.clone());
                }
                self.daemon.notice_ended(&call, &outcome, self.now);
                self.attempts.push(call);
            }
        }
    }

    /// Reports on which day each agent's certificate expires, and lets some time pass.
    fn read_certificates(&mut self, days: &[(&str, u64)], is_complete: bool) {
        let day = |number| Timestamp::UNIX_EPOCH + Duration::from_secs(number * 24 * HOUR);
        let others = days
            .iter()
            .map(|(name, number)| (format!("agent {name}"), day(*number)));
        self.daemon.note_certificates(CertificateReadings {
            own: BTreeMap::new(),
            others: others.collect(),
            is_complete,
        });
        self.run(300, works);
    }

    fn take_keys(&mut self) -> Vec<String> {
        self.attempts
            .drain(..)
            .map(|it| it.idempotency_key())
            .collect()
    }

    fn request_keys(&self) -> BTreeSet<String> {
        self.attempts.iter().map(Call::request_key).collect()
    }
}

#[test]
fn a_resolution_is_tried_for_a_day_with_one_key_also_across_a_restart() {
    let mut site = Site::new();
    site.resolve("eu");
    site.run(12 * HOUR, is_down);
    site.restart();
    site.run(11 * HOUR, is_down);
    site.run(120, works);

    assert_eq!(site.accepted, ["eu"]);
    assert_eq!(site.request_keys().len(), 1);
    assert!(site.abandoned.is_empty());
}

#[test]
fn a_message_that_is_given_up_is_reported_to_the_log_and_later_to_its_channel() {
    let mut site = Site::new();
    site.resolve("eu");
    site.raise("us");
    site.run(12 * HOUR, is_down);
    site.restart();
    site.run(13 * HOUR, is_down);
    assert_eq!(site.abandoned, ["eu"]);

    site.run(48 * HOUR, is_down);
    site.restart();
    site.run(120, works);
    assert_eq!(site.accepted, ["undelivered-pager-fra1", "us"]);
    assert_eq!(site.abandoned, ["eu"]);
    assert!(!site.store.keys().any(|key| key.contains("announcement/")));
}

#[test]
fn a_message_of_an_earlier_release_keeps_its_key_and_gets_a_day() {
    let mut site = Site::new();
    let stored = json!({"state": "resolved", "message": "text", "settled": true});
    site.store.insert("announcement/eu".to_owned(), stored);
    site.now = site.now.after(Duration::from_secs(100 * HOUR));
    site.restart();

    site.run(23 * HOUR, is_down);
    assert_eq!(Vec::from_iter(site.request_keys()), ["eu/resolved"]);
    assert!(site.abandoned.is_empty());

    site.run(2 * HOUR, is_down);
    assert_eq!(site.abandoned, ["eu"]);
}

#[test]
fn the_next_outage_has_another_request_key_and_the_same_dedup_key() {
    let mut site = Site::new();
    for _ in 0..2 {
        site.raise("eu");
        site.run(1, works);
        site.resolve("eu");
        site.run(1, works);
    }

    let dedup_keys = Vec::from_iter(site.attempts.iter().map(Call::idempotency_key));
    assert_eq!(dedup_keys, ["eu/raised", "eu/resolved"].repeat(2));
    assert_eq!(site.request_keys().len(), 4);
}

#[test]
fn the_success_of_an_attempt_does_not_count_for_a_message_that_has_replaced_it() {
    let mut site = Site::new();
    site.raise("eu");
    let first = site.after(Duration::from_secs(1)).remove(0);

    site.daemon
        .emit([Notice::new("eu", "raised", "worse", false)]);
    assert!(site.after(Duration::from_secs(1)).is_empty());
    site.daemon.notice_ended(&first, &accepted(), site.now);

    let second = site.after(Duration::from_secs(1)).remove(0);
    assert!(matches!(second.op, Op::Notify(op) if op.message == "worse"));
}

#[test]
fn messages_that_a_channel_keeps_refusing_hold_up_no_other() {
    let pause = RetryAdvice::After(Duration::from_secs(10));
    for retry in [pause, RetryAdvice::Backoff, RetryAdvice::Never] {
        let channel = |call: &Call| {
            if call.execution.0.starts_with("bad") {
                refused(retry)
            } else {
                accepted()
            }
        };

        let mut site = Site::new();
        (0..100).for_each(|number| site.raise(&format!("bad-{number}")));
        site.run(1200, channel);

        // The resolution is less urgent than the refused messages.
        site.raise("page");
        site.resolve("resolution");
        site.run(45, channel);
        site.accepted.sort();
        assert_eq!(site.accepted, ["page", "resolution"], "{retry:?}");
    }
}

#[test]
fn a_full_queue_gives_up_its_oldest_message_but_no_open_incident() {
    let mut site = Site::new();
    site.raise("open");
    site.resolve("oldest");
    site.run(1, is_down);

    (0..WAITING_MAX).for_each(|number| site.resolve(&format!("new-{number}")));
    site.run(3, is_down);
    assert_eq!(site.abandoned, ["oldest"]);
}

#[test]
fn expiring_certificates_are_one_incident_that_is_repeated_until_the_renewal() {
    let mut site = Site::new();
    let mut days = Vec::new();
    for day in 0..80 {
        site.restart();
        site.read_certificates(&[("a", 70), ("b", 70), ("c", 75)], true);
        days.extend(
            site.take_keys()
                .into_iter()
                .map(|key| format!("{day} {key}")),
        );
        site.now = site.now.after(Duration::from_secs(24 * HOUR - 300));
    }

    let reminders = [60, 30, 14, 7, 3, 2, 1];
    let reminders = reminders.map(|it| format!("{} certificates/expires-within-{it}d", 70 - it));
    assert_eq!(days[..7], reminders);
    assert_eq!(days[7..], ["70 certificates/expired"]);

    site.read_certificates(&[("a", 900), ("b", 900), ("c", 900)], true);
    assert_eq!(site.take_keys(), ["certificates/resolved"]);
}

#[test]
fn a_host_that_does_not_answer_has_not_renewed_its_certificate() {
    let mut site = Site::new();
    site.read_certificates(&[("a", 5), ("b", 50)], true);
    assert_eq!(site.take_keys(), ["certificates/expires-within-7d"]);

    site.restart();
    site.run(300, works);
    site.read_certificates(&[("b", 50)], false);
    site.read_certificates(&[("b", 900)], false);
    assert_eq!(site.take_keys(), [""; 0]);

    // The host was removed from the configuration.
    site.read_certificates(&[("b", 900)], true);
    assert_eq!(site.take_keys(), ["certificates/resolved"]);
}

#[test]
fn a_late_resolution_of_one_site_does_not_close_an_incident_that_the_leader_has_open() {
    let mut site = Site::new();
    site.read_certificates(&[("a", 5)], true);
    assert_eq!(site.take_keys(), ["certificates/expires-within-7d"]);

    site.resolve("certificates");
    site.resolve("eu");
    site.run(5, works);
    assert_eq!(site.take_keys(), ["eu/resolved"]);
}
