//! Updates, edits of the file, changes of the configuration, crashes and upgrades in any order.
//! After each step the served zone and its serial are compared with a model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp, base64};
use pointsman_decide::{Daemon, Order, OrderKind, Reply, Restored, Setup, zone_text};
use pointsman_table::{Image, Table, lines};
use pointsman_transfer::{Serial, TransferRecords};
use pointsman_workflow::Engine;
use serde_json::{Value, json};

use super::config;
use super::message::Update;
use crate::zoo;
use pointsman_test_support::seeds;

const NAMES: [&str; 4] = ["a", "b", "a.b", "svc"];
const TYPES: [&str; 3] = ["A", "TXT", "CNAME"];

/// The data of the one record in each set, by name and type; `None` for a deleted set.
type Sets = BTreeMap<(&'static str, &'static str), Option<String>>;

#[derive(Clone, Debug, Default)]
struct Model {
    file: Sets,
    file_serial: u32,
    updated: Sets,
    /// Whether a service has the name `svc`.
    has_service: bool,
    counts: bool,
    has_accepted: bool,
}

impl Model {
    /// Whether these sets may coexist at a name.
    fn allows(&self, name: &str, types: &[&str]) -> bool {
        let is_service = self.has_service && name == "svc";
        let is_beside_cname = types.contains(&"CNAME") && types.len() > 1;
        let is_beside_service = is_service && types.iter().any(|rtype| *rtype != "TXT");
        !is_beside_cname && !is_beside_service
    }

    /// The updated sets that are served: all but as few as possible.
    fn served(&self, name: &'static str) -> Vec<BTreeSet<String>> {
        let updated: Vec<_> = self
            .updated
            .iter()
            .filter(|((owner, _), _)| *owner == name)
            .collect();
        let choices = (0..1u32 << updated.len()).filter_map(|dropped| {
            let mut sets = self.file.clone();
            let applied = updated
                .iter()
                .enumerate()
                .filter(|(nth, _)| dropped >> nth & 1 == 0);
            sets.extend(applied.map(|(_, (key, data))| (**key, (*data).clone())));
            let sets = sets.iter().filter_map(|((owner, rtype), data)| {
                if *owner != name {
                    return None;
                }
                Some((*rtype, data.as_ref()?))
            });
            let sets: Vec<_> = sets.collect();
            let lines = sets
                .iter()
                .map(|(rtype, data)| format!("{name}.x.test. 60 {rtype} {data}"))
                .collect();
            self.allows(name, &Vec::from_iter(sets.iter().map(|(rtype, _)| *rtype)))
                .then_some((dropped, lines))
        });
        let choices: Vec<(u32, BTreeSet<String>)> = choices.collect();

        // Which of two conflicting updated sets is dropped is unspecified.
        let is_minimal = |dropped: u32| {
            choices
                .iter()
                .all(|(other, _)| *other == dropped || other & dropped != *other)
        };
        choices
            .iter()
            .filter(|(dropped, _)| is_minimal(*dropped))
            .map(|(_, lines)| lines.clone())
            .collect()
    }

    fn is_valid_file(&self) -> bool {
        let types = |name| {
            Vec::from_iter(
                self.file
                    .keys()
                    .filter(|(owner, _)| *owner == name)
                    .map(|(_, rtype)| *rtype),
            )
        };
        NAMES.iter().all(|name| self.allows(name, &types(*name)))
    }

    fn setup(&self, before: Option<&Setup>) -> Arc<Setup> {
        let service =
            "services: {s: {names: [svc.x.test], policy: eu, answers: {eu: {a: [192.0.2.200]}}}}";
        let config = config(&format!(
            "keys: {{k: {{algorithm: hmac-sha256, secret: {{file: k}}}}}}\nregions: {{eu: {{}}}}\n\
             {}\n\
             zones: [{{name: x.test, file: x, serial: {}, transfer: {{allow: [{{key: k}}], \
             dynamic_names: leave_out}}, updates: {{allow: [{{key: k}}]}}}}]",
            if self.has_service { service } else { "" },
            if self.counts { "increment" } else { "keep" },
        ));
        let sets = self.file.iter().filter_map(|((name, rtype), data)| {
            Some(format!("{name} {rtype} {}\n", data.as_ref()?))
        });
        let text = format!(
            "$TTL 60\n@ SOA ns h {} 2 3 4 60\n@ NS ns.other.\n{}",
            self.file_serial,
            String::from_iter(sets)
        );
        let (image, _) = Image::build(&[zoo::zone("x.test", &text)], &config).unwrap();
        Setup::new(
            Arc::new(config),
            image,
            Vec::new(),
            Vec::new(),
            pointsman_update_eval::evaluate,
        )
        .armed(Arc::default(), before)
    }
}

struct Site {
    daemon: Daemon,
    table: Option<Arc<Table>>,
    store: BTreeMap<String, Value>,
    epoch: u64,
    now: Now,
}

