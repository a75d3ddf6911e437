//! One line that sums up an execution: who can write now, or who gets the traffic; since when
//! nobody can; and the command that leads back.
//!
//! It rests on current observations, and where those are missing on what all stages and attempts
//! have reported. An agent's newest text covers only its last attempt.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use super::execution::Execution;
use super::prompt::{quoted, run};
use super::reason::moment;
use super::seen::{NodeRole, Seen, SeenDatabase, SeenService};
use super::stage::{Phase, Settled, Stage};
use super::{DatabaseOp, DatabaseRole, ExecutionView, Op, Outcome, Promotion, State};

/// What an execution moves, and what all its attempts have achieved so far.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Move {
    /// The database or service that is moved.
    pub what: Moved,
    /// The regions that it moves to.
    pub to: Vec<String>,
    /// When the move was done; `None` if it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done: Option<Timestamp>,
    /// Applications that an attempt has shut out of a database and that were not let in again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shut: Option<Shut>,
    /// The region whose old writer could not be fenced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfenced: Option<String>,
    /// For how many seconds nobody could write, as the agent reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<String>,
    /// The last promotion that was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
}

/// What is moved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Moved {
    /// The writer role of a database.
    Database(String),
    /// The traffic of a service.
    Service(String),
}

/// Applications that an attempt has shut out of their database.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shut {
    /// They have been shut out since this time at the latest.
    pub since: Timestamp,
    /// Region of the database node, if the agent reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// SQL statements that let them in again, if the agent reported them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub way_back: String,
    /// The agent has seen that they can write again. An answer that merely names no fence does not prove that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lifted: bool,
}

impl Shut {
    /// What an outcome says about applications that are shut out, whether the attempt succeeded or not.
    pub(super) fn told(outcome: &Outcome, op: &Op, words: &str, at: Timestamp) -> Option<Self> {
        let database = op.database()?;
        if let Outcome::Applied { outputs, .. } = outcome {
            let fenced = database.role == DatabaseRole::Reader && has_fenced(outputs);
            let region = Some(database.region.clone());
            return fenced.then(|| Self { since: at, region, way_back: String::new(), lifted: false });
        }
        match outcome.shut() {
            Some(shut) => Some(shut.clone()),
            None => Self::from_text(database, words, at),
        }
    }

    /// Journals and agents of release 0.1 report a fence only in the outcome's text.
    fn from_text(database: &DatabaseOp, words: &str, at: Timestamp) -> Option<Self> {
        let statements = words.split(ALTER).skip(1).filter_map(|rest| {
            let role = &rest[..identifier(rest)];
            rest[role.len()..].starts_with(LOGIN).then(|| format!("{ALTER}{role}{LOGIN}"))
        });
        let unlocked = words.contains(WRITES_ON).then(|| WRITES_ON.to_owned());
        let way_back = statements.chain(unlocked).collect::<Vec<_>>().join("; ");
        let named = |region: &&str| {
            let before = |statement: &&str| words.contains(&format!("{region}: {statement}"));
            [ALTER, WRITES_ON].iter().any(before) || words.contains(&format!("on {region} ("))
        };
        let regions = database.nodes.iter().map(|node| node.region.as_str());
        let region = regions.into_iter().find(named).map(str::to_owned);
        (!way_back.is_empty()).then_some(Self { since: at, region, way_back, lifted: false })
    }
}

/// Start and end of a statement that gives a role its login back.
const ALTER: &str = "ALTER ROLE ";
const LOGIN: &str = " LOGIN";

/// The statement that lets applications of MySQL or MariaDB write again.
const WRITES_ON: &str = "SET GLOBAL read_only = OFF";

/// The length of the SQL identifier that a text begins with.
fn identifier(text: &str) -> usize {
    let Some(quoted) = text.strip_prefix('"') else {
        return text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
    };
    // A quote within it is doubled.
    let mut ends = quoted.match_indices('"').map(|(at, _)| at);
    while let Some(at) = ends.next() {
        if !quoted[at + 1..].starts_with('"') {
            return at + 2;
        }
        ends.next();
    }
    text.len()
}

/// Whether a stage with these outputs has put up a fence: they have its position in the log, of PostgreSQL or of MySQL.
pub(super) fn has_fenced(outputs: &BTreeMap<String, String>) -> bool {
    ["fence_lsn", "fence_gtids"].iter().any(|name| outputs.contains_key(*name))
}
/// Output of a promotion: for how many seconds nobody could write.
const GAP: &str = "seconds_without_writer";
/// Output of a promotion: the region whose writer was stopped by its guard.
pub const STOPPED_BY_GUARD: &str = "stopped_by_guard";
/// Output of a promotion: the token under which the database records it, as `EPOCH.INDEX`.
pub const PROMOTION: &str = "promotion";
/// Output of a promotion or a fence: how many transactions of the replaced servers the new writer lacks.
pub const LOST_TRANSACTIONS: &str = "lost_transactions";
/// Output beside [`LOST_TRANSACTIONS`] if that count is only a lower bound.
pub const LOST_AT_LEAST: &str = "lost_count_is_lower_bound";

