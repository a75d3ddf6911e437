//! Decides which regions are barred from having the writer after the sites' etcd has lost its bars.
//!
//! The bars are not part of the sites' copies, so they are derived from the last promotion. A bar
//! makes a guard stop a running primary, so a region is barred only if that stops no server which
//! may be in use.

use std::collections::BTreeSet;

use pointsman_workflow::{DatabaseOp, ExecutionId, NodeFenceRecord, Promotion};

use crate::{ServerId, Snapshot, WriteRole, execution_of};

/// Whether a region needs its bar no longer, because each of its servers is a standby that streams
/// from the only writer, directly or through other standbys.
pub fn may_lift_bar(snapshot: &Snapshot, op: &DatabaseOp, region: &str) -> bool {
    let follows_writer = |id: ServerId| {
        snapshot
            .state(id)
            .is_some_and(|state| !state.is_primary() && snapshot.gains_commits((id, state)))
    };

    let mut servers = (0..op.nodes.len()).filter(|id| op.nodes[*id].region == region);
    snapshot.writers().count() == 1 && servers.all(follows_writer)
}

/// What the daemon has recorded about the writer of one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriterHistory {
    /// The last completed promotion.
    pub promotion: Option<Promotion>,
    /// The writer has been moved since, without an execution.
    pub superseded: bool,
    /// The promotions that an open execution has not completed.
    pub open: Vec<OpenPromotion>,
}

/// A promotion of an open execution that is not completed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenPromotion {
    /// The region that is to get the writer.
    pub region: String,
    /// The execution and the stage.
    pub by: String,
    /// An agent has been called, so the promotion may have happened.
    pub attempted: bool,
}

/// A server, as just observed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObservedServer {
    /// Name of its region.
    pub region: String,
    /// `None` if it does not answer.
    pub role: Option<WriteRole>,
}

/// The changes that make the bars of one cluster match its history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BarPlan {
    /// The region that has the writer, or may have it.
    pub writer: String,
    /// The execution and the stage that have put the writer there.
    pub by: String,
    /// The regions that need a bar.
    pub barred: BTreeSet<String>,
    /// Which bar of the writer's region is removed. A restored snapshot may have brought one back.
    lift: Lift,
}

/// Which bar of the writer's region is out of date.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lift {
    None,
    /// A bar of an execution with a lower number. A later execution may be relying on its own.
    Before(u64),
    Any,
}

impl Lift {
    /// Lifts the bars of executions that are older than the one in `by`.
    fn older_than(by: &str) -> Self {
        execution_number(by).map_or(Self::None, Self::Before)
    }
}

impl BarPlan {
    /// A plan that bars no region yet.
    fn new(writer: &str, by: &str, lift: Lift) -> Self {
        Self {
            writer: writer.to_owned(),
            by: by.to_owned(),
            barred: BTreeSet::new(),
            lift,
        }
    }

    /// Whether a bar of the writer's region is out of date. `by`: the execution and the stage that
    /// it names.
    pub fn lifts(&self, by: &str) -> bool {
        let number = execution_number(by);
        match self.lift {
            Lift::None => false,
            Lift::Before(promotion) => number.is_some_and(|number| number < promotion),
            Lift::Any => true,
        }
    }
}

impl WriterHistory {
    /// Plans the bars; `None` if the writer has never been moved, or its place is unknown.
    ///
    /// `memories`: the records in this cluster's servers. `spares_read_only`: a guard lets a barred
    /// primary run while it is read-only, as with MySQL.
    pub fn plan_bars(
        &self,
        servers: &[ObservedServer],
        memories: &[NodeFenceRecord],
        spares_read_only: bool,
    ) -> Option<BarPlan> {
        let mut plan = self.locate_writer(servers, memories)?;

        // An open execution may give the role back to a fenced server.
        let is_settled = self.open.is_empty();
        let writer_works = accepts_writes(servers, &plan.writer);

        for server in servers {
            let needs_bar = if server.region == plan.writer {
                false
            } else if accepts_writes(servers, &server.region) {
                // Without the promoted writer, an operator may have put this one in its place.
                is_settled && writer_works
            } else {
                match server.role {
                    None => true,
                    Some(WriteRole::Fenced) => is_settled && spares_read_only,
                    Some(WriteRole::Standby | WriteRole::Writer) => false,
                }
            };

            if needs_bar {
                plan.barred.insert(server.region.clone());
            }
        }

        Some(plan)
    }

