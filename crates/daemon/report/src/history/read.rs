//! Turns the journal's records, and the executions of a shared store, into entries of the history.

use std::collections::{BTreeSet, HashMap};

use pointsman_base::{Now, Timestamp};
use pointsman_decide::anycast::describe_order;
use pointsman_decide::{Daemon, Remark};
use pointsman_workflow::{
    Cause, ExecutionId, ExecutionOrder, ExecutionView, Moved, Op, OrderVerb, Record, Started,
    Subject,
};

use super::entry::{EVENT_KINDS, Entry, Topic};

/// The most ended executions that are taken from the control loop: as many as a shared store keeps.
const SHARED_ENDED_MAX: usize = 1000;
const WORKFLOW_KINDS: [&str; 3] = ["workflow.started", "workflow.order", "workflow.settled"];

/// What is known of an execution.
#[derive(Debug)]
struct Execution {
    regions: Vec<String>,
    services: Vec<String>,
    has_ended: bool,
}

/// Reads records in the order of the journal. An execution's start and end are each listed once,
/// whether they come from the journal, from the shared store or from both.
#[derive(Debug, Default)]
pub struct Entries {
    executions: HashMap<ExecutionId, Execution>,
    /// The orders to executions so far. A site that has stopped sharing a store has some of them
    /// twice.
    orders: BTreeSet<(i64, Subject, OrderVerb)>,
    ready: Vec<Entry>,
    /// How many records could not be read.
    pub unreadable: usize,
}

impl Entries {
    /// Begins to read the history, with the executions that are in the shared store and not in this
    /// site's journal.
    pub fn of(daemon: &Daemon, now: Now) -> Self {
        let mut entries = Self::default();
        if daemon.setup().config.store.etcd.is_some() {
            daemon
                .engine()
                .settled()
                .rev()
                .take(SHARED_ENDED_MAX)
                .for_each(|view| entries.add_view(view));
            daemon
                .engine()
                .executions(now)
                .for_each(|view| entries.add_view(&view));
        }

        entries
    }

    /// Whether records of this kind can become entries.
    pub fn wants(kind: &str) -> bool {
        EVENT_KINDS.contains(&kind)
            || WORKFLOW_KINDS.contains(&kind)
            || [
                Remark::RELOAD_REFUSED,
                Remark::RELOAD_CONFIRMED,
                Remark::STEERED,
                Remark::SITE_DRAIN,
                Remark::WAIVER,
                Remark::EVACUATION,
                Remark::ACCESS,
            ]
            .contains(&kind)
    }

    /// Reads one record of a wanted kind.
    pub fn read(&mut self, index: u64, at: Timestamp, kind: &str, body: &str) {
        let read = match Record::read(kind, body) {
            Some(record) => record.ok().map(|record| self.add_record(index, at, record)),
            None if EVENT_KINDS.contains(&kind) => serde_json::from_str(body)
                .ok()
                .map(|event| self.ready.extend(Entry::of_event(at, event))),
            None => serde_json::from_str(body)
                .ok()
                .map(|remark| self.add_remark(at, remark)),
        };
        self.unreadable += usize::from(read.is_none());
    }

    /// Takes the entries that were read since the last call.
    pub fn take(&mut self) -> impl Iterator<Item = Entry> {
        self.ready.drain(..)
    }

    fn add_remark(&mut self, at: Timestamp, remark: Remark) {
        match remark {
            Remark::Steered { order } => self.add_order(at, order),
            Remark::SiteDrain {
                site,
                expires,
                owner,
                reason,
            } => {
                let topic = if expires.is_some() {
                    Topic::SiteDrain
                } else {
                    Topic::SiteRelease
                };
                self.ready
                    .push(Entry::new(at, topic, describe_order(&site, expires)).by(owner, reason));
            }
            Remark::Access { record } => {
                let topic = if record.revokes() {
                    Topic::Revocation
                } else {
                    Topic::Reinstatement
                };
                self.ready.push(
                    Entry::new(record.at, topic, record.to_string())
                        .by(Some(record.owner), record.reason),
                );
            }
            Remark::Evacuation {
                what,
                owner,
                reason,
            } => {
                self.ready
                    .push(Entry::new(at, Topic::Evacuation, what).by(Some(owner), reason));
            }
            Remark::Waiver {
                what,
                owner,
                reason,
            } => {
                self.ready
                    .push(Entry::new(at, Topic::Waiver, what).by(Some(owner), reason));
            }
            Remark::ReloadConfirmed { owner, reason } => {
                self.ready.push(
                    Entry::new(at, Topic::ReloadConfirmed, "confirmed".to_owned())
                        .by(owner, reason),
                );
            }
            Remark::ReloadRefused {
                zone,
                why,
                owner,
                reason,
            } => {
                let what = format!(
                    "refused{}: {why}",
                    zone.map(|it| format!(" for {it}")).unwrap_or_default()
                );
                self.ready
                    .push(Entry::new(at, Topic::ReloadRefused, what).by(owner, reason));
            }
        }
    }

