//! Collects what an attempt has done, and turns it into the outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Timestamp, show_measured, show_span};
use pointsman_promotion::{
    AttemptPlan, Counted, How, Log, Notes, ReportedState, ServerId, Snapshot, WriteRole, lsn,
};
use pointsman_workflow::{
    Act, DatabaseRole, LOST_AT_LEAST, LOST_TRANSACTIONS, Outcome, Owed, PROMOTION, Promoted,
    PromotionRequest, RetryAdvice, STOPPED_BY_GUARD, Shut, TookOver,
};

use super::server::ProvenFence;
use crate::outcome::{CallResult, not_applied, unknown};
use crate::platform::{Platform, Task};

pub(super) struct Report<'a, P: Platform> {
    task: Task<'a, P>,
    unfence: fn(&[String]) -> String,
    /// The servers whose applications this execution has shut out, with the roles.
    pub shut: BTreeMap<ServerId, Vec<String>>,
    /// Since when applications have been without a writer.
    since: Option<Timestamp>,
    /// The promotion was requested, and may happen even if this attempt ends.
    pub requested: bool,
    /// The request to a cloud provider that the attempt leaves.
    request: Option<PromotionRequest>,
    /// The server is no standby any more.
    pub promoted: bool,
    /// What is known of a promotion by this execution.
    pub fact: Option<Promoted>,
    /// The old writer, if it may have been shut down and starts only as a standby.
    pub retired: Option<ServerId>,
    /// How its shutdown went.
    pub retirement: Option<String>,
    /// The old writer, if its provider may have been asked to demote it.
    pub demoted: Option<ServerId>,
    /// The regions that may not have the writer any more, and whether guards stop their servers.
    barred: BTreeMap<&'a str, bool>,
    /// Every server has answered, so `shut` is complete.
    pub saw_all: bool,
    /// A server that answers accepts writes, so lifting a bar could give two writers.
    pub saw_writer: bool,
    /// The result of the attempt to give the role back.
    given_back: Option<Result<String, String>>,
    /// Why the candidate does not replicate after the role was given back.
    pub unreplicated: Option<String>,
    proof: Option<String>,
    pub remarks: Vec<String>,
    outputs: BTreeMap<String, String>,
    lost: Option<u64>,
}

impl<'a, P: Platform> Report<'a, P> {
    pub fn new(task: Task<'a, P>, unfence: fn(&[String]) -> String) -> Self {
        Self {
            task,
            unfence,
            shut: BTreeMap::new(),
            since: None,
            requested: false,
            request: None,
            promoted: false,
            fact: None,
            retired: None,
            retirement: None,
            demoted: None,
            barred: BTreeMap::new(),
            saw_all: false,
            saw_writer: false,
            given_back: None,
            unreplicated: None,
            proof: None,
            remarks: Vec::new(),
            outputs: BTreeMap::new(),
            lost: None,
        }
    }

    fn name(&self, id: ServerId) -> String {
        let op = self.task.op;
        let node = &self.task.op.nodes[id];
        if op.patroni().is_some() {
            node.region.clone()
        } else {
            op.name_of(node)
        }
    }

    fn output(&mut self, name: &str, value: &impl ToString) {
        self.outputs.insert(name.to_owned(), value.to_string());
    }

    /// Notes a fence of an earlier attempt or stage.
    pub fn found_shut(&mut self, id: ServerId, state: Option<&ReportedState>) {
        self.since = state
            .and_then(|state| state.record.as_ref())
            .map(|record| record.since);
        self.shut_out(
            id,
            state
                .map(|state| state.shut_out.clone())
                .unwrap_or_default(),
            self.task.now().wall,
        );
    }

    pub fn shut_out(&mut self, id: ServerId, roles: Vec<String>, since: Timestamp) {
        self.since.get_or_insert(since);
        self.shut.insert(id, roles);
    }

