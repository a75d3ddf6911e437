//! Texts for operators: what they must know to decide, and what was left half done.

use tokio_postgres::types::PgLsn;

use std::time::Duration;

use super::fence::Begun;
use super::node::{Facts, Missing, Node};
use super::receivers::{Connected, Heard};
use super::record::{Record, Stage, quoted, shut_out};
use super::risk::{AHEAD, Doubts, GREAT_LOSS, Situation, UNKNOWN_LOSS};
use super::{Task, stopped};
use crate::agent::Step;
use crate::base::{Timestamp, show_span};
use crate::config::LagUnit;
use crate::io::Clock;
use crate::workflow::Outcome;

/// How many bytes of log lie between two positions; zero if `to` lies before.
pub(super) fn bytes_between(from: PgLsn, to: PgLsn) -> u64 {
    u64::from(to).saturating_sub(u64::from(from))
}

/// So much of a log, in its unit.
pub(super) fn amount(count: u64, unit: LagUnit) -> String {
    match (count, unit) {
        (_, LagUnit::Bytes) => format!("{count} bytes"),
        (1, _) => "1 transaction".to_owned(),
        _ => format!("{count} transactions"),
    }
}

/// The question to the operator: everything that is known about a promotion past old writers that cannot be fenced.
pub(super) fn question(task: &Task, scene: &impl Situation, heard: &Heard, doubts: &Doubts) -> String {
    let (new, suspects) = (scene.new_region(), scene.missing());
    let mut words = Vec::new();
    for Missing { spec, failure } in suspects {
        words.push(format!("{} cannot be reached to be fenced: {}.", task.op.name_of(spec), failure.words));
    }
    match heard {
        Heard::Nothing => {}
        Heard::Lives(connected) => words.push(connected.words()),
        Heard::Silence(connected) => words.extend(connected.iter().map(Connected::words)),
    }
    if let [first, ..] = task.in_other_regions(suspects).as_slice() {
        words.push(match scene.fenced_before() {
            Some(record) => format!(
                "{} was fenced at {}, and {new} has replayed that fence: unless somebody has let its applications in again since, nothing can be written there and nothing is lost.",
                record.region, record.since
            ),
            None if doubts.guarded => {
                format!("It has a guard, which stops it before {new} is promoted.")
            }
            None => format!(
                "If it is alive, applications that reach it go on writing there until it is fenced, and what they write is lost when {} follows {new}.",
                first.spec.region
            ),
        });
        words.extend(lost(task, new, doubts));
    }
    if suspects.iter().any(|suspect| suspect.spec.region != suspects[0].spec.region) {
        words.push(
            "Nodes in more than one region cannot be reached: this site itself may be cut off.".to_owned(),
        );
    }
    for own in suspects.iter().filter(|suspect| suspect.spec.region == new) {
        let name = task.op.name_of(&own.spec);
        words.push(format!(
            "{name} will never be fenced: make sure that it is a standby, or stays down. If it was promoted, all that was written there is lost."
        ));
    }
    words.push(scene.standing());
    if let Some((ahead, more)) = &doubts.ahead {
        words.push(format!(
            "{ahead} has received {} {AHEAD} {new}: promoting {new} loses them.",
            amount(*more, task.op.unit())
        ));
    }
    words.push(format!("Make {new} the writer of `{}`?", task.op.cluster));
    words.join(" ")
}

/// What would be lost, and whether that is more than is allowed without asking.
fn lost(task: &Task, new: &str, doubts: &Doubts) -> Option<String> {
    let most = task.op.maximum_lag;
    match (&doubts.loss, doubts.loses) {
        (Some(loss), false) => Some(format!("If {new} is promoted, {}.", loss.words(&task.op, new))),
        (Some(loss), true) => Some(format!(
            "If {new} is promoted, {}. {GREAT_LOSS} (maximum_lag_on_failover is {}, maximum_lag_time_on_failover {}).",
            loss.words(&task.op, new),
            most.size(task.op.unit()),
            show_span(most.time)
        )),
        (None, true) => Some(format!("{UNKNOWN_LOSS}: no position of the old writer's log is known.")),
        (None, false) => None,
    }
}

