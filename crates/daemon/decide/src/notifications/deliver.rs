//! Works out which messages the channels must get.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Now, Token, is_span_unit, stable_hash};
use pointsman_config::Channel;
use pointsman_incident::condition::Condition;
use pointsman_incident::{is_unplanned_promotion, promoted_databases};
use pointsman_routing::Setup;
use pointsman_workflow::{
    Act, Call, Cause, Collector, Decision, ExecutionId, ExecutionView, Moved, NotifyOp, Op,
    OrderVerb, Receiver, StageState, State, pager_key, spans,
};

use super::execution_texts::{end, question};
use super::questions::{self, WHOLE};
use super::{CALL_TIMEOUT, COLLECTOR, Content, KEY, OVER, QUESTION, SentNotice, TRACE};
use crate::findings::Observer;
use crate::incidents::Incidents;
use crate::notifications::Notices;
use crate::situation::Situation;
use crate::storage::Storage;
use crate::workflows::planner::Planner;
use crate::workflows::schedule::SCHEDULE;

impl Notices {
    /// Queues notifications of ended executions. The channels are notified if an execution failed,
    /// moved something after a flip, moved a writer on a schedule, or had a question that was sent.
    /// The trace collector gets every execution.
    pub(crate) fn note_ends(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        ended: &[ExecutionView],
    ) {
        self.stale = true;
        let config = &setup.config;
        let traced = config.traces.is_some();
        let anybody = config.traces.is_some() || !config.channels.is_empty();
        if anybody {
            for view in ended.iter() {
                let id = &view.id.0;
                let channels = self.audience(setup, id);
                let mut without_incidents = channels.clone();
                without_incidents
                    .retain(|name| !matches!(config.channels[name], Channel::Pagerduty { .. }));

                // A workflow that notifies has chosen its messages. Only the incidents that it has
                // opened must be resolved.
                let notified = view
                    .stages
                    .iter()
                    .any(|stage| stage.agent == "notify" && stage.attempts > 0);
                let has_lost_message = view
                    .stages
                    .iter()
                    .any(|stage| stage.agent == "notify" && stage.state == StageState::Failed);
                let moved = view.moves.iter().any(|moved| moved.done.is_some());
                let has_dialled = view
                    .moves
                    .iter()
                    .any(|it| matches!(it.what, Moved::Service(_)));
                let is_failback = matches!(&view.cause, Cause::Person(by) if by.who == SCHEDULE)
                    && view
                        .moves
                        .iter()
                        .any(|it| !matches!(it.what, Moved::Service(_)));
                let concerns_people = view.state == State::Failed
                    || (moved
                        && (!notified || has_lost_message)
                        && (matches!(view.cause, Cause::Flip { .. })
                            || is_failback
                            || (view.cause.is_automatic() && has_dialled)))
                    || self.delivered.contains_key(id);
                let resolves = notified && without_incidents != channels;
                if concerns_people || resolves || traced {
                    let notified = self.delivered.entry(id.clone()).or_default();
                    if !concerns_people {
                        notified.insert(
                            OVER.to_owned(),
                            if resolves {
                                &without_incidents
                            } else {
                                &channels
                            }
                            .clone(),
                        );
                    }

                    let notified = notified.clone();
                    storage.remember(format!("{KEY}{id}"), Some(&notified));
                }
            }
        }
    }

    /// The channels that have yet to get the message about the end of an execution.
    pub(crate) fn channels_awaiting_end(
        &self,
        setup: &Setup,
        id: &ExecutionId,
    ) -> BTreeSet<String> {
        let Some(sent) = self.delivered.get(&id.0) else {
            return BTreeSet::new();
        };

        let mut channels = self.audience(setup, &id.0);
        channels.retain(|channel| sent.get(OVER).is_none_or(|done| !done.contains(channel)));
        channels
    }