impl Execution {
    /// The databases and services that it moves.
    pub fn moves(&self) -> Vec<Move> {
        let mut moves: Vec<Move> = Vec::new();
        for (position, stage) in self.main().enumerate() {
            let done = matches!(stage.phase, Phase::Settled(Settled::Applied | Settled::Vouched));
            let done = stage.ended.filter(|_| done && !self.was_undone(position));
            match stage.plan.op.itself() {
                Op::Database(op) => {
                    let what = Moved::Database(op.cluster.clone());
                    let known = moves.iter().position(|known| known.what == what);
                    let at = known.unwrap_or_else(|| {
                        let unfenced = None;
                        moves.push(Move {
                            what,
                            to: Vec::new(),
                            done: None,
                            shut: None,
                            unfenced,
                            gap: None,
                            promotion: None,
                        });
                        moves.len() - 1
                    });
                    moves[at].add(stage, op.role, &op.region, done);
                }
                Op::Dial(op) => {
                    let to = op.shares.iter().filter(|(_, share)| **share > 0);
                    let to: Vec<String> = to.map(|(region, _)| region.clone()).collect();
                    moves.extend(op.services().map(|service| {
                        let what = Moved::Service(service.to_owned());
                        Move {
                            what,
                            to: to.clone(),
                            done,
                            shut: None,
                            unfenced: None,
                            gap: None,
                            promotion: None,
                        }
                    }));
                }
                _ => {}
            }
        }
        for (cluster, promotion) in self.promotions() {
            let own =
                moves.iter_mut().find(|each| matches!(&each.what, Moved::Database(name) if name == cluster));
            own.into_iter().for_each(|each| each.promotion = Some(promotion.clone()));
        }
        moves
    }
}

impl Move {
    fn add(&mut self, stage: &Stage, role: DatabaseRole, region: &str, done: Option<Timestamp>) {
        if role == DatabaseRole::Writer {
            self.to = vec![region.to_owned()];
            self.done = done;
            self.gap = stage.outputs.get(GAP).cloned();
            let unfenced = stage.left_unfenced.clone();
            self.unfenced = unfenced.filter(|_| !stage.outputs.contains_key(STOPPED_BY_GUARD));
        }
        let earlier = self.shut.take();
        self.shut = match (earlier, stage.shut.clone()) {
            (Some(earlier), Some(later)) => Some(Shut { since: earlier.since.min(later.since), ..later }),
            (earlier, later) => earlier.or(later),
        };
        // The promotion lets applications in at the new writer.
        if self.done.is_some() {
            self.shut = None;
        }
    }
}

/// Returns the line; it is empty if the execution moves nothing.
pub fn headline(view: &ExecutionView, seen: &Seen) -> String {
    let databases: Vec<_> = view
        .moves
        .iter()
        .filter_map(|each| match &each.what {
            Moved::Database(name) => Some(database(name, each, seen, view)),
            Moved::Service(_) => None,
        })
        .collect();
    if !databases.is_empty() {
        return databases.join(". ");
    }
    // A service that moves in steps has several moves: the last one that was made speaks for all, or else the last one.
    let last =
        |what: &Moved| view.moves.iter().filter(|each| each.what == *what).max_by_key(|each| each.done);
    let mut lines: Vec<String> = Vec::new();
    for each in &view.moves {
        let (Moved::Service(name), Some(last)) = (&each.what, last(&each.what)) else { continue };
        if std::ptr::eq(each, last) {
            lines.push(service(name, each, seen, view));
        }
    }
    lines.join(". ")
}

fn database(name: &str, each: &Move, all: &Seen, view: &ExecutionView) -> String {
    // Observations that are older than the last attempt's result do not show it.
    let news = each.done.max(each.shut.as_ref().map(|shut| shut.since));
    let Some(seen) = all.databases.get(name).filter(|seen| seen.asked > news) else {
        return unseen(name, each, all, view);
    };
    let writers: Vec<_> = seen.writers().collect();
    match writers.as_slice() {
        [(region, writer)] => {
            let gap = match &each.gap {
                Some(gap) if each.to.iter().any(|to| to == region) => {
                    format!("; for {gap} s before that nobody could")
                }
                _ => String::new(),
            };
            let since = moment(writer.since);
            // An old writer that has answered since the move is fenced, or will be in a moment.
            let out_of_sight = |old: &&str| {
                let node = seen.nodes.get(*old);
                node.is_some_and(|node| node.role == NodeRole::Silent && Some(node.since) <= each.done)
            };
            let old = each.unfenced.as_deref().filter(out_of_sight).map(unfenced).unwrap_or_default();
            format!("Applications can write to `{name}` in {region} since {since}{gap}{old}")
        }
        [] => nobody(name, each, (seen, all), view),
        several => {
            let regions: Vec<_> = several.iter().map(|(region, _)| *region).collect();
            format!(
                "`{name}` has more than one writer, in {}: what is written in one of them will be lost",
                regions.join(" and ")
            )
        }
    }
}