/// The question to the operator when a node is a primary, and other nodes that could be the writer do not answer.
/// `what` says so, after the region's name.
pub(super) fn question_primary(
    task: &Task,
    what: &str,
    record: Option<&Record>,
    missing: &[Missing],
) -> String {
    let region = &task.op.region;
    let mut words: Vec<String> = missing
        .iter()
        .map(|Missing { spec, failure }| {
            format!("{} cannot be asked: {}.", task.op.name_of(spec), failure.words)
        })
        .collect();
    words.push(format!("{region} {what}."));
    if let Some(record) = record.filter(|record| record.stage != Stage::Writer) {
        words.push(format!(
            "{} fenced it at {}: applications cannot write there now.",
            record.key, record.since
        ));
    }
    words.push(format!(
        "If {} was made the writer since, {region} was left behind: what is written there then is lost, and what was written elsewhere is missing.",
        task.op.name_of(&missing[0].spec)
    ));
    words.push(format!("Take {region} for the writer of `{}`?", task.op.cluster));
    words.join(" ")
}

/// How far a standby is behind, as far as it can know that.
pub(super) fn lag(region: &str, facts: &Facts) -> String {
    let waiting = bytes_between(facts.replayed, facts.received);
    let mut words = match waiting {
        0 => format!("{region} has replayed everything it received ({})", facts.received),
        n => format!("{region} has received up to {} and has {n} bytes of it yet to replay", facts.received),
    };
    match &facts.receiver {
        None => words.push_str("; it has no connection to the writer"),
        Some(receiver) => match receiver.told.zip(receiver.heard_ago) {
            Some((told, ago)) => {
                let (missing, ago) = (bytes_between(facts.received, told), ago.as_secs());
                words.push_str(&format!("; {ago}s ago the writer was {missing} bytes ahead of that"));
            }
            None => words.push_str("; how far the writer was, only a member of pg_monitor may see"),
        },
    }
    if let Some(commit) = &facts.last_commit {
        words.push_str(&format!("; the last transaction it has replayed was committed at {commit}"));
    }
    words.push('.');
    words
}

/// What this execution has changed so far, which must be part of every outcome's text.
#[derive(Clone, Default, Debug)]
pub(super) struct Progress {
    /// Nodes whose applications have lost their login, by this attempt or an earlier one of the same execution.
    pub begun: Begun,
    /// Since when applications have been without a writer.
    pub since: Option<Timestamp>,
    /// The promotion was requested, and may happen even if this attempt ends.
    pub promoting: bool,
    /// The promotion is done.
    pub promoted: bool,
    /// Which roles got their login back at the old writer, and where.
    pub given_back: Option<String>,
    /// Why no role got its login back at the old writer.
    pub not_given_back: Option<String>,
}

impl Progress {
    /// Finds what earlier attempts of the same execution have left.
    pub(super) async fn find(&mut self, task: &Task, nodes: &[Node]) -> Step<()> {
        for node in nodes.iter().filter(|node| !node.facts.in_recovery) {
            let ours = node
                .record
                .as_ref()
                .filter(|record| record.is_of(&task.call) && record.stage != Stage::Writer);
            let Some(record) = ours else { continue };
            let shut = shut_out(node, task).await;
            let shut = shut.map_err(|error| stopped(&format!("cannot look at {}", node.region()), &error))?;
            if !shut.is_empty() {
                self.begun.nodes.push((node.region().to_owned(), shut));
                self.since = Some(record.since);
            }
        }
        Ok(())
    }

