//! Compares the fencing tokens of the databases with the state, and arms or disarms role changes.

use std::cmp::Ordering;

use pointsman_base::{Now, Timestamp, Token};
use pointsman_stored::StateKey;
use pointsman_workflow::{By, Fence, Mark, Memory, OrderVerb, Subject};

use super::{Ahead, Arming, Disarmed, Unverified};
use crate::reply::{Accepted, OrderId, Pending, Refused, RefusedKind};
use crate::trigger::TriggerState;
use crate::{Daemon, Event, Order};

/// The command that arms role changes again, by adopting the fencing tokens of the databases.
const ADOPT: &str = "pointsman store adopt --reason \"…\"";

impl Daemon {
    /// Records that the databases' fencing tokens are about to be read; until then no role is changed. `new`: there was
    /// no state directory.
    pub fn begin_reading_fences(&mut self, new: bool, now: Now) {
        // Only the leader site changes roles, and it knows what earlier leaders have done.
        if !self.decides() || (self.storeless.is_some() && self.sites.is_none()) {
            return;
        }
        self.arming.reading = true;
        if new {
            self.arming.new_since = Some(now.wall);
            self.arming.forgot_dials = true;
            let why = "the state directory is new, and the databases have not been asked yet".to_owned();
            self.disarm(Disarmed { since: now.wall, behind: false, why, began_empty: false });
        }
        self.sync_engine_arming();
    }

    /// Whether the databases' fencing tokens must be read.
    pub fn wants_fences(&self) -> bool {
        if !self.decides() {
            return false;
        }
        self.arming.reading || self.arming.disarmed.as_ref().is_some_and(|disarmed| !disarmed.behind)
    }

    /// Compares the fencing tokens that were read from the databases with the state.
    pub fn fences_read(&mut self, found: &[Memory], now: Now) {
        if !self.decides() {
            return;
        }
        self.arming.reading = false;
        let began_empty = self.arming.unverified == Some(Unverified::Empty)
            || self.arming.disarmed.as_ref().is_some_and(Disarmed::began_empty);
        self.mark_verified();
        let is_new = self.arming.disarmed.as_ref().is_some_and(|disarmed| !disarmed.behind);
        let ahead = found.iter().filter(|memory| match &memory.says {
            Ok(Some(fence)) => is_new || began_empty || self.is_ahead(fence),
            _ => false,
        });
        let ahead: Vec<String> = ahead.map(describe_memory).collect();
        let silent: Vec<String> =
            found.iter().filter(|memory| memory.says.is_err()).map(describe_memory).collect();
        let since = now.wall;
        if !ahead.is_empty() {
            let why = format!("the databases remember more than the state directory: {}", ahead.join("; "));
            self.disarm(Disarmed { since, behind: true, why, began_empty });
        } else if is_new && !silent.is_empty() {
            let why = format!("the state directory is new, and {}", silent.join("; "));
            self.disarm(Disarmed { since, behind: false, why, began_empty: false });
        } else if is_new {
            self.arming.disarmed = None;
            self.remember(StateKey::Disarmed, None::<&()>);
        }
        self.sync_engine_arming();
    }

    fn mark_verified(&mut self) {
        if self.arming.unverified.take().is_some() {
            self.remember(StateKey::Unverified, None::<&()>);
        }
    }

    /// Whether a database has a token that this state does not know, so that its role was changed by a process whose
    /// records are lost.
    fn is_ahead(&self, fence: &Fence) -> bool {
        let Arming { head, ahead, .. } = &self.arming;
        let Token { epoch, index } = fence.token;
        match epoch.cmp(&self.epoch) {
            Ordering::Greater => true,
            // Tokens of this process's own records are known.
            Ordering::Equal => !(*head < index && index <= self.head),
            Ordering::Less => epoch > ahead.adopted && index > *head,
        }
    }

    fn disarm(&mut self, disarmed: Disarmed) {
        if self.arming.disarmed.as_ref().is_some_and(|known| known.why == disarmed.why) {
            return;
        }
        self.remember(StateKey::Disarmed, Some(&disarmed));
        self.arming.disarmed = Some(disarmed);
    }

    /// Why no role is changed now, and which command ends that; `None` if roles may be changed, or while the databases
    /// are being read.
    pub fn disarmed(&self) -> Option<String> {
        // While the databases are being read, the reason may be gone in a moment.
        let disarmed = self.arming.disarmed.as_ref().filter(|_| !self.arming.reading)?;
        Some(format!(
            "role changes are disarmed: {}. This takes over what they remember: {ADOPT}",
            disarmed.why
        ))
    }

    /// When this process created the state directory; `None` if it was there already.
    pub(crate) fn new_since(&self) -> Option<Timestamp> {
        self.arming.new_since
    }

    fn sync_engine_arming(&mut self) {
        let reading = || "the fencing tokens of the databases are being read".to_owned();
        let why = self.disarmed().or_else(|| self.arming.reading.then(reading));
        self.engine.disarm(why);
        self.notices.stale = true;
    }

    /// Records which regions serve while role changes are disarmed: their later turns are certainly new.
    pub(crate) fn record_serving_regions(&mut self) {
        if self.arming.disarmed.is_some() {
            let serving =
                self.senses.regions.iter().filter(|(_, state)| state.measured() && state.health().serves());
            self.arming.served.extend(serving.map(|(id, _)| id));
        }
    }