    pub fn fenced(
        &mut self,
        id: ServerId,
        ProvenFence { proof, position }: ProvenFence,
        state: &ReportedState,
    ) {
        let own = state
            .record
            .as_ref()
            .filter(|record| record.is_fence() && record.is_of(&self.task.call.idempotency_key()));
        self.since = self
            .since
            .map(|since| own.map_or(since, |record| record.since.min(since)));
        self.remarks
            .push(format!("{} is fenced: {proof}", self.name(id)));
        self.output(position.0, &position.1);
        self.output("timeline", &state.timeline());
    }

    /// Adds a workaround to the failure of a fence, because a reachable writer that cannot be
    /// fenced blocks every attempt.
    pub fn unfenceable(&self, id: ServerId, outcome: Outcome) -> Outcome {
        let (
            Outcome::NotApplied {
                reason,
                retry: retry @ (RetryAdvice::Backoff | RetryAdvice::Never),
                ..
            },
            DatabaseRole::Writer,
        ) = (&outcome, self.task.op.role)
        else {
            return outcome;
        };

        let old = self.name(id);
        let new = &self.task.op.region;
        let way_out = format!(
            "If {old} cannot be repaired, stop its database server and retry: \
             {new} then takes over as from an unreachable writer"
        );
        not_applied(
            format!("{}. {way_out}", reason.trim_end_matches('.')),
            *retry,
        )
    }

    pub fn leave_request(&mut self, request: Option<PromotionRequest>) {
        self.requested = request.is_some();
        self.request = request;
    }

    pub fn barred(&mut self, region: &'a str, stopped: bool) {
        self.barred.insert(region, stopped);
    }

    pub fn has_barred(&self, region: &str) -> bool {
        self.barred.contains_key(region)
    }

    /// The bar of a region has certainly not been set.
    pub fn forget_bar(&mut self, region: &str) {
        self.barred.remove(region);
    }

    pub fn took_over(&mut self, cut: &TookOver) {
        self.promoted = true;
        if self.task.op.properties().has_lsn {
            self.output("promote_lsn", &lsn(cut.position));
        }
    }

    pub fn admitted(&mut self, roles: &[String], proof: String) {
        self.proof = Some(proof);
        if !roles.is_empty() {
            self.remarks
                .push(format!("logins given back to {}", roles.join(", ")));
        }

        if let Some(span) = self.without_writer() {
            self.remarks.push(format!(
                "applications were without a writer for {}",
                show_measured(span)
            ));
            self.output(
                "seconds_without_writer",
                &format!("{:.3}", span.as_secs_f64()),
            );
        }
    }

    fn without_writer(&self) -> Option<Duration> {
        self.since.map(|since| {
            Duration::try_from(self.task.now().wall.duration_since(since)).unwrap_or_default()
        })
    }

    pub fn counted(
        &mut self,
        id: ServerId,
        plan: &AttemptPlan,
        snapshot: &Snapshot,
        counted: Result<Counted, String>,
    ) {
        let name = self.name(id);
        let counted = match counted {
            Ok(counted) => counted,
            Err(why) => {
                let what = format!(
                    "the commits that only {name} has cannot be counted ({why}): keep its data"
                );
                return self.remarks.push(what);
            }
        };

        if counted.is_nothing()
            && (plan.how == How::Handover
                || !snapshot.state(id).is_some_and(ReportedState::is_primary))
        {
            return;
        }

        let writer = plan
            .writer
            .map_or_else(|| "the new writer".to_owned(), |writer| self.name(writer));
        self.remarks.push(counted.describe(&name, &writer));
        if !counted.exact {
            self.output(LOST_AT_LEAST, &true);
        }

        // Servers of one history hold the same commits.
        if self.lost < Some(counted.transactions) {
            self.lost = Some(counted.transactions);
            self.output(LOST_TRANSACTIONS, &counted.transactions);
            if let Some(bytes) = counted.bytes {
                self.output("lost_bytes", &if counted.is_nothing() { 0 } else { bytes });
            }
        }
    }