    /// Adds to an outcome from before the fence that nothing was changed, if that is so.
    pub(super) fn nothing(&self, writer: &str, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::NotApplied { reason, retry, .. } if self.begun.nodes.is_empty() => Outcome::NotApplied {
                reason: format!("{reason} {writer} was not fenced, and nothing was changed"),
                retry,
                shut: None,
            },
            other => other,
        }
    }

    /// Adds to an outcome which applications are without a writer, and how to let them in again.
    pub(super) fn explain(&self, task: &Task, outcome: Outcome) -> Outcome {
        let barred = task.barred.get().filter(|_| !self.promoted).map(|region| {
            let cluster = &task.op.cluster;
            format!("The server in {region} may not be the writer any more; `pointsman guard {cluster} {region} --forget` allows it again")
        });
        let more: Vec<String> = self.words(task).into_iter().chain(barred).collect();
        if more.is_empty() {
            return outcome;
        }
        let more = more.join(". ");
        let add = |reason: String| format!("{}. {more}", reason.trim_end_matches(['.', ' ']));
        match outcome {
            Outcome::NotApplied { reason, retry, .. } => {
                Outcome::NotApplied { reason: add(reason), retry, shut: None }
            }
            Outcome::Unreachable { reason, .. } => Outcome::Unreachable { reason: add(reason), shut: None },
            Outcome::Unknown { reason, .. } => Outcome::Unknown { reason: add(reason), shut: None },
            Outcome::Stale { reason } => Outcome::Stale { reason: add(reason) },
            Outcome::Ask { question, .. } => {
                Outcome::Ask { question: format!("{more} {question}"), hazards: Vec::new(), shut: None }
            }
            done @ Outcome::Applied { .. } => done,
        }
    }

    fn words(&self, task: &Task) -> Option<String> {
        let region = &task.op.region;
        if self.promoted {
            return Some(format!(
                "{region} is promoted; what is left to do there is done by the next attempt"
            ));
        }
        let since = self.since.map_or_else(String::new, |since| {
            let ago = Duration::try_from(Clock.now().wall.duration_since(since)).unwrap_or_default();
            format!(" for {}", show_span(Duration::from_secs(ago.as_secs())))
        });
        if let Some(given_back) = &self.given_back {
            return Some(format!("Applications were without a writer{since}: {given_back}"));
        }
        if self.begun.nodes.is_empty() {
            return None;
        }
        let why = self
            .not_given_back
            .as_ref()
            .map_or(String::new(), |why| format!(" They were not let in again where they were: {why}."));
        Some(format!(
            "Applications are without a writer{since}: {}.{why} Another attempt goes on from here; to give the old writer back instead, {}",
            self.begun.who(),
            self.begun.way_back(task)
        ))
    }
}

impl Begun {
    /// Which roles cannot log in, and where.
    pub(super) fn who(&self) -> String {
        let each = self.nodes.iter().map(|(region, roles)| match roles.as_slice() {
            // MySQL shuts out writes, whoever makes them.
            [] => format!("nobody can write at {region}"),
            roles => format!("{} cannot log in at {region}", roles.join(", ")),
        });
        each.collect::<Vec<_>>().join("; ")
    }

    /// The statements that let these roles in again.
    pub(super) fn way_back(&self, task: &Task) -> String {
        let each = self.nodes.iter().map(|(region, roles)| {
            let alters: Vec<_> = match task.op.mysql {
                Some(_) => vec!["SET GLOBAL read_only = OFF;".to_owned()],
                None => roles.iter().map(|role| format!("ALTER ROLE {} LOGIN;", quoted(role))).collect(),
            };
            let node = task.op.nodes.iter().find(|node| node.region == *region);
            let address = match (node, &task.op.patroni) {
                (Some(node), None) => format!(" ({})", node.target.address),
                (Some(_), Some(_)) => " (Patroni's leader there)".to_owned(),
                (None, _) => String::new(),
            };
            format!("on {region}{address}: {}", alters.join(" "))
        });
        each.collect::<Vec<_>>().join(" And ")
    }
}
