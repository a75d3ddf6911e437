//! Compares the fencing tokens of the databases with the state, and arms or disarms role changes.

use std::cmp::Ordering;

use pointsman_base::{Now, RegionId, Timestamp, Token};
use pointsman_health_tracker::HealthTracker;
use pointsman_order::{Order, Refused, RefusedKind};
use pointsman_store_protocol::StateKey;
use pointsman_workflow::{By, Engine, Fence, NodeMemory, OrderVerb, Subject};

use super::{Ahead, Arming, Disarmed, Unverified};
use crate::storage::Storage;

/// The command that arms role changes again, by adopting the fencing tokens of the databases.
const ADOPT: &str = "pointsman store adopt --reason \"…\"";

impl Arming {
    pub(crate) fn has_seen_serving(&self, region: RegionId) -> bool {
        self.served.contains(&region)
    }

    pub(crate) fn begin_reading_fences(
        &mut self,
        engine: &mut Engine,
        storage: &mut Storage,
        new: bool,
        now: Now,
    ) {
        // Only the leader site changes roles, and it knows what earlier leaders have done.
        if !storage.decides() || (storage.storeless().is_some() && !storage.is_shared()) {
            return;
        }

        self.reading = true;
        if new {
            self.new_since = Some(now.wall);
            self.forgot_dials = true;
            let why =
                "the state directory is new, and the databases have not been asked yet".to_owned();
            self.disarm(
                storage,
                Disarmed {
                    since: now.wall,
                    behind: false,
                    why,
                    began_empty: false,
                },
            );
        }

        self.sync_engine_arming(engine);
    }

    pub(crate) fn wants_fences(&self, storage: &Storage) -> bool {
        if !storage.decides() {
            return false;
        }
        self.reading
            || self
                .disarmed
                .as_ref()
                .is_some_and(|disarmed| !disarmed.behind)
    }

    pub(crate) fn fences_read(
        &mut self,
        engine: &mut Engine,
        storage: &mut Storage,
        found: &[NodeMemory],
        now: Now,
    ) {
        if !storage.decides() {
            return;
        }

        self.reading = false;
        let began_empty = self.unverified == Some(Unverified::Empty)
            || self.disarmed.as_ref().is_some_and(|it| it.began_empty);
        self.mark_verified(storage);
        let is_new = self
            .disarmed
            .as_ref()
            .is_some_and(|disarmed| !disarmed.behind);
        let ahead = found.iter().filter(|memory| match &memory.says {
            Ok(Some(fence)) => is_new || began_empty || self.is_ahead(storage, fence),
            _ => false,
        });
        let ahead: Vec<String> = ahead.map(describe_memory).collect();
        let silent: Vec<String> = found
            .iter()
            .filter(|memory| memory.says.is_err())
            .map(describe_memory)
            .collect();
        let since = now.wall;
        if !ahead.is_empty() {
            let why = format!(
                "the databases remember more than the state directory: {}",
                ahead.join("; ")
            );
            self.disarm(
                storage,
                Disarmed {
                    since,
                    behind: true,
                    why,
                    began_empty,
                },
            );
        } else if is_new && !silent.is_empty() {
            let why = format!("the state directory is new, and {}", silent.join("; "));
            self.disarm(
                storage,
                Disarmed {
                    since,
                    behind: false,
                    why,
                    began_empty: false,
                },
            );
        } else if is_new {
            self.disarmed = None;
            storage.remember(StateKey::Disarmed, None::<&()>);
        }

        self.sync_engine_arming(engine);
    }

    fn mark_verified(&mut self, storage: &mut Storage) {
        if self.unverified.take().is_some() {
            storage.remember(StateKey::Unverified, None::<&()>);
        }
    }

    /// Whether a database has a token that this state does not know, so that its role was changed
    /// by a process whose records are lost.
    fn is_ahead(&self, storage: &Storage, fence: &Fence) -> bool {
        let Arming { head, ahead, .. } = self;
        let Token { epoch, index } = fence.token;
        match epoch.cmp(&storage.epoch()) {
            Ordering::Greater => true,
            // Tokens of this process's own records are known.
            Ordering::Equal => !(*head < index && index <= storage.head()),
            Ordering::Less => epoch > ahead.adopted && index > *head,
        }
    }

    fn disarm(&mut self, storage: &mut Storage, disarmed: Disarmed) {
        if self
            .disarmed
            .as_ref()
            .is_some_and(|known| known.why == disarmed.why)
        {
            return;
        }

        storage.remember(StateKey::Disarmed, Some(&disarmed));
        self.disarmed = Some(disarmed);
    }

    /// Why no role is changed now, and which command ends that; `None` if roles may be changed, or
    /// while the databases are being read.
    pub fn disarmed(&self) -> Option<String> {
        // While the databases are being read, the reason may be gone in a moment.
        let disarmed = self.disarmed.as_ref()?;
        if self.reading {
            return None;
        }

        Some(format!(
            "role changes are disarmed: {}. This takes over what they remember: {ADOPT}",
            disarmed.why
        ))
    }

    /// When this process created the state directory; `None` if it was there already.
    pub fn new_since(&self) -> Option<Timestamp> {
        self.new_since
    }