    pub fn gave_back(&mut self, given_back: Result<(ServerId, Vec<String>), String>) {
        self.given_back = Some(given_back.map(|(id, roles)| {
            self.shut.clear();
            match roles.as_slice() {
                [] => format!(
                    "{} accepts writes again, and is the writer as before",
                    self.name(id)
                ),
                roles => format!(
                    "{} can log in at {} again, which is the writer as before",
                    roles.join(", "),
                    self.name(id)
                ),
            }
        }));
    }

    /// The outcome of a plan whose steps are done.
    pub fn finished(&mut self, plan: &AttemptPlan, snapshot: &Snapshot) -> CallResult<Outcome> {
        let op = self.task.op;
        let writer = if op.role == DatabaseRole::Writer {
            plan.writer.and_then(|id| snapshot.state(id))
        } else {
            None
        };
        let mut text: Vec<String> = writer
            .iter()
            .map(|writer| self.headline(plan, writer))
            .collect();
        text.extend(self.proof.take());
        text.extend(plan.remarks.iter().cloned());
        text.append(&mut self.remarks);
        text.extend(self.retirement.take());
        let Some(writer) = writer else {
            return match snapshot.absent().find(|(id, _)| plan.unfenced.contains(id)) {
                Some((id, absence)) => {
                    text.insert(0, format!("{}: {}", self.name(id), absence.why));
                    Err(Outcome::Unreachable {
                        reason: text.join("; "),
                        shut: None,
                    })
                }
                None if !plan.unfenced.is_empty() => Err(Outcome::Unreachable {
                    reason: text.join("; "),
                    shut: None,
                }),
                None => Ok(self.applied(&text, Vec::new())),
            };
        };

        if plan.how == How::Handover {
            text.push("nothing is lost".to_owned());
        }
        if let Some(loss) = &plan.loss {
            text.push(loss.describe(op.unit(), &op.region, snapshot.at));
            self.outputs.extend(loss.outputs(op.unit(), snapshot.at));
        }

        for id in &plan.unfenced {
            let name = self.name(*id);
            let region = &op.nodes[*id].region;
            let absence = snapshot.absent().find(|(absent, _)| absent == id);
            let why = absence.map_or("it did not answer", |(_, absence)| &absence.why);
            if self.barred.get(region.as_str()) == Some(&true) {
                self.output(STOPPED_BY_GUARD, region);
                let is_stuck = absence.is_some_and(|(_, absence)| absence.stuck.is_some());
                let fault = if is_stuck {
                    "could not be fenced"
                } else {
                    "does not answer"
                };
                text.push(format!(
                    "{name} {fault} ({why}), and its guard keeps it stopped"
                ));
            } else if op.cloud().is_some()
                && snapshot
                    .state(*id)
                    .is_some_and(|it| it.role != WriteRole::Writer)
            {
                text.push(format!(
                    "{name} accepts no writes, and its commits have yet to be counted"
                ));
            } else if op.provider().is_some() && absence.is_none() {
                text.push(format!("the cluster in {name} has yet to be fenced"));
            } else {
                text.push(format!("{name} could not be fenced: {why}"));
            }
        }

        let Notes {
            took_over, lowered, ..
        } = writer
            .record
            .clone()
            .map(|record| record.notes)
            .unwrap_or_default();
        if lowered.is_some() {
            text.push(format!(
                "{} commits without a synchronous standby until one has caught up",
                op.region
            ));
        }

        let unfenced = plan
            .unfenced
            .iter()
            .map(|id| op.nodes[*id].target.address.clone())
            .collect();
        let owed = Owed::left_by(
            op,
            &Promoted {
                token: writer.promotion(),
                unfenced,
                took_over,
                lowered,
            },
        );
        Ok(self.applied(&text, owed))
    }

