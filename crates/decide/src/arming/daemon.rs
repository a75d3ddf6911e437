//! Compares the fencing tokens of the databases with the state, and arms or disarms role changes.

use std::cmp::Ordering;

use pointsman_base::{Now, Timestamp, Token};
use pointsman_workflow::{By, Fence, Mark, Memory, Subject, Word};

use super::{Ahead, Arming, Disarmed};
use crate::keys::StateKey;
use crate::trigger::TriggerState;
use crate::{Daemon, Event, Order, OrderResult};

/// The command that ends it: it takes over what the databases remember.
const ADOPT: &str = "pointsman store adopt --reason \"…\"";

impl Daemon {
    /// Notes that the databases' fencing tokens are about to be read; until then no role is changed. `new`: there was
    /// no state directory.
    pub fn reads_fences(&mut self, new: bool, now: Now) {
        // Of many sites only the one that leads changes roles. It knows what the others did.
        if !self.decides() || (self.storeless.is_some() && self.sites.is_none()) {
            return;
        }
        self.arming.reading = true;
        if new {
            self.arming.new_since = Some(now.wall);
            self.arming.forgot_dials = true;
            let why = "the state directory is new, and the databases have not been asked yet".to_owned();
            self.disarm(Disarmed { since: now.wall, behind: false, why });
        }
        self.tell_engine();
    }

    /// Whether the databases' fencing tokens must be read.
    pub fn wants_fences(&self) -> bool {
        if !self.decides() {
            return false;
        }
        self.arming.reading || self.arming.disarmed.as_ref().is_some_and(|disarmed| !disarmed.behind)
    }

    /// Takes in the fencing tokens that the databases remember.
    pub fn remembered(&mut self, found: &[Memory], now: Now) {
        if !self.decides() {
            return;
        }
        self.arming.reading = false;
        self.mark_verified();
        let is_new = self.arming.disarmed.as_ref().is_some_and(|disarmed| !disarmed.behind);
        let ahead = found.iter().filter(|memory| match &memory.says {
            Ok(Some(fence)) => is_new || self.is_ahead(fence),
            _ => false,
        });
        let ahead: Vec<String> = ahead.map(words).collect();
        let silent: Vec<String> = found.iter().filter(|memory| memory.says.is_err()).map(words).collect();
        let since = now.wall;
        if !ahead.is_empty() {
            let why = format!("the databases remember more than the state directory: {}", ahead.join("; "));
            self.disarm(Disarmed { since, behind: true, why });
        } else if is_new && !silent.is_empty() {
            let why = format!("the state directory is new, and {}", silent.join("; "));
            self.disarm(Disarmed { since, behind: false, why });
        } else if is_new {
            self.arming.disarmed = None;
            self.remember(StateKey::Disarmed, None::<&()>);
        }
        self.tell_engine();
    }

    fn mark_verified(&mut self) {
        if std::mem::take(&mut self.arming.unverified) {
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

    /// Why no role is changed at present, and which command ends that; `None` if roles may be changed, or while the
    /// databases are being read.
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

    fn tell_engine(&mut self) {
        let reading = || "what the databases remember is being read".to_owned();
        let why = self.disarmed().or_else(|| self.arming.reading.then(reading));
        self.engine.disarm(why);
        self.notices.stale = true;
    }

    /// Notes which regions serve while role changes are disarmed: their later turns are surely new.
    pub(crate) fn note_who_serves(&mut self) {
        if self.arming.disarmed.is_some() {
            let serving =
                self.senses.regions.iter().filter(|(_, state)| state.measured() && state.health().serves());
            self.arming.served.extend(serving.map(|(id, _)| id));
        }
    }

    /// Takes over what the databases remember, by an operator's order. Fencing tokens continue above the highest one,
    /// and nothing starts again that this state takes for open.
    ///
    /// # Errors
    /// There is nothing to take over, or the order has no owner or no reason.
    pub fn adopt(&mut self, found: &[Memory], order: &Order, now: Now) -> Result<OrderResult, String> {
        let ticket = self.ticket(&order.what);
        if order.reason.trim().is_empty() || order.owner.trim().is_empty() {
            return Err("an order needs an owner and a reason".to_owned());
        }
        let newest = found.iter().filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
        let highest = newest.map(|fence| fence.token.epoch).max().unwrap_or_default();
        let behind = self.arming.disarmed.as_ref().is_some_and(|disarmed| disarmed.behind);
        let is_ahead = |memory: &Memory| matches!(&memory.says, Ok(Some(fence)) if self.is_ahead(fence));
        if self.arming.disarmed.is_none() && !found.iter().any(is_ahead) {
            return Err("role changes are armed: no database remembers more than this daemon".to_owned());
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
        let mut said = vec![format!("role changes are armed; their tokens go on at {}", self.epoch)];
        said.extend(found.iter().map(words));
        if behind {
            said.extend(self.let_go(found, order));
            said.extend(self.pass_over_old_turns());
            said.extend(self.follow_writers(true, now));
        }
        let Arming { head, new_since, forgot_dials, .. } = self.arming;
        self.arming = Arming { head, new_since, forgot_dials, ahead, ..Arming::default() };
        self.events.push(Event::Adopted {
            epoch: self.epoch,
            owner: order.owner.clone(),
            reason: order.reason.clone(),
            words: said.join("; "),
        });
        self.tell_engine();
        Ok(OrderResult::Done { words: said.join("\n"), ticket })
    }

    /// Has the databases read again: one has refused a token, so it may remember more than was read at the start.
    pub(crate) fn doubt_fences(&mut self) {
        self.arming.reading = true;
        self.tell_engine();
    }

    /// Cancels executions that were open in the restored state, and drops obligations to fence a region that has
    /// become the writer since. Returns what was done, for the operator.
    fn let_go(&mut self, found: &[Memory], order: &Order) -> Vec<String> {
        let why = format!("the state directory was behind the databases; {}", order.reason);
        let by = By { who: order.owner.clone(), why };
        let mut said = Vec::new();
        let head = self.arming.head;
        for execution in self.engine.open().into_iter().filter(|id| id.number().is_some_and(|id| id <= head))
        {
            said.push(format!("{execution} is cancelled: it was open in a state that is behind"));
            // An execution that is ending refuses the order, which is fine.
            let _ = self.engine.order(Subject::Execution(execution), Word::Cancel, by.clone());
        }
        let writer = |cluster: &str| {
            let own = found.iter().filter(|memory| memory.cluster == cluster);
            let fences = own.filter_map(|memory| memory.says.as_ref().ok()?.as_ref());
            fences.max_by_key(|fence| fence.token)?.writer.clone()
        };
        for (id, cluster, region) in self.engine.owed_fences() {
            if writer(&cluster).as_ref() == Some(&region) {
                said.push(format!(
                    "obligation {id} is dropped: {region} has become the writer of `{cluster}` since"
                ));
                let _ = self.engine.order(Subject::Obligation(id), Word::Applied, by.clone());
            }
        }
        said
    }

    /// Marks turns of regions as handled if the region was not seen to serve since: their workflows may have run
    /// before the state was lost. Returns what was done, for the operator.
    fn pass_over_old_turns(&mut self) -> Vec<String> {
        let setup = std::sync::Arc::clone(&self.setup);
        let mut said = Vec::new();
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
            said.push(format!(
                "`{workflow}` does not start for what {region} is now: it may have run for that already. If it has not, run it by hand"
            ));
        }
        said
    }
}

fn words(memory: &Memory) -> String {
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
