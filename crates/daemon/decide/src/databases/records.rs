//! Keeps the record of each writer true between moves.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_config::Mode;
use pointsman_database::{Databases, RecordVerdict};
use pointsman_sites::Sites;
use pointsman_store_protocol::guards::{RecordChange, WriterRecord};
use pointsman_workflow::{DatabaseOp, DatabaseRole, Engine, Owed, OwedFence};

use super::database::Database;
use super::{Oversight, Problem};
use crate::Event;
use crate::events::database::DatabaseEvent;
use crate::events::notice::{Notice, Output};
use crate::situation::Situation;
use crate::storage::Storage;

/// The time in which a change either shows in this site's copy, or has failed.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The changes of records that this site has decided on.
#[derive(Debug, Default)]
pub(super) struct RecordChanges {
    due: Vec<RecordChange>,
    /// When each database's last change was decided.
    decided_at: BTreeMap<String, Mono>,
}

impl RecordChanges {
    fn add(&mut self, change: RecordChange, now: Mono) {
        self.decided_at.retain(|_, at| now.since(*at) < RETRY_AFTER);
        if !self.decided_at.contains_key(&change.cluster) {
            self.decided_at.insert(change.cluster.clone(), now);
            self.due.push(change);
        }
    }
}

/// Tells an attempt in which series it must record its promotion, and whom the record names.
pub(crate) fn add_record(storage: &Storage, op: &mut DatabaseOp) {
    if let Some(sites) = storage.sites()
        && op.has_writer_record()
    {
        op.context.record_series = sites.record_series();
        op.context.recorded_region = sites.writer_record(&op.cluster).map(|it| it.region);

        // Only a change of the record ends such an order.
        if op.context.recorded_region.is_some() {
            for node in &op.nodes {
                let roster = sites.guard_roster(&op.cluster, &node.region);
                if roster.is_some_and(|it| it.is_forgotten) {
                    op.context.forgotten_regions.insert(node.region.clone());
                }
            }
        }
    }
}

impl Oversight {
    /// What the newest round of a database means for its record.
    fn judge_record(
        &self,
        situation: Situation<'_>,
        database: &Database,
        now: Now,
    ) -> Option<RecordVerdict> {
        let op = &database.scope.op;
        let sites = situation
            .sites
            .filter(|sites| sites.record_series().is_some())?;
        let record = sites.writer_record(&op.cluster);

        // An open execution may have requested a promotion under a leader that kept no record. A
        // first record would then wrongly prove that it has not.
        let is_changing = situation.engine.holder(&op.cluster).is_some_and(|holder| {
            holder.changes_roles || (record.is_none() && !holder.is_for_return)
        });
        if !op.has_writer_record() || is_changing || situation.is_reopening(&op.cluster) {
            return None;
        }

        let hearsay = self.hearsay(situation, &op.cluster, now)?;
        let model = situation.databases.get(&op.cluster)?;
        Some(model.judge_record(record.as_ref(), &hearsay))
    }

    /// The problem if a server accepts writes that the record cannot follow.
    pub(super) fn unrecorded_writer(
        &self,
        situation: Situation<'_>,
        database: &Database,
        now: Now,
    ) -> Option<Problem> {
        let RecordVerdict::Disputed(server) = self.judge_record(situation, database, now)? else {
            return None;
        };
        let record = situation.sites?.writer_record(&database.scope.op.cluster)?;
        Some(Problem::UnrecordedWriter(server, record.name()))
    }

    /// Decides how the record must change after the newest round of a database. Only the leader
    /// site calls this.
    pub(crate) fn review_record(&mut self, situation: Situation<'_>, cluster: &str, now: Now) {
        if let Some(change) = self.needed_change(situation, cluster, now) {
            self.record_changes.add(change, now.mono);
        }
    }

