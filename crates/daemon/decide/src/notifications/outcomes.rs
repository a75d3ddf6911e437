//! Decides what follows an attempt: the message is recorded as sent, tried again, or given up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_workflow::{Call, Op, Outcome};

use super::questions::note_accepted;
use super::{COLLECTOR, KEY, Notices, OVER, RETRY, TRACE, Which};
use crate::events::Event;
use crate::events::notice::{Notice, Recipients};
use crate::storage::Storage;

/// How long a message about an event is tried. The mail relay or the proxy may have been in the
/// lost region, so this must outlast an outage.
const TRIED_FOR: Duration = Duration::from_secs(24 * 3600);
/// The most messages about events that wait for one channel. One lost region can end thousands of
/// executions.
pub(super) const WAITING_MAX: usize = 10_000;

/// Why a message is not tried any more.
#[derive(Clone, Copy)]
enum GiveUpReason<'a> {
    /// Its last attempt has failed with this text.
    Failed(&'a str),
    QueueFull,
}

impl Notices {
    pub(crate) fn notice_ended(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        rng: &mut fastrand::Rng,
        call: &Call,
        outcome: &Outcome,
        now: Now,
    ) {
        let Op::Notify(op) = &call.op else { return };
        let execution = &call.execution.0;
        let about = &call.stage;
        let which = (execution.clone(), about.clone(), op.channel.clone());
        let has_set_pause = self.adjust_pace(&op.channel, outcome, now.mono);

        let Some(pending) = self.pending.get_mut(&which) else {
            return;
        };
        pending.under_way = false;
        let merged = std::mem::take(&mut pending.merged);

        // A newer message about the incident was posted during the attempt, and must still be sent.
        if let Some(newest) = self.messages.get(execution)
            && (newest.state != *about || newest.occurrence() != op.occurrence)
        {
            return;
        }

        if matches!(outcome, Outcome::Applied { .. }) {
            for other in merged {
                self.note_sent(setup, storage, &(other, about.clone(), op.channel.clone()));
            }
            self.note_sent(setup, storage, &which);
            return;
        }

        // The age counts only after a failure, so a message that has outlasted a long stop of the
        // daemon still gets an attempt.
        let is_exhausted = if op.channel == COLLECTOR {
            pending.attempts >= RETRY.max_attempts
        } else {
            let happened = pending.content.happened;
            happened.is_some_and(|at| now.wall >= at + TRIED_FOR)
        };

        if is_exhausted {
            let reason = GiveUpReason::Failed(outcome.kind_and_text().1);
            self.give_up(setup, storage, &which, reason);
        } else if has_set_pause {
            pending.until = now.mono;
        } else {
            pending.until = now.mono + RETRY.wait(pending.attempts, rng);
        }
    }

    /// Gives up the messages about executions that the engine no longer keeps, and the oldest
    /// messages of each channel that has too many.
    pub(crate) fn limit_queues(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        forgotten: &[String],
    ) {
        for execution in forgotten {
            let lost = Vec::from_iter(self.pending_of(execution).map(|(it, _)| it.clone()));
            for which in &lost {
                self.give_up(setup, storage, which, GiveUpReason::QueueFull);
            }
            self.forget_execution(storage, execution);
        }

        if self.pending.len() <= WAITING_MAX {
            return;
        }

        let mut by_channel: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (which @ (.., channel), pending) in &self.pending {
            if let Some(happened) = pending.content.happened {
                let waiting = by_channel.entry(channel).or_default();
                waiting.push((happened, which));
            }
        }

        let mut excess = Vec::new();
        for mut waiting in by_channel.into_values() {
            waiting.sort_unstable();
            waiting.truncate(waiting.len().saturating_sub(WAITING_MAX));
            excess.extend(waiting.into_iter().map(|(_, which)| which.clone()));
        }
        for which in &excess {
            self.give_up(setup, storage, which, GiveUpReason::QueueFull);
        }
    }

    fn note_sent(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        which @ (execution, about, channel): &Which,
    ) {
        if self.pending.remove(which).is_none() {
            return;
        }

        if self.is_message(execution) {
            self.remove_recipient(setup, storage, execution, channel);
            return;
        }

        let sent = self.delivered.entry(execution.clone()).or_default();
        note_accepted(sent, about, channel);

        if self.is_done_with(setup, execution) {
            self.forget_execution(storage, execution);
        } else {
            storage.remember(format!("{KEY}{execution}"), self.delivered.get(execution));
        }
    }

    /// Logs a message with its text, and queues a note about the gap for its channel.
    fn give_up(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        which @ (execution, about, channel): &Which,
        reason: GiveUpReason<'_>,
    ) {
        let Some(pending) = self.pending.remove(which) else {
            return;
        };

        if self.is_message(execution) {
            self.remove_recipient(setup, storage, execution, channel);
        } else {
            self.given_up.insert(which.clone());
            if self.is_done_with(setup, execution) {
                self.forget_execution(storage, execution);
            }
        }

        let is_trace = channel == COLLECTOR;
        self.events.push(Event::NoticeAbandoned {
            channel: (!is_trace).then(|| channel.clone()),
            execution: execution.clone(),
            about: about.clone(),
            reason: match reason {
                GiveUpReason::Failed(why) => format!("its last attempt has failed: {why}"),
                GiveUpReason::QueueFull => "too many newer messages are waiting".to_owned(),
            },
            text: (!is_trace).then_some(pending.content.text),
        });

        if setup.config.channels.contains_key(channel) {
            let notice = notice_of_gap(&setup.config.site.name, channel, execution);
            self.post(setup, storage, notice);
        }
    }

    /// Whether no more messages about an execution will follow.
    fn is_done_with(&self, setup: &Setup, execution: &str) -> bool {
        let is_done = |about: &str, channel: &str| {
            self.is_done(&(execution.to_owned(), about.to_owned(), channel.to_owned()))
        };

        let is_traced = setup.config.traces.is_none() || is_done(TRACE, COLLECTOR);
        let channels = self.audience(setup, execution);
        is_traced && channels.iter().all(|channel| is_done(OVER, channel))
    }

    fn forget_execution(&mut self, storage: &mut Storage, execution: &str) {
        self.delivered.remove(execution);
        self.given_up.retain(|(of, ..)| of != execution);
        storage.remember(format!("{KEY}{execution}"), None::<&()>);
    }
}

/// Tells a channel that it has missed messages. It is tried until the channel accepts it, and each
/// one replaces the one before. It does not quote the lost text, which the channel may be refusing.
fn notice_of_gap(site: &str, channel: &str, newest: &str) -> Notice {
    let message = format!(
        "You have missed notifications: {site} could not deliver them to the channel `{channel}`, \
         and has given up.\n\
         The last one was about {newest}. To read them all, run at {site}:\n\
         journalctl POINTSMAN_EVENT=notice.abandoned"
    );

    let incident = format!("undelivered-{channel}-{site}");
    Notice {
        recipients: Recipients::Named(BTreeSet::from([channel.to_owned()])),
        lasts: true,
        ..Notice::new(&incident, "abandoned", &message, false)
    }
}