    /// Computes every message that a channel must still get.
    /// Returns the executions with a record that the engine no longer keeps.
    pub(crate) fn gather_notices(
        &mut self,
        observer: Observer<'_>,
        incidents: &Incidents,
    ) -> Vec<String> {
        let Observer { planner, now, .. } = observer;
        let Planner {
            situation,
            oversight,
            ..
        } = planner;
        let mut forgotten = Vec::new();
        let channels: Vec<String> = situation.setup.config.channels.keys().cloned().collect();
        let collector = situation.setup.config.traces.is_some();
        let mut traces: Vec<(String, Content)> = Vec::new();
        let mut wanted: Vec<(String, String, Content)> = Vec::new();

        // Only the leader reports on executions and stored announcements. Any site reports what
        // only it knows.
        let leads = situation.storage.decides();
        let mut waiting = if channels.is_empty() || !leads {
            Vec::new()
        } else {
            situation.engine.waiting(now)
        };
        oversight.add_headlines(situation, &mut waiting);
        for view in &waiting {
            for decision in &view.decisions {
                let subject = subject(decision);
                if !self.is_delivered(situation.setup, &view.id.0, &subject) {
                    let content = Content {
                        text: question(observer, view, decision),
                        ..Content::default()
                    };
                    wanted.push((view.id.0.clone(), subject, content));
                }
            }
        }

        for (incident, message) in &mut self.messages {
            if leads || !self.announced.contains(incident) {
                let content = message.content(now.wall);
                wanted.push((incident.clone(), message.state.clone(), content));
            }
        }

        let mut routine = BTreeMap::new();
        let mut opened = BTreeMap::new();
        let notified: Vec<String> = self
            .delivered
            .keys()
            .filter(|about| leads && !self.is_message(about))
            .cloned()
            .collect();
        for execution in notified {
            let is_wanted = collector || !channels.is_empty();
            let view = if is_wanted {
                oversight.execution(situation, &execution, now)
            } else {
                None
            };
            match view {
                Some(view) if view.ended.is_some() => {
                    if collector {
                        let site = &situation.setup.config.site.name;
                        let content = Content {
                            text: spans(&view, site).to_string(),
                            settled: true,
                            ..Content::default()
                        };
                        traces.push((execution.clone(), content));
                    }

                    let settled = view.state != State::Failed;

                    // The message about a promotion says what it has lost.
                    if view.state == State::Succeeded
                        && view
                            .moves
                            .iter()
                            .all(|it| matches!(it.what, Moved::Service(_)))
                    {
                        let mut way = format!("From {} to {}", view.deactivate, view.activate);
                        if let Cause::Flip { region, health, .. } = &view.cause {
                            way += &format!(", because {region} is {health}");
                        }
                        let is_triggered = matches!(view.cause, Cause::Flip { .. });
                        routine.insert(execution.clone(), (way, is_triggered));
                    }

                    if settled && is_unplanned_promotion(&view) {
                        let failovers = Vec::from_iter(failover_conditions(&view));
                        let key = failover_incident(situation, &view);
                        opened.insert(execution.clone(), (failovers, key));
                    }

                    let content = Content {
                        text: end(observer, &view),
                        settled,
                        happened: view.ended,
                        ..Content::default()
                    };
                    wanted.push((execution, OVER.to_owned(), content));
                }
                Some(_) => {}
                None => forgotten.push(execution),
            }
        }

        let stands: BTreeSet<(&str, &str)> = wanted
            .iter()
            .map(|(of, about, _)| (of.as_str(), about.as_str()))
            .chain(traces.iter().map(|(of, _)| (of.as_str(), TRACE)))
            // These stay until they are given up, so that they are logged.
            .chain(forgotten.iter().map(|of| (of.as_str(), OVER)))
            .collect();
        self.pending.retain(|(execution, about, channel), _| {
            stands.contains(&(execution, about)) && (about == TRACE || channels.contains(channel))
        });
        for (execution, spans) in &traces {
            let which = (execution.clone(), TRACE.to_owned(), COLLECTOR.to_owned());
            self.want(which, spans, now.mono);
        }

        for (execution, about, content) in &wanted {
            for channel in self.audience(situation.setup, execution) {
                self.want(
                    (execution.clone(), about.clone(), channel),
                    content,
                    now.mono,
                );
            }
        }

        for ((execution, about, channel), pending) in &mut self.pending {
            // A program behind a webhook may wait for the end of a question or of a planned move.
            let is_webhook = matches!(
                situation.setup.config.channels.get(channel),
                Some(Channel::Webhook { .. })
            );
            let has_question = has_got_question(self.delivered.get(execution), channel);
            pending.routine = routine
                .get(execution)
                .filter(|(_, is_triggered)| !is_webhook || (*is_triggered && !has_question))
                .map(|(way, _)| way.clone());

            // A retry must not open a second incident because the region has recovered meanwhile.
            if about == OVER && pending.opens.is_none() && !has_question {
                pending.opens = opened.get(execution).map(|(failovers, key)| {
                    let open = failovers
                        .iter()
                        .find_map(|it| incidents.key_at(it, channel));
                    open.unwrap_or(key).clone()
                });
            }
        }

        forgotten
    }