    fn add_record(&mut self, index: u64, at: Timestamp, record: Record) {
        match record {
            Record::Started(started) => {
                let Started {
                    cause, plan, tag, ..
                } = *started;
                let dials = plan
                    .all_stages()
                    .filter_map(|stage| match stage.op.inner() {
                        Op::Dial(dial) => Some(dial),
                        _ => None,
                    });
                let services = dials
                    .flat_map(|dial| dial.services())
                    .map(str::to_owned)
                    .collect();
                let id = ExecutionId::new(&plan.workflow, index, &tag);
                self.add_start(
                    at,
                    &id,
                    &cause,
                    [&plan.deactivate, &plan.activate],
                    services,
                );
            }
            // Release 0.1 stores the time of the end only as that of the record.
            Record::Settled(view) => {
                self.add_view(&ExecutionView {
                    ended: view.ended.or(Some(at)),
                    ..*view
                });
            }
            Record::Order(order) => self.add_order(at, order),
            _ => {}
        }
    }

    fn add_view(&mut self, view: &ExecutionView) {
        let services = view.moves.iter().filter_map(|moved| match &moved.what {
            Moved::Service(service) => Some(service.clone()),
            Moved::Database(_) => None,
        });
        let regions = [&view.deactivate, &view.activate];
        self.add_start(
            view.started,
            &view.id,
            &view.cause,
            regions,
            services.collect(),
        );
        if let Some((ended, execution)) = view.ended.zip(self.executions.get_mut(&view.id))
            && !std::mem::replace(&mut execution.has_ended, true)
        {
            let entry = Entry::new(
                ended,
                Topic::ExecutionEnd,
                format!("{} {}", view.id, view.state.describe()),
            );
            self.add(&view.id, entry.by(None, view.why.clone()));
        }
    }

    fn add_start(
        &mut self,
        at: Timestamp,
        id: &ExecutionId,
        cause: &Cause,
        [from, to]: [&String; 2],
        services: BTreeSet<String>,
    ) {
        if self.executions.contains_key(id) {
            return;
        }

        let regions = vec![from.clone(), to.clone()];
        let services = services.into_iter().collect();
        self.executions.insert(
            id.clone(),
            Execution {
                regions,
                services,
                has_ended: false,
            },
        );
        let entry = Entry::new(
            at,
            Topic::ExecutionStart,
            format!("{id} starts, from {from} to {to}"),
        );
        let entry = match cause {
            Cause::Person(by) => entry.by(Some(by.who.clone()), by.why.clone()),
            Cause::Flip { .. } => entry.by(None, cause.to_string()),
        };
        self.add(id, entry);
    }

    fn add_order(&mut self, at: Timestamp, ExecutionOrder { of, what, by }: ExecutionOrder) {
        if !self.orders.insert((at.as_microsecond(), of.clone(), what)) {
            return;
        }

        let entry = Entry::new(at, Topic::Steer, format!("{what} {of}")).by(Some(by.who), by.why);
        match &of {
            Subject::Execution(execution) | Subject::Stage { execution, .. } => {
                self.add(execution, entry);
            }
            Subject::Obligation(_) => self.ready.push(entry),
        }
    }

    fn add(&mut self, id: &ExecutionId, mut entry: Entry) {
        if let Some(Execution {
            regions, services, ..
        }) = self.executions.get(id)
        {
            entry.regions = regions.clone();
            entry.services = services.clone();
        }
        self.ready.push(Entry {
            execution: Some(id.0.clone()),
            ..entry
        });
    }
}