    fn needed_change(
        &self,
        situation: Situation<'_>,
        cluster: &str,
        now: Now,
    ) -> Option<RecordChange> {
        let database = self.databases.get(cluster)?;
        let op = &database.scope.op;
        let sites = situation.sites?;
        let series = sites.record_series()?;
        let from = sites.writer_record(cluster);

        let naming = |server: usize| WriterRecord {
            series,
            region: database.region_of(server).to_owned(),
            server: op.recorded_address(&op.nodes[server]),
            token: from.as_ref().map(|it| it.token).unwrap_or_default(),
            unfenced: None,
        };
        let may_act = situation.setup.config.mode == Mode::Act;

        let mut barred = None;
        let verdict = self.judge_record(situation, database, now)?;
        let to = match verdict {
            RecordVerdict::Replaces { new, old }
            | RecordVerdict::Forced {
                new,
                old: Some(old),
            } if may_act => {
                barred = Some(database.region_of(old).to_owned());
                WriterRecord {
                    unfenced: Some(op.nodes[old].target.address.to_string()),
                    ..naming(new)
                }
            }
            RecordVerdict::Replaces { new, .. } | RecordVerdict::Forced { new, .. } => naming(new),
            RecordVerdict::Follows(writer) => {
                // An old primary that writes while its successor is absent is never the first
                // recorded writer.
                let promotion = situation.last_promotion(cluster);
                let is_replaced =
                    promotion.is_some_and(|it| !database.successor(it).servers.contains(&writer));
                if from.is_none() && is_replaced {
                    return None;
                }
                naming(writer)
            }
            RecordVerdict::Stays | RecordVerdict::Disputed(_) => {
                let record = from.as_ref().filter(|it| it.unfenced.is_some())?;
                let old = unfenced_server(database, record);
                if old.is_some_and(|old| {
                    situation
                        .engine
                        .fence_owed(cluster, &op.nodes[old])
                        .is_none()
                }) {
                    return None;
                }
                WriterRecord {
                    unfenced: None,
                    ..record.clone()
                }
            }
        };

        let forced = match verdict {
            RecordVerdict::Forced { .. } => sites.guard_roster(cluster, &to.region)?.forced,
            _ => None,
        };
        Some(RecordChange {
            cluster: cluster.to_owned(),
            series,
            from,
            to: Some(to),
            barred,
            forced,
        })
    }

    /// Opens the obligation that a recorded promotion by hand has left, and reports that promotion.
    /// The record keeps its note until the obligation is stored, so a new leader repeats this.
    #[must_use]
    pub(crate) fn owe_fence_of_replaced_writer(
        &self,
        model: &mut Databases,
        engine: &mut Engine,
        sites: &Sites,
        cluster: &str,
        now: Now,
    ) -> Vec<Output> {
        let Some((database, record)) = self
            .databases
            .get(cluster)
            .zip(sites.writer_record(cluster))
        else {
            return Vec::new();
        };
        let Some(old) = unfenced_server(database, &record) else {
            return Vec::new();
        };
        let old = &database.scope.op.nodes[old];
        if engine.owes_fence(cluster, old) {
            return Vec::new();
        }

        if model
            .last_promotion(engine, cluster)
            .is_some_and(|it| it.region != record.region)
        {
            model.supersede_promotion(engine, cluster);
        }
        let promotion = DatabaseOp {
            role: DatabaseRole::Writer,
            region: record.region.clone(),
            ..database.scope.op.clone()
        };
        engine.fence_after_promotion_by_hand(Owed::fence_of(&promotion, old, OwedFence::default()));

        let description = format!(
            "{} was promoted by hand, and is the primary of `{cluster}` now. The old primary in {} \
             stays down, and may have commits that exist nowhere else",
            record.name(),
            old.region
        );
        let incident = format!("{cluster}-by_hand-{}", now.wall.strftime("%Y%m%dT%H%M%SZ"));
        let notice = Notice::new(&incident, "promoted", &format!("{description}."), true);
        let event = Event::Database {
            cluster: cluster.to_owned(),
            what: DatabaseEvent::PromotedByHand,
            description,
        };
        vec![event.into(), notice.for_database(cluster).stored().into()]
    }

    /// The changes that the caller must make now, including the removal of the records that nothing
    /// keeps true any more.
    pub(crate) fn take_record_changes(
        &mut self,
        storage: &Storage,
        now: Mono,
    ) -> Vec<RecordChange> {
        if let Some(sites) = storage.sites()
            && let Some(series) = sites.record_series()
            && storage.decides()
        {
            for cluster in sites.recorded_databases() {
                let database = self.databases.get(cluster);
                if database.is_none_or(|it| !it.scope.op.has_writer_record()) {
                    let removal = RecordChange {
                        cluster: cluster.to_owned(),
                        series,
                        from: sites.writer_record(cluster),
                        to: None,
                        barred: None,
                        forced: None,
                    };
                    self.record_changes.add(removal, now);
                }
            }
        }
        std::mem::take(&mut self.record_changes.due)
    }
}

/// The writer that a promotion by hand has replaced, unless it is known to accept no writes.
fn unfenced_server(database: &Database, record: &WriterRecord) -> Option<usize> {
    let server = database.topology().position(record.unfenced.as_ref()?)?;
    (!database.is_fenced_or_standby(server)).then_some(server)
}