    /// Whether every channel has accepted a message.
    fn is_delivered(&self, setup: &Setup, execution: &str, subject: &str) -> bool {
        let accepted = self.delivered.get(execution).and_then(|it| it.get(subject));
        accepted.is_some_and(|channels| self.audience(setup, execution).is_subset(channels))
    }

    /// The messages to send now.
    pub(crate) fn take_due(&mut self, setup: &Setup, storage: &mut Storage, now: Now) -> Vec<Call> {
        let epoch = storage.epoch();
        let config = &setup.config;
        let calls = self
            .dequeue(config, now.mono)
            .into_iter()
            .filter_map(|(which, merged)| {
                let (execution, about, channel) = &which;
                let pending = self.pending.get_mut(&which)?;
                let to = match about.as_str() {
                    TRACE => Receiver::Traces {
                        traces: Collector::from(config.traces.as_ref()?),
                    },
                    _ => Receiver::from(config.channels.get(channel)?),
                };
                pending.under_way = true;
                pending.attempts += 1;
                pending.tried_at = Some(now.mono);

                // The question may arrive although the call times out, the execution ends first, or
                // another site takes over. Its incident must be resolved then too.
                if about.contains(QUESTION) && pending.attempts == 1 {
                    let sent = self.delivered.entry(execution.clone()).or_default();
                    sent.entry(about.clone()).or_default();
                    storage.remember(format!("{KEY}{execution}"), Some(sent));
                }

                let content = &pending.content;
                let sent = self.delivered.get(execution);
                let (incident, resolves) = incidents(about, content.settled, sent);
                let of_question = sent.and_then(|it| questions::occurrence(it, about, channel));
                Some(Call {
                    execution: ExecutionId(execution.clone()),
                    stage: about.clone(),
                    attempt: pending.attempts,
                    act: Act::Apply,
                    token: Token { epoch, index: 0 },
                    op: Op::Notify(NotifyOp {
                        channel: channel.clone(),
                        to,
                        message: merged.unwrap_or_else(|| content.text.clone()),
                        settled: content.settled,
                        incident,
                        resolves,
                        opens: pending.opens.clone(),
                        occurrence: content.occurrence.clone().or(of_question),
                        severity: content.severity,
                        installation: config.installation_name(),
                    }),
                    timeout: CALL_TIMEOUT,
                    began: None,
                    approved: false,
                    asked: String::new(),
                    hazards: None,
                })
            });
        calls.collect()
    }
}

/// The conditions that last from a failover until its databases have a standby again.
pub(crate) fn failover_conditions(view: &ExecutionView) -> impl Iterator<Item = Condition> {
    promoted_databases(view).map(|it| Condition::Failover(it.to_owned(), view.deactivate.clone()))
}

/// The key of the incident that tells a pager of an unattended failover. All databases that leave a
/// lost region share one, so that their failovers wake one person once.
pub(crate) fn failover_incident(situation: Situation<'_>, view: &ExecutionView) -> String {
    let source = situation.setup.config.regions.id(&view.deactivate);
    let known = source.and_then(|region| situation.agreed(region).known());
    match known.filter(|known| known.health.is_bad()) {
        Some(known) => {
            let since = known.since.strftime("%Y%m%dT%H%M%SZ");
            format!("failover-from-{}-{since}", view.deactivate)
        }
        None => format!("{}/failover", view.id),
    }
}

/// The key under which a pager has got the failure of an execution.
pub(crate) fn failure_incident(execution: &ExecutionId) -> String {
    pager_key(&execution.0, OVER)
}

/// Whether a channel has accepted a question of an execution, so that its readers know of it.
fn has_got_question(sent: Option<&SentNotice>, channel: &str) -> bool {
    let mut sent = sent.into_iter().flatten();
    sent.any(|(subject, channels)| subject.contains(QUESTION) && channels.contains(channel))
}