    /// The region that has the writer or may have it, as a plan that bars no region yet.
    fn locate_writer(
        &self,
        servers: &[ObservedServer],
        memories: &[NodeFenceRecord],
    ) -> Option<BarPlan> {
        // An open promotion may have happened, unless all servers of its region answer as standbys.
        let may_have_happened = |open: &&OpenPromotion| {
            let mut of_region = servers.iter().filter(|server| server.region == open.region);
            open.attempted && of_region.any(|server| server.role != Some(WriteRole::Standby))
        };
        if let Some(open) = self.open.iter().rfind(may_have_happened) {
            let lift = if accepts_writes(servers, &open.region) {
                Lift::older_than(&open.by)
            } else {
                Lift::None
            };
            return Some(BarPlan::new(&open.region, &open.by, lift));
        }

        // If the last writer works and no promotion is open, nothing relies on a bar of its region.
        let mut plan = self.last_writer(servers, memories)?;
        if self.open.is_empty() && accepts_writes(servers, &plan.writer) {
            plan.lift = Lift::Any;
        }
        Some(plan)
    }

    /// The region of the last completed move, as a plan that bars no region yet.
    fn last_writer(
        &self,
        servers: &[ObservedServer],
        memories: &[NodeFenceRecord],
    ) -> Option<BarPlan> {
        // 1. The daemon's record counts, unless a server has a newer one that names another region.
        let newer_record = self.newer_promotion_in_servers(memories);
        if let Some(known) = &self.promotion
            && !self.superseded
            && newer_record.is_none_or(|(region, _)| region == known.region)
        {
            let by = format!("{}/{}", known.execution, known.stage);
            return Some(BarPlan::new(&known.region, &by, Lift::older_than(&by)));
        }

        // 2. The daemon's state is behind.
        if let Some((region, by)) = newer_record {
            return Some(BarPlan::new(region, by, Lift::None));
        }

        // 3. An operator has moved the writer. Its place is known if only one region accepts
        // writes.
        let writers = servers
            .iter()
            .filter(|server| server.role == Some(WriteRole::Writer));
        let regions: BTreeSet<&str> = writers.map(|server| server.region.as_str()).collect();
        if !self.superseded || regions.len() != 1 {
            return None;
        }
        Some(BarPlan::new(
            regions.first()?,
            "an operator's move",
            Lift::None,
        ))
    }

    /// The region and the stage of the newest promotion in the servers' records, if the daemon
    /// knows no promotion, or one with a lower token.
    fn newer_promotion_in_servers<'a>(
        &self,
        memories: &'a [NodeFenceRecord],
    ) -> Option<(&'a str, &'a str)> {
        let mut promotions = Vec::new();
        for memory in memories {
            if let Ok(Some(record)) = &memory.last_move
                && let Some(region) = &record.writer
            {
                promotions.push((record.token, region.as_str(), record.by.as_str()));
            }
        }
        let (token, region, by) = promotions.into_iter().max()?;

        let is_newer = match &self.promotion {
            Some(known) => known.token.is_some_and(|known| known < token),
            None => true,
        };
        is_newer.then_some((region, by))
    }
}

/// Whether a server of the region accepts writes.
fn accepts_writes(servers: &[ObservedServer], region: &str) -> bool {
    servers
        .iter()
        .any(|server| server.region == region && server.role == Some(WriteRole::Writer))
}