    /// Adopts the fencing tokens of the databases, on an operator's order. New tokens continue above the highest one,
    /// and nothing that the outdated state records as open is started again.
    ///
    /// # Errors
    /// There is nothing to adopt, or the order has no owner or no reason.
    pub fn adopt(&mut self, found: &[Memory], order: &Order, now: Now) -> Result<OrderId, Refused> {
        let ticket = self.ticket(&order.what);
        order.check_signed()?;
        let newest = found.iter().filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
        let highest = newest.map(|fence| fence.token.epoch).max().unwrap_or_default();
        let behind = self.arming.disarmed.as_ref().is_some_and(|disarmed| disarmed.behind);
        let is_ahead = |memory: &Memory| matches!(&memory.says, Ok(Some(fence)) if self.is_ahead(fence));
        if self.arming.disarmed.is_none() && !found.iter().any(is_ahead) {
            return Err(RefusedKind::Conflict.because("role changes are armed already: no database has a fencing token that this daemon does not know"));
        }
        let mut ahead = Ahead { adopted: highest, ..self.arming.ahead };
        if highest >= self.epoch {
            ahead.by += highest + 1 - self.epoch;
            self.epoch = highest + 1;
            self.engine.raise(self.epoch);
        }
        self.adopt_promotions(found);
        self.mark_verified();
        self.remember(StateKey::Ahead, Some(&ahead));
        self.remember(StateKey::Disarmed, None::<&()>);
        let mut lines =
            vec![format!("role changes are armed; fencing tokens continue at epoch {}", self.epoch)];
        lines.extend(found.iter().map(describe_memory));
        if behind {
            lines.extend(self.cancel_outdated(found, order));
            lines.extend(self.skip_old_flips());
            lines.extend(self.follow_writers(true, now));
        }
        let Arming { head, new_since, forgot_dials, .. } = self.arming;
        self.arming = Arming { head, new_since, forgot_dials, ahead, ..Arming::default() };
        self.events.push(Event::Adopted {
            epoch: self.epoch,
            owner: order.owner.clone(),
            reason: order.reason.clone(),
            words: lines.join("; "),
        });
        self.sync_engine_arming();
        Ok(self.replies.add_client(None, Pending::Write(Accepted::stored(lines.join("\n")), ticket)))
    }

    /// Requests another read of the databases. One has refused a token, so it may have a newer one than at startup.
    pub(crate) fn reread_fences(&mut self) {
        self.arming.reading = true;
        self.sync_engine_arming();
    }

    /// Cancels executions that were open in the restored state, and drops obligations to fence a region that has
    /// become the writer since. Returns what was done, for the operator.
    fn cancel_outdated(&mut self, found: &[Memory], order: &Order) -> Vec<String> {
        let why = format!("the state directory was behind the databases; {}", order.reason);
        let by = By { who: order.owner.clone(), why };
        let mut lines = Vec::new();
        let head = self.arming.head;
        for execution in self.engine.open().into_iter().filter(|id| id.number().is_some_and(|id| id <= head))
        {
            lines.push(format!("{execution} is cancelled: it was open in the outdated state directory"));
            // An execution that is ending refuses the order, which is fine.
            let _ = self.engine.order(Subject::Execution(execution), OrderVerb::Cancel, by.clone());
        }
        let writer = |cluster: &str| {
            let own = found.iter().filter(|memory| memory.cluster == cluster);
            let fences = own.filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
            fences.max_by_key(|fence| fence.token)?.writer.clone()
        };
        for (id, cluster, region) in self.engine.owed_fences() {
            if writer(&cluster).as_ref() == Some(&region) {
                lines.push(format!(
                    "obligation {id} is dropped: {region} has become the writer of `{cluster}` since"
                ));
                let _ = self.engine.order(Subject::Obligation(id), OrderVerb::Applied, by.clone());
            }
        }
        lines
    }

    /// Marks the current flip of each region as handled, unless the region has been seen to serve since. Its workflows
    /// may have run before the state was lost. Returns what was done, for the operator.
    fn skip_old_flips(&mut self) -> Vec<String> {
        let setup = std::sync::Arc::clone(&self.setup);
        let mut lines = Vec::new();
        for position in 0..self.triggers.all().len() {
            let watch = &self.triggers.all()[position];
            let (trigger, workflow) = (watch.trigger(&setup), &setup.workflows[watch.workflow]);
            let (TriggerState::Holding { occasion, .. } | TriggerState::Blocked { occasion, .. }) =
                watch.state
            else {
                continue;
            };
            if occasion == 0 || self.arming.served.contains(&trigger.region) {
                continue;
            }
            let (workflow, region) = (&workflow.name, setup.config.regions.name(trigger.region));
            let mark = Mark { workflow: workflow.clone(), region: region.to_string(), generation: occasion };
            self.remember(mark.key(), Some(&mark.generation));
            self.engine.has_run(mark);
            self.triggers.get_mut(position).state.ran(occasion);
            lines.push(format!(
                "`{workflow}` will not start for the current health of {region}, because it may have run already. If it has not, start it with `pointsman workflow run`"
            ));
        }
        lines
    }
}

fn describe_memory(memory: &Memory) -> String {
    let Memory { cluster, region, says } = memory;
    match says {
        Ok(None) => format!("`{cluster}` in {region} remembers nobody"),
        Ok(Some(Fence { token, by, writer, since })) => {
            let what = match writer {
                Some(writer) => format!("made {writer} the writer"),
                None => "fenced a writer".to_owned(),
            };
            let since = since.strftime("%Y-%m-%dT%H:%M:%SZ");
            format!("`{cluster}` in {region} remembers {by}, which {what} at {since} with token {token}")
        }
        Err(why) => format!("`{cluster}` in {region} cannot be asked: {why}"),
    }
}