    pub(crate) fn sync_engine_arming(&self, engine: &mut Engine) {
        let reading = || "the fencing tokens of the databases are being read".to_owned();
        let why = self.disarmed().or_else(|| self.reading.then(reading));
        engine.disarm(why);
    }

    /// Records which regions serve while role changes are disarmed: their later turns are certainly
    /// new.
    pub(crate) fn record_serving_regions(&mut self, health_tracker: &HealthTracker) {
        if self.disarmed.is_some() {
            let serving = health_tracker
                .regions
                .iter()
                .filter(|(_, state)| state.measured() && state.health().serves());
            self.served.extend(serving.map(|(id, _)| id));
        }
    }

    /// Requests another read of the databases. One has refused a token, so it may have a newer one
    /// than at startup.
    pub(crate) fn reread_fences(&mut self, engine: &mut Engine) {
        self.reading = true;
        self.sync_engine_arming(engine);
    }

    /// Cancels executions that were open in the restored state, and drops obligations to fence a
    /// region that has become the writer since. Returns what was done, for the operator.
    pub(crate) fn cancel_outdated(
        &self,
        engine: &mut Engine,
        found: &[NodeMemory],
        order: &Order,
    ) -> Vec<String> {
        let why = format!(
            "the state directory was behind the databases; {}",
            order.reason
        );
        let by = By {
            who: order.owner.clone(),
            why,
        };
        let mut lines = Vec::new();
        let head = self.head;
        for execution in engine
            .open()
            .into_iter()
            .filter(|id| id.number().is_some_and(|id| id <= head))
        {
            lines.push(format!(
                "{execution} is cancelled: it was open in the outdated state directory"
            ));
            // An execution that is ending refuses the order, which is fine.
            let _ = engine.order(Subject::Execution(execution), OrderVerb::Cancel, by.clone());
        }

        let writer = |cluster: &str| {
            let own = found.iter().filter(|memory| memory.cluster == cluster);
            let fences = own.filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
            fences.max_by_key(|fence| fence.token)?.writer.clone()
        };
        for (id, cluster, region) in engine.owed_fences() {
            if writer(&cluster).as_ref() == Some(&region) {
                lines.push(format!(
                    "obligation {id} is dropped: {region} has become the writer of `{cluster}` \
                     since"
                ));
                let _ = engine.order(Subject::Obligation(id), OrderVerb::Applied, by.clone());
            }
        }

        lines
    }

    /// Continues above the databases' tokens. Returns whether the state was behind them, and the
    /// lines of the reply.
    pub(crate) fn begin_adoption(
        &mut self,
        engine: &mut Engine,
        storage: &mut Storage,
        found: &[NodeMemory],
    ) -> Result<(bool, Vec<String>), Refused> {
        let newest = found
            .iter()
            .filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
        let highest = newest
            .map(|fence| fence.token.epoch)
            .max()
            .unwrap_or_default();
        let behind = self
            .disarmed
            .as_ref()
            .is_some_and(|disarmed| disarmed.behind);
        let is_ahead = |memory: &NodeMemory| matches!(&memory.says, Ok(Some(fence)) if self.is_ahead(storage, fence));
        if self.disarmed.is_none() && !found.iter().any(is_ahead) {
            return Err(RefusedKind::Conflict.because(
                "role changes are armed already: no database has a fencing token that this daemon \
                 does not know",
            ));
        }

        let mut ahead = Ahead {
            adopted: highest,
            ..self.ahead
        };
        if highest >= storage.epoch() {
            ahead.by += highest + 1 - storage.epoch();
            storage.adopt_epoch(highest);
            engine.raise(storage.epoch());
        }

        self.mark_verified(storage);
        storage.remember(StateKey::Ahead, Some(&ahead));
        storage.remember(StateKey::Disarmed, None::<&()>);
        let mut lines = vec![format!(
            "role changes are armed; fencing tokens continue at epoch {}",
            storage.epoch()
        )];
        lines.extend(found.iter().map(describe_memory));
        self.ahead = ahead;
        Ok((behind, lines))
    }

    /// Ends an adoption.
    pub(crate) fn arm(&mut self) {
        let Self {
            head,
            new_since,
            forgot_dials,
            ahead,
            ..
        } = *self;
        *self = Self {
            head,
            new_since,
            forgot_dials,
            ahead,
            ..Self::default()
        };
    }
}

fn describe_memory(memory: &NodeMemory) -> String {
    let NodeMemory {
        cluster,
        region,
        says,
    } = memory;
    match says {
        Ok(None) => format!("`{cluster}` in {region} remembers nobody"),
        Ok(Some(Fence {
            token,
            by,
            writer,
            since,
        })) => {
            let what = match writer {
                Some(writer) => format!("made {writer} the writer"),
                None => "fenced a writer".to_owned(),
            };
            let since = since.strftime("%Y-%m-%dT%H:%M:%SZ");
            format!(
                "`{cluster}` in {region} remembers {by}, which {what} at {since} with token \
                 {token}"
            )
        }
        Err(why) => format!("`{cluster}` in {region} cannot be asked: {why}"),
    }
}