    fn headline(&mut self, plan: &AttemptPlan, writer: &ReportedState) -> String {
        let region = &self.task.op.region;
        let timeline = writer.timeline();
        self.output("region", region);
        self.output("timeline", &timeline);
        self.outputs.extend(
            writer
                .promotion()
                .map(|token| (PROMOTION.to_owned(), token.to_string())),
        );
        let how = match plan.how {
            How::Earlier if self.task.call.act == Act::Apply => {
                "was promoted by an earlier attempt"
            }
            How::Handover | How::Takeover | How::Earlier => "was promoted",
            How::Unchanged => "was the writer already",
        };

        match &writer.log {
            Log::Wal { .. } => format!("{region} {how}, on timeline {timeline}"),
            Log::Gtids { executed, .. } => {
                self.output("gtids", executed);
                format!("{region} {how}, by move {timeline}")
            }
            Log::Offsets(_) => format!("{region} {how}, by move {timeline}"),
        }
    }

    fn applied(&mut self, text: &[String], owed: Vec<pointsman_workflow::Owed>) -> Outcome {
        Outcome::applied_owing(text.join("; "), std::mem::take(&mut self.outputs), owed)
    }

    /// Adds to an outcome what the execution has changed so far, and how to undo it.
    pub fn unfinished(&self, mut outcome: Outcome) -> Outcome {
        let op = self.task.op;
        if let (Some(request), Outcome::NotApplied { shut, .. } | Outcome::Unknown { shut, .. }) =
            (&self.request, &mut outcome)
        {
            let fence = self
                .still_shut()
                .unwrap_or_else(|| Shut::since(self.task.now().wall));
            *shut = Some(Box::new(Shut {
                request: Some(request.clone()),
                ..fence
            }));
            return outcome;
        }

        if self.task.call.act == Act::Observe {
            return match (outcome, self.fact.is_some()) {
                (
                    Outcome::NotApplied {
                        reason,
                        retry,
                        effect,
                        ..
                    },
                    true,
                ) => Outcome::NotApplied {
                    reason,
                    retry,
                    shut: self.still_shut().map(Box::new),
                    effect,
                },
                (outcome, _) => outcome,
            };
        }

        let outcome = match outcome {
            Outcome::NotApplied { reason, .. } | Outcome::Unreachable { reason, .. }
                if self.requested && !self.promoted && op.spanning_patroni().is_some() =>
            {
                unknown(format!("Patroni was asked for a switchover, and {reason}"))
            }
            other => other,
        };

        let still_barred = if self.promoted {
            Vec::new()
        } else {
            self.barred.keys().collect()
        };
        let barred = still_barred.into_iter().map(|region| {
            let cluster = &op.cluster;
            let barred = format!("The server in {region} may not be the writer any more");
            if self.requested || self.saw_writer {
                barred
            } else {
                format!("{barred}; `pointsman guard {cluster} {region} --forget` allows it again")
            }
        });
        let retired = if self.promoted { None } else { self.retired };
        let retired = retired.map(|id| {
            format!(
                "{} was shut down for this move, and starts only as a standby: if no other server \
                 was promoted, remove standby.signal from its data directory to start it as a \
                 primary",
                self.name(id)
            )
        });
        let more: Vec<String> = self
            .state(&outcome)
            .into_iter()
            .chain(retired)
            .chain(self.unreplicated.clone())
            .chain(barred)
            .collect();
        let shut = self.still_shut().map(Box::new);
        let add = |reason: String| match more.as_slice() {
            [] => reason,
            more => format!(
                "{}. {}",
                reason.trim_end_matches(['.', ' ']),
                more.join(". ")
            ),
        };

        match outcome {
            Outcome::NotApplied {
                reason,
                retry,
                effect,
                ..
            } => Outcome::NotApplied {
                reason: add(reason),
                retry,
                shut,
                effect,
            },
            Outcome::Unreachable { reason, .. } => Outcome::Unreachable {
                reason: add(reason),
                shut,
            },
            Outcome::Unknown { reason, .. } => Outcome::Unknown {
                reason: add(reason),
                shut,
            },
            Outcome::Stale { reason } => Outcome::Stale {
                reason: add(reason),
            },
            Outcome::Ask {
                question, hazards, ..
            } => {
                let question = more
                    .iter()
                    .fold(question, |question, more| format!("{more}. {question}"));
                Outcome::Ask {
                    question,
                    hazards,
                    shut,
                }
            }
            done @ Outcome::Applied { .. } => done,
        }
    }

