//! Decides which regions are barred from having the writer after the sites' etcd has lost its bars.
//!
//! The bars are not part of the sites' copies, so they are derived from the last promotion. A bar
//! makes a guard stop a running primary, so a region is barred only if that stops no server which
//! may be in use.

use std::collections::BTreeSet;

use pointsman_workflow::{DatabaseOp, ExecutionId, NodeFenceRecord, Promotion};

use crate::{Snapshot, WriteRole, execution_of};

/// Whether a region needs its bar no longer, because each of its servers is a standby that streams
/// from the only writer, directly or through other standbys.
pub fn may_lift_bar(snapshot: &Snapshot, op: &DatabaseOp, region: &str) -> bool {
    let writers = snapshot
        .reachable()
        .filter(|(_, state)| state.role == WriteRole::Writer);
    let follows_writer = |id| {
        snapshot.state(id).is_some_and(|state| {
            state.role == WriteRole::Standby && snapshot.gains_commits((id, state))
        })
    };

    let mut servers = (0..op.nodes.len()).filter(|id| op.nodes[*id].region == region);
    writers.count() == 1 && servers.all(follows_writer)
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

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lift {
    None,
    /// A bar of an execution with a lower number. A later execution may be relying on its own.
    Before(u64),
    Any,
}

impl BarPlan {
    /// Whether a bar of the writer's region is out of date. `by`: the execution and the stage that
    /// it names.
    pub fn lifts(&self, by: &str) -> bool {
        let number = ExecutionId(execution_of(by).to_owned()).number();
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
        let has = |region: &str, role| {
            servers
                .iter()
                .any(|it| it.region == region && it.role == role)
        };
        let writes = |region: &str| has(region, Some(WriteRole::Writer));
        let may_be_promoted = |region: &str| {
            servers
                .iter()
                .any(|it| it.region == region && it.role != Some(WriteRole::Standby))
        };
        let in_doubt = self
            .open
            .iter()
            .rfind(|open| open.attempted && may_be_promoted(&open.region));
        let (writer, by, lift) = match in_doubt {
            Some(open) => {
                let lift = if writes(&open.region) {
                    before(&open.by)
                } else {
                    Lift::None
                };
                (open.region.clone(), open.by.clone(), lift)
            }
            None => match self.last_writer(servers, memories)? {
                (writer, by, _) if self.open.is_empty() && writes(&writer) => {
                    (writer, by, Lift::Any)
                }
                other => other,
            },
        };

        let needs_bar = |region: &str| {
            if writes(region) {
                // Without the promoted writer, an operator may have put this one in its place.
                self.open.is_empty() && writes(&writer)
            } else {
                // An open execution may give the role back to a fenced server.
                has(region, None)
                    || (spares_read_only
                        && self.open.is_empty()
                        && has(region, Some(WriteRole::Fenced)))
            }
        };

        let regions = servers.iter().map(|server| &server.region);
        let barred = regions
            .filter(|region| **region != writer && needs_bar(region))
            .cloned()
            .collect();
        Some(BarPlan {
            writer,
            by,
            barred,
            lift,
        })
    }

    /// The region of the last promotion, and the stage that made it. The servers' records take
    /// precedence if the daemon's state is behind.
    fn last_writer(
        &self,
        servers: &[ObservedServer],
        memories: &[NodeFenceRecord],
    ) -> Option<(String, String, Lift)> {
        let records = memories
            .iter()
            .filter_map(|memory| memory.last_move.as_ref().ok()?.as_ref());
        let newest = records
            .filter_map(|it| Some((it.token, it.writer.as_ref()?, &it.by)))
            .max();
        let newer = newest.filter(|(token, ..)| {
            self.promotion
                .as_ref()
                .is_none_or(|known| known.token.is_some_and(|known| known < *token))
        });
        let current = if self.superseded {
            None
        } else {
            self.promotion.as_ref()
        };
        match (current, newer) {
            (Some(known), _) if newer.is_none_or(|(_, region, _)| *region == known.region) => {
                let by = format!("{}/{}", known.execution, known.stage);
                Some((known.region.clone(), by.clone(), before(&by)))
            }
            (_, Some((_, region, by))) => Some((region.clone(), by.clone(), Lift::None)),
            _ => {
                let writers = servers
                    .iter()
                    .filter(|server| server.role == Some(WriteRole::Writer));
                let mut regions: BTreeSet<_> =
                    writers.map(|server| server.region.clone()).collect();
                let only = regions.pop_first()?;
                if !self.superseded || !regions.is_empty() {
                    return None;
                }

                Some((only, "an operator's move".to_owned(), Lift::None))
            }
        }
    }
}

fn before(by: &str) -> Lift {
    ExecutionId(execution_of(by).to_owned())
        .number()
        .map_or(Lift::None, Lift::Before)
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