impl Site {
    fn start(model: &Model, store: BTreeMap<String, Value>, epoch: u64, now: Now) -> Self {
        let restored = Restored {
            epoch,
            state: store.clone(),
            engine: Engine::new(epoch),
            ..Restored::nothing()
        };
        let daemon = Daemon::new(
            model.setup(None),
            restored,
            None,
            fastrand::Rng::with_seed(1),
        );
        let mut site = Self {
            daemon,
            table: None,
            store,
            epoch,
            now,
        };
        site.settle(true);
        site
    }

    /// Runs the daemon until nothing is left to write. `stores`: whether writes reach the disk.
    /// Returns the reply to an order.
    fn settle(&mut self, stores: bool) -> Option<Reply> {
        let mut replied = None;
        loop {
            self.now = self.now.after(Duration::from_secs(1));
            self.table = self.daemon.conclude(self.now).publish.or(self.table.take());
            let mut deferred_effects = self.daemon.deferred_effects(self.now);
            replied = deferred_effects
                .replies
                .pop()
                .map(|(_, reply)| reply)
                .or(replied);
            let Some(write) = deferred_effects.write else {
                return replied;
            };
            if !stores {
                return replied;
            }

            for (key, value) in write.state {
                self.store.remove(&key);
                self.store.extend(value.map(|value| (key, value)));
            }

            self.daemon.stored(1, self.now);
        }
    }

    /// Gives an order. Returns its answer; `None` if there is none yet.
    fn order(&mut self, what: OrderKind, stores: bool) -> Option<Result<String, String>> {
        let order = Order {
            owner: "k.".to_owned(),
            reason: "a test".to_owned(),
            what,
        };
        let reply = match self.daemon.order(order, self.now) {
            Ok(_) => self.settle(stores)?,
            Err(refused) => Err(refused),
        };
        Some(reply.map(|accepted| accepted.message).map_err(String::from))
    }

    /// The serial and the records, after checking that answers, transfers and exports agree on the
    /// serial.
    fn version(&self) -> (Serial, BTreeSet<String>) {
        let table = self.table.as_ref().unwrap();
        let state = table.zones().get(0).unwrap();
        let text = zone_text(table, "x.test").unwrap();
        let mut lines = text.lines().filter(|line| !line.starts_with(';'));
        let exported = Serial(
            lines
                .next()
                .unwrap()
                .split(' ')
                .nth(5)
                .unwrap()
                .parse()
                .unwrap(),
        );
        let answered = table
            .zones()
            .moved_serial(0)
            .or(TransferRecords(&table.image().soa(0))
                .next()
                .unwrap()
                .serial());
        assert_eq!(
            [
                answered,
                TransferRecords(&state.soa).next().unwrap().serial()
            ],
            [Some(exported); 2]
        );
        (
            exported,
            lines
                .filter(|line| !line.contains(" NS "))
                .map(str::to_owned)
                .collect(),
        )
    }
}

fn data(rng: &mut fastrand::Rng, rtype: &str) -> Option<String> {
    let nth = rng.u8(..3);
    (nth > 0).then(|| match rtype {
        "A" => format!("192.0.2.{nth}"),
        "TXT" => format!("\"{nth}\""),
        _ => format!("t{nth}.other."),
    })
}

/// Replaces all sets of a name by one or none.
fn update(site: &mut Site, model: &mut Model, rng: &mut fastrand::Rng, stores: bool) {
    let name = NAMES[rng.usize(..4)];
    let rtype = TYPES[rng.usize(..3)];
    let data = data(rng, rtype);
    let mut update = Update::of("x.test").without(name, "ANY");
    let served = site.version().1;
    let before = model.updated.clone();
    let mut next = model.clone();
    for other in TYPES {
        let key = (name, other);
        let prefix = format!("{name}.x.test. 60 {other} ");
        let now = served.iter().find_map(|line| line.strip_prefix(&prefix));
        let wanted = if other == rtype { data.clone() } else { None };
        let is_withheld = model
            .updated
            .get(&key)
            .is_some_and(|stored| stored.is_some() && stored.as_deref() != now);
        if wanted.as_deref() != now || is_withheld {
            next.updated.remove(&key);
            next.updated.extend(
                (wanted != model.file.get(&key).cloned().flatten()).then_some((key, wanted)),
            );
        }
    }

    if let Some(data) = &data {
        update = update.with(&format!("{name} 60 {rtype} {data}"));
    }

    let message = base64(update.octets());
    let answer = site.order(
        OrderKind::Update {
            zone: "x.test".to_owned(),
            message,
            client: None,
            unsigned: false,
        },
        stores,
    );
    if data.is_some() && !model.allows(name, &[rtype]) {
        assert!(
            answer.is_none_or(|answer| answer.unwrap().starts_with("REFUSED")),
            "{name} {rtype}"
        );
    } else if stores {
        assert_eq!(
            answer,
            Some(Ok("NOERROR".to_owned())),
            "{name} {rtype} {model:?}"
        );
        *model = Model {
            has_accepted: model.has_accepted || next.updated != before,
            ..next
        };
    } else {
        assert!(
            answer.is_none() || next.updated == before,
            "acknowledged before it was stored"
        );
    }
}