    /// The fence that the attempt leaves, or that it leaves none. `None` if that is not known.
    fn still_shut(&self) -> Option<Shut> {
        let nothing = Shut::since(self.since.unwrap_or_else(|| self.task.now().wall));
        if self.promoted || self.fact.is_some() {
            return self.fact.is_some().then(|| Shut {
                promoted: self.fact.clone(),
                ..nothing
            });
        }

        let Some((id, roles)) = self.shut.first_key_value() else {
            let lifted = self.saw_all || matches!(self.given_back, Some(Ok(_)));
            return lifted.then_some(Shut { lifted, ..nothing });
        };

        let region = Some(self.task.op.nodes[*id].region.clone());
        let way_back = if self.demoted.is_some() {
            String::new()
        } else {
            (self.unfence)(roles)
        };
        Some(Shut {
            region,
            way_back,
            ..nothing
        })
    }

    /// Where applications can write, as far as this execution has changed that.
    fn state(&self, outcome: &Outcome) -> Option<String> {
        let op = self.task.op;
        if self.promoted || self.fact.is_some() {
            return Some(format!(
                "{} is promoted; the next attempt does what is left",
                op.region
            ));
        }

        let span = self
            .without_writer()
            .map(|span| show_span(Duration::from_secs(span.as_secs())));
        let span = span.map_or_else(String::new, |span| format!(" for {span}"));
        if let Some(old) = self.demoted.map(|id| self.name(id)) {
            return Some(format!(
                "Applications are without a writer{span}: the demotion of {old} was requested. To \
                 give the role back, cancel this execution, and run the workflow with `--from {} \
                 --to {old}`",
                op.region
            ));
        }

        let kept = match &self.given_back {
            Some(Ok(given_back)) => {
                return Some(format!(
                    "Applications were without a writer{span}: {given_back}"
                ));
            }
            Some(Err(why)) => format!(" They were not let in again: {why}."),
            None => String::new(),
        };

        if self.shut.is_empty() {
            let is_untouched =
                self.remarks.is_empty() && self.barred.is_empty() && op.owed.is_none();
            let is_refused = matches!(
                outcome,
                Outcome::NotApplied {
                    retry: RetryAdvice::Backoff | RetryAdvice::Never,
                    ..
                }
            );
            return (is_untouched && is_refused)
                .then(|| "This attempt has fenced no server".to_owned());
        }

        let who = self.shut.iter().map(|(id, roles)| match roles.as_slice() {
            [] => format!("nobody can write at {}", self.name(*id)),
            roles => format!("{} cannot log in at {}", roles.join(", "), self.name(*id)),
        });
        let way_back = self.shut.iter().map(|(id, roles)| {
            let node = &op.nodes[*id];
            format!(
                "on {} ({}): {};",
                node.region,
                node.target.address,
                (self.unfence)(roles)
            )
        });
        let who = who.collect::<Vec<_>>().join("; ");
        let way_back = way_back.collect::<Vec<_>>().join(" ");
        Some(match op.role {
            DatabaseRole::Writer => format!(
                "Applications are without a writer{span}: {who}.{kept} The next attempt continues \
                 from here; to give the role back instead, {way_back}"
            ),
            _ => format!(
                "The fence was begun, and the next attempt continues: {who}; to remove it instead, \
                 {way_back}"
            ),
        })
    }
}