/// The number of the execution in a text of the form `execution/stage`.
fn execution_number(by: &str) -> Option<u64> {
    ExecutionId(execution_of(by).to_owned()).number()
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Timestamp, Token};
    use pointsman_workflow::Fence;

    use super::*;

    /// One group of letters for each of the regions `a`, `b`, `c`, and one letter for each server:
    /// `w` writes, `f` is fenced, `s` is a standby, `-` is silent.
    fn servers(letters: &str) -> Vec<ObservedServer> {
        let roles = [
            ('w', WriteRole::Writer),
            ('f', WriteRole::Fenced),
            ('s', WriteRole::Standby),
        ];
        let role = move |letter| {
            roles
                .iter()
                .find(|(known, _)| *known == letter)
                .map(|(_, role)| *role)
        };
        let regions = letters.split(' ').zip(["a", "b", "c"]);
        let each = regions
            .flat_map(|(word, region)| word.chars().map(move |letter| (region, role(letter))));
        each.map(|(region, role)| ObservedServer {
            region: region.to_owned(),
            role,
        })
        .collect()
    }

    /// Execution 20 has promoted `b`.
    fn promoted() -> WriterHistory {
        let promotion = Promotion {
            occasion: Default::default(),
            execution: ExecutionId::new("move", 20, "abcd"),
            stage: "promote".to_owned(),
            region: "b".to_owned(),
            server: None,
            token: Some(Token {
                epoch: 2,
                index: 21,
            }),
        };
        WriterHistory {
            promotion: Some(promotion),
            ..WriterHistory::default()
        }
    }

    /// Execution 30 is moving the writer on to `c`.
    fn moving(attempted: bool) -> WriterHistory {
        let open = OpenPromotion {
            region: "c".to_owned(),
            by: "move-30-abcd/promote".to_owned(),
            attempted,
        };
        WriterHistory {
            open: vec![open],
            ..promoted()
        }
    }

    fn barred(plan: Option<BarPlan>) -> String {
        plan.into_iter().flat_map(|plan| plan.barred).collect()
    }

    #[test]
    fn a_bar_stops_no_server_that_may_be_in_use() {
        let superseded = WriterHistory {
            superseded: true,
            ..promoted()
        };

        // History, servers → barred regions with PostgreSQL, and with MySQL.
        let table = [
            (WriterHistory::default(), "w - -", ["", ""]),
            (promoted(), "- w s", ["a", "a"]),
            (promoted(), "- - -", ["ac", "ac"]),
            (promoted(), "s- w- s", ["a", "a"]),
            (promoted(), "f w s", ["", "a"]),
            (promoted(), "w w s", ["a", "a"]),
            (promoted(), "w - -", ["c", "c"]),
            (superseded.clone(), "w - s", ["b", "b"]),
            (superseded.clone(), "- - s", ["", ""]),
            (superseded, "w w -", ["", ""]),
            (moving(false), "- - -", ["ac", "ac"]),
            (moving(true), "- - s", ["a", "a"]),
            (moving(true), "- - w", ["ab", "ab"]),
            (moving(true), "- - -", ["ab", "ab"]),
            (moving(true), "s w -", ["", ""]),
            (moving(true), "s f -", ["", ""]),
        ];
        for (history, letters, expected) in table {
            let plans =
                [false, true].map(|mysql| barred(history.plan_bars(&servers(letters), &[], mysql)));
            assert_eq!(plans, expected, "{letters}: {history:?}");
        }
    }

    #[test]
    fn only_a_newer_record_in_a_server_overrules_the_daemon() {
        let plan = |history: WriterHistory, epoch| {
            let token = Token { epoch, index: 5 };
            let writer = Some("c".to_owned());
            let fence = Fence {
                token,
                by: "move-4-abcd/promote".to_owned(),
                writer,
                since: Timestamp::UNIX_EPOCH,
            };
            let memory = NodeFenceRecord {
                cluster: "db".to_owned(),
                region: "a".to_owned(),
                last_move: Ok(Some(fence)),
            };
            barred(history.plan_bars(&servers("s - -"), &[memory], false))
        };

        assert_eq!(plan(promoted(), 1), "c");
        assert_eq!(plan(promoted(), 3), "b");
        assert_eq!(plan(WriterHistory::default(), 1), "b");
        assert_eq!(
            plan(
                WriterHistory {
                    superseded: true,
                    ..promoted()
                },
                1
            ),
            ""
        );
    }

    #[test]
    fn a_bar_that_a_later_execution_may_rely_on_stays() {
        // History, servers → whether the writer's bar is lifted if execution 10, or 30, has set it.
        let table = [
            (promoted(), "- w s", [true, true]),
            (promoted(), "- - s", [true, false]),
            (moving(true), "- w s", [true, false]),
            (moving(true), "- - w", [true, false]),
            (moving(true), "- - -", [false, false]),
        ];
        for (history, letters, lifted) in table {
            let plan = history.plan_bars(&servers(letters), &[], false).unwrap();
            let lifts = [10, 30].map(|number| plan.lifts(&format!("move-{number}-abcd/promote")));
            assert_eq!(lifts, lifted, "{letters}: {history:?}");
        }
    }
}