fn unfenced(old: &str) -> String {
    format!("; {old} could not be fenced, and whoever reaches it may still write there")
}

fn nobody(name: &str, each: &Move, (seen, all): (&SeenDatabase, &Seen), view: &ExecutionView) -> String {
    let shut_in =
        |region: &str| each.shut.as_ref().is_some_and(|shut| shut.region.as_deref() == Some(region));
    let mut hidden = false;
    let nodes = seen.nodes.iter().map(|(region, node)| match node.role {
        NodeRole::Silent if shut_in(region) => format!("{region} was fenced and does not answer"),
        role => {
            hidden |= role == NodeRole::Silent;
            format!("{region} {}", role.words())
        }
    });
    let nodes = nodes.collect::<Vec<_>>().join(", ");
    let since = seen.nobody_since.map_or_else(String::new, |since| format!(" since {}", moment(since)));
    let who = match hidden {
        false => format!("Nobody can write to `{name}`{since}: {nodes}"),
        true => format!("Nobody who can be seen writes to `{name}`{since}: {nodes}"),
    };
    // Running the move again would lead to the server that has just gone silent.
    let is_silent =
        seen.nodes.iter().any(|(region, node)| each.to.contains(region) && node.role == NodeRole::Silent);
    if is_silent && view.state.is_over() && each.done.is_some() {
        return who;
    }
    format!("{who}{}", back(each, all, view))
}

/// The line for a database without current observations: what the attempts have reported.
fn unseen(name: &str, each: &Move, all: &Seen, view: &ExecutionView) -> String {
    let to = each.to.join(", ");
    match (&each.done, &each.shut) {
        (Some(done), _) => {
            let old = each.unfenced.as_deref().map(unfenced).unwrap_or_default();
            format!("{to} was made the writer of `{name}` at {}{old}", moment(*done))
        }
        (None, Some(shut)) => {
            let place = shut.region.as_ref().map_or_else(String::new, |region| format!(" in {region}"));
            let since = moment(shut.since);
            let who = format!(
                "Applications were shut out of `{name}`{place} at {since}, and nobody else was made its writer"
            );
            format!("{who}{}", back(each, all, view))
        }
        (None, None) => format!("The writer of `{name}` was not moved"),
    }
}

fn service(name: &str, each: &Move, seen: &Seen, view: &ExecutionView) -> String {
    let Some(SeenService { regions, .. }) = seen.services.get(name) else {
        return match each.done {
            Some(done) => {
                format!("Clients of `{name}` were sent to {} at {}", each.to.join(", "), moment(done))
            }
            None => format!("The clients of `{name}` were not moved"),
        };
    };
    let lost: BTreeMap<_, _> = regions
        .iter()
        .filter_map(|region| Some((region, seen.regions.get(region).filter(|seen| !seen.health.serves())?)))
        .collect();
    let words = regions.iter().map(|region| match lost.get(region) {
        Some(lost) => format!("{region}, which is {} since {}", lost.health, moment(lost.since)),
        None => region.clone(),
    });
    let words = words.collect::<Vec<_>>().join(" and ");
    match (regions.is_empty(), lost.is_empty()) {
        (true, _) => format!("Clients of `{name}` are sent nowhere{}", back(each, seen, view)),
        (false, true) => format!("Clients of `{name}` are sent to {words}"),
        (false, false) => format!("Clients of `{name}` are sent to {words}{}", back(each, seen, view)),
    }
}

/// The commands that lead back, each as a sentence of its own. None leads to a region that is lost.
fn back(each: &Move, seen: &Seen, view: &ExecutionView) -> String {
    let is_lost = |region: &str| seen.regions.get(region).is_some_and(|seen| !seen.health.serves());
    let mut ways = Vec::new();
    match view.decisions.iter().flat_map(|decision| &decision.commands).next() {
        Some(command) => ways.push(format!("To continue: {command}")),
        None if view.state.is_over() => match (&each.what, each.to.first()) {
            (Moved::Service(_), Some(to)) if is_lost(to) => {}
            (Moved::Service(name), Some(to)) => ways.push(format!(
                "To send them to {to}: pointsman dial {} {}=100 --reason \"…\"",
                quoted(name),
                quoted(to)
            )),
            _ if is_lost(&view.activate) => {}
            _ => ways
                .push(format!("To run it again: {}", run(&view.workflow, &view.deactivate, &view.activate))),
        },
        None if view.state == State::Paused => {}
        None => ways.push("It is being worked on".to_owned()),
    }
    if let Some(Shut { region, way_back, .. }) = each.shut.as_ref().filter(|shut| !shut.way_back.is_empty()) {
        let place = region.as_ref().map_or_else(String::new, |region| format!(" in {region}"));
        ways.push(format!("This lets applications in again{place}, if nobody else was promoted: {way_back}"));
    }
    ways.iter().map(|way| format!(". {way}")).collect()
}