/// The incident that a message opens at a pager, and those that it resolves. Each question and the
/// failure of an execution get an incident of their own, because an earlier one may have been
/// acknowledged.
fn incidents(
    subject: &str,
    settled: bool,
    sent: Option<&SentNotice>,
) -> (Option<String>, Vec<String>) {
    let is_urgent = subject.contains(QUESTION) || (subject == OVER && !settled);
    let questions = sent
        .into_iter()
        .flat_map(BTreeMap::keys)
        .filter(|sent| sent.contains(QUESTION));
    let questions = if subject == OVER {
        questions.cloned().collect()
    } else {
        Default::default()
    };
    (is_urgent.then(|| subject.to_owned()), questions)
}

/// Identifies a question by its hazards, or else by its text without numbers.
///
/// A question with a larger amount is a new one, because the earlier approval does not cover it.
fn subject(decision: &Decision) -> String {
    let stage = decision.stage.as_deref().unwrap_or(WHOLE);
    let hazards = decision
        .hazards
        .iter()
        .map(|hazard| serde_json::json!(hazard).to_string());
    let identity = match hazards.collect::<BTreeSet<_>>() {
        hazards if hazards.is_empty() => numberless(&decision.what),
        // A question that can no longer be approved needs another answer.
        hazards => {
            format!(
                "{} {}",
                String::from_iter(hazards),
                decision.choices.contains(&OrderVerb::Approve)
            )
        }
    };

    format!(
        "{stage}{QUESTION}{:08x}",
        stable_hash(identity.as_bytes()) >> 32
    )
}

/// The text with every word that contains a digit replaced by `#`.
pub(super) fn numberless(text: &str) -> String {
    let numberless = text
        .split_whitespace()
        .filter(|word| !is_span_unit(word))
        .map(|word| {
            if word.contains(|c: char| c.is_ascii_digit()) {
                "#"
            } else {
                word
            }
        });
    numberless.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_failures_open_incidents_of_their_own() {
        let question = format!("promote{QUESTION}1");
        let sent = SentNotice::from([
            (question.clone(), BTreeSet::new()),
            (TRACE.to_owned(), BTreeSet::new()),
        ]);
        let next = format!("promote{QUESTION}2");
        assert_eq!(incidents(&next, false, Some(&sent)), (Some(next), vec![]));
        assert_eq!(
            incidents(OVER, false, Some(&sent)),
            (Some(OVER.to_owned()), vec![question.clone()])
        );
        assert_eq!(incidents(OVER, true, Some(&sent)), (None, vec![question]));

        // An alert is raised and resolved under one key.
        assert_eq!(incidents("raised", false, None), (None, vec![]));
    }

    #[test]
    fn a_question_is_the_same_with_other_numbers_in_it() {
        let about = |what: &str| {
            subject(&Decision {
                stage: Some("promote".to_owned()),
                what: what.to_owned(),
                choices: Vec::new(),
                commands: Vec::new(),
                hazards: Vec::new(),
                question: None,
                reason: String::new(),
                declined_question: None,
                is_repeated: false,
            })
        };

        let asked = about("asking: 23s ago fra was 57480 bytes ahead. Promote?");
        assert_eq!(
            asked,
            about("asking: 1m4s ago fra was 0 bytes ahead. Promote?")
        );
        assert_eq!(
            about("no answer after 950 ms: ask"),
            about("no answer after 1.2 s: ask")
        );
        assert_ne!(
            asked,
            about("asking: 23s ago ams was 57480 bytes ahead. Promote?")
        );
    }

    #[test]
    fn a_question_with_hazards_is_identified_by_them() {
        use pointsman_workflow::Hazard;
        let about = |what: &str, hazards: &[Hazard]| {
            let what = what.to_owned();
            let hazards = hazards.to_vec();
            subject(&Decision {
                stage: None,
                what,
                choices: Vec::new(),
                commands: Vec::new(),
                hazards,
                question: None,
                reason: String::new(),
                declined_question: None,
                is_repeated: false,
            })
        };

        let loss = |amount| Hazard::Loss {
            at_least: Some(amount),
        };
        assert_eq!(
            about("one text", &[loss(1)]),
            about("another text", &[loss(1)])
        );
        assert_ne!(about("one text", &[loss(1)]), about("one text", &[loss(2)]));
        assert_ne!(
            about("one text", &[loss(1)]),
            about("one text", &[loss(1), Hazard::WriterAlive])
        );
    }
}