/// The store as fe94a44 would have left it.
fn downgrade(store: &mut BTreeMap<String, Value>, model: &Model) {
    let Some(serial) = store
        .get("update/x.test.")
        .map(|head| head["serial"].clone())
    else {
        return;
    };

    store.retain(|key, _| !key.starts_with("records/"));
    let sets = model.updated.iter().map(|((name, rtype), data)| {
        let name = format!("{name}.x.test.");
        let records = Vec::from_iter(data);
        json!({"name": name, "type": rtype, "ttl": 60, "records": records, "by": "k.", "at": "1970-01-01T00:00:00Z"})
    });
    store.insert(
        "update/x.test.".to_owned(),
        json!({"serial": serial, "sets": Vec::from_iter(sets)}),
    );
}

#[test]
fn the_served_zone_and_its_serial_follow_the_model() {
    for seed in seeds(40) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut model = Model {
            file_serial: 10,
            counts: seed % 3 == 0,
            ..Model::default()
        };
        let now = Now {
            mono: Mono(Duration::from_secs(100)),
            wall: Timestamp::UNIX_EPOCH,
        };
        let mut site = Site::start(&model, BTreeMap::new(), 1, now);
        for step in 0..60 {
            let (old_serial, old_records) = site.version();
            let was_counted = model.counts || model.has_accepted;
            let kind = rng.u8(..12);
            let mut edited = model.clone();
            let name = NAMES[rng.usize(..4)];
            let rtype = TYPES[rng.usize(..3)];
            edited.file.remove(&(name, rtype));
            edited
                .file
                .extend(data(&mut rng, rtype).map(|data| ((name, rtype), Some(data))));
            edited.file_serial =
                [model.file_serial, model.file_serial + 1, rng.u32(..300)][rng.usize(..3)];
            edited.has_service ^= rng.u8(..3) == 0;
            let edited = Some(edited).filter(Model::is_valid_file);
            match kind {
                0..=5 => update(&mut site, &mut model, &mut rng, true),
                6 | 7 => {
                    model = edited.unwrap_or(model);
                    site.daemon
                        .reconfigure(model.setup(Some(site.daemon.setup())), String::new());
                    site.settle(true);
                }
                8 => {
                    let what = OrderKind::ResetUpdates {
                        zone: "x.test".into(),
                        name: Some(format!("{name}.x.test")),
                        rtype: None,
                    };
                    site.order(what, true).unwrap().ok();
                    model.updated.retain(|(owner, _), _| *owner != name);
                }
                _ => {
                    if kind == 9 {
                        update(&mut site, &mut model, &mut rng, false);
                        assert_eq!(
                            site.version(),
                            (old_serial, old_records.clone()),
                            "served before it was stored"
                        );
                    } else {
                        site.daemon.stop();
                        site.settle(true);
                    }

                    if kind == 11 {
                        downgrade(&mut site.store, &model);
                    }

                    if let Some(edited) = edited
                        && rng.bool()
                    {
                        model = Model {
                            updated: model.updated,
                            ..edited
                        };
                    }

                    site = Site::start(&model, site.store, site.epoch + 1, site.now);
                }
            }

            let (serial, records) = site.version();
            let at = format!("seed {seed}, step {step} ({kind})");
            for name in NAMES {
                let here = records
                    .iter()
                    .filter(|line| line.starts_with(&format!("{name}.x.test. ")))
                    .cloned()
                    .collect();
                assert!(
                    model.served(name).contains(&here),
                    "{at}: {name} has {here:?}\n{model:#?}"
                );
            }

            let stored = site
                .daemon
                .stored_updates()
                .get(b"\x01x\x04test\0")
                .map_or(0, |zone| zone.size().sets);

            // The first update after an upgrade also drops deletions that have become needless.
            let needless =
                |(key, data): (_, &Option<String>)| data.is_none() && !model.file.contains_key(key);
            let needless: Vec<_> = model
                .updated
                .iter()
                .filter(|it| needless(*it))
                .map(|(key, _)| *key)
                .collect();
            if stored != model.updated.len() {
                model.updated.retain(|key, _| !needless.contains(key));
            }

            assert_eq!(stored, model.updated.len(), "{at}: {model:#?}");
            if was_counted || model.has_accepted {
                if records == old_records {
                    assert!(
                        !old_serial.is_newer_than(serial),
                        "{at}: {serial} after {old_serial}"
                    );
                } else {
                    assert!(serial.is_newer_than(old_serial), "{at}: {serial}");
                }
            } else {
                assert_eq!(serial.0, model.file_serial, "{at}");
            }

            let history = &site.table.as_ref().unwrap().zones().get(0).unwrap().history;
            if let Some(difference) = history.since(old_serial)
                && serial != old_serial
            {
                let [deleted, added] = [difference.deleted, difference.added]
                    .map(|it| BTreeSet::from_iter(lines(&it)));
                assert_eq!(
                    &(&old_records - &deleted) | &added,
                    records,
                    "{at}: the incremental transfer is wrong"
                );
            }
        }
    }
}
