//! Finds the command that fixes a problem of a database. It passes the same guards as an operator's
//! order, so the daemon accepts it in the current state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_order::{EvenIf, OrderGuard, OrderKind, command};
use pointsman_routing::return_triggers;
use pointsman_workflow::{
    DatabaseRole, ExecutionId, Gate, Moved, NodeRole, OrderVerb, Plan, Subject,
};

use crate::Event;
use crate::databases::alerts::AlertChange;
use crate::databases::database::Database;
use crate::databases::{AlertKind, AlertView, Problem, Route, describe};
use crate::events::database::DatabaseEvent;
use crate::safety::refusal::{BlockerKind, overriding_all};
use crate::safety::workflow_start::Initiator;
use crate::situation::Situation;
use crate::workflows::planner::Planner;

/// Maximum number of workflows that are tried for one move.
const WORKFLOWS_MAX: usize = 8;

/// What an operator can do.
struct Remedy {
    /// A sentence that leads up to the order.
    advice: String,
    order: Option<Box<OrderKind>>,
}

impl Remedy {
    fn order(advice: String, order: OrderKind) -> Self {
        Self {
            advice,
            order: Some(Box::new(order)),
        }
    }

    fn none(advice: String) -> Self {
        Self {
            advice,
            order: None,
        }
    }
}

fn run(plan: Plan) -> OrderKind {
    OrderKind::Run {
        workflow: plan.workflow,
        activate: Some(plan.activate),
        deactivate: plan.deactivate,
        parameters: BTreeMap::new(),
        even_if: EvenIf::default(),
    }
}

fn drop_slots(database: &Database, slots: &[(usize, Vec<String>)]) -> Remedy {
    let each = slots.iter().map(|(server, names)| {
        let statements = names.iter().map(|name| {
            format!(
                " SELECT pg_drop_replication_slot('{}');",
                name.replace('\'', "''")
            )
        });
        format!(
            " on {}:{}",
            database.name_of(*server),
            String::from_iter(statements)
        )
    });
    Remedy::none(format!(
        "Move their consumers to the writer. Then,{}",
        String::from_iter(each)
    ))
}

impl Planner<'_> {
    /// All alerts about databases that are raised.
    pub fn database_alerts(&self, now: Now) -> Vec<AlertView> {
        let each = self
            .oversight
            .watched_databases()
            .flat_map(|cluster| AlertKind::ALL.map(|kind| (cluster, kind)));
        each.filter_map(|(cluster, kind)| self.database_alert(cluster, kind, now))
            .collect()
    }

    pub(crate) fn database_alert(
        &self,
        cluster: &str,
        kind: AlertKind,
        now: Now,
    ) -> Option<AlertView> {
        let database = self.oversight.database(cluster)?;
        let (problem, since) = database.alerts.raised(kind)?;
        let (what, order) = if database.alerts.is_present(kind) {
            let last = self
                .oversight
                .last_promotion(self.situation.engine, cluster);
            let disagreement =
                describe::disagreement(database, &self.situation.setup.config.site.name);
            let Remedy { advice, order } = self.remedy(database, problem, now);
            (
                format!(
                    "{} {disagreement}{advice}",
                    describe::problem(database, problem, last)
                ),
                order.map(|order| *order),
            )
        } else {
            (
                format!(
                    "The alert {} for `{cluster}` is about to be resolved.",
                    kind.as_str()
                ),
                None,
            )
        };

        let command = order
            .as_ref()
            .map(|order| command(order, kind.as_str(), now.wall));
        Some(AlertView {
            cluster: cluster.to_owned(),
            kind,
            since,
            what,
            command,
            order,
        })
    }

    fn remedy(&self, database: &Database, problem: &Problem, now: Now) -> Remedy {
        let cluster = &database.scope.op.cluster;
        let promoted = self
            .oversight
            .last_promotion(self.situation.engine, cluster)
            .map(|last| database.successor(last));
        let promoted = promoted
            .map(|successor| successor.servers)
            .unwrap_or_default();
        let last_writer = self
            .situation
            .writer_of(database.scope.id)
            .map(|id| &**self.situation.setup.config.regions.name(id));
        let region = |server: usize| database.region_of(server);

        // Of several writers the promoted one stays, or else the one that was the writer before.
        let rank = |at: &usize| {
            (
                promoted.contains(at),
                Some(region(*at)) == last_writer,
                Reverse(*at),
            )
        };

        let (to, from, advice) = match problem {
            Problem::NoWriter | Problem::CrashingWriter => {
                // A replaced server may have accepted writes last, between its return and its
                // fence.
                let successor = promoted
                    .iter()
                    .find(|at| database.probed()[**at].role != NodeRole::Standby);
                let last_writer = successor.map(|at| region(*at)).or(last_writer);

                // This site hands the leadership over if it still cannot reach that server during
                // the move.
                let answers_elsewhere = |at: &usize| {
                    Some(region(*at)) != last_writer && database.hidden().contains_key(region(*at))
                };
                let next = self.situation.next_writer(database, last_writer);
                let Some(to) =
                    next.or_else(|| (0..database.probed().len()).find(answers_elsewhere))
                else {
                    return Remedy::none(
                        "No standby can take over: start or repair the last writer.".to_owned(),
                    );
                };

                (
                    to,
                    last_writer,
                    format!("To make {} the writer:", region(to)),
                )
            }
            Problem::SeveralWriters(servers) => {
                let to = servers.iter().copied().max_by_key(rank).unwrap_or_default();
                let other = servers.iter().copied().find(|at| *at != to);
                let is_owed = |at| {
                    self.situation
                        .engine
                        .owes_fence(cluster, &database.scope.op.nodes[at])
                };
                let advice =
                    match other.filter(|at| is_owed(*at) && self.situation.gate() == Gate::Open) {
                        Some(other) => {
                            format!(
                                "Pointsman is fencing {}. If that fails:",
                                database.name_of(other)
                            )
                        }
                        None => format!("To keep only {} as the writer:", database.name_of(to)),
                    };

                (to, other.map(region), advice)
            }
            Problem::ReplacedWriter(server) => {
                let advice = format!(
                    "Restore the promoted server, or make {} the writer:",
                    region(*server)
                );
                (*server, promoted.first().copied().map(region), advice)
            }
            Problem::MisdirectedClients(routes) => {
                let to = database
                    .having(NodeRole::Writer)
                    .max_by_key(rank)
                    .unwrap_or_default();
                let advice = format!("To send them to {}:", region(to));

                // A writer that may lack commits gets clients only through a promotion, which
                // counts the loss.
                let newest = database
                    .probed()
                    .iter()
                    .map(|server| server.progress.0)
                    .max();
                let is_trusted = promoted.contains(&to)
                    || (!database.alerts.is_present(AlertKind::ReplacedWriter)
                        && database.having(NodeRole::Fenced).next().is_none()
                        && Some(database.probed()[to].progress.0) == newest);
                let dial = if is_trusted {
                    self.situation.dial_to(routes, region(to), now)
                } else {
                    None
                };
                let run = || {
                    self.move_to(
                        database,
                        problem,
                        routes.first().map(|it| &*it.region),
                        region(to),
                        now,
                    )
                };

                let is_one = routes
                    .iter()
                    .all(|route| route.service == routes[0].service);
                return match dial {
                    Some(dial) if is_one => Remedy::order(advice, dial),
                    _ if is_trusted
                        && self
                            .situation
                            .setup
                            .fleet
                            .shared_databases()
                            .any(|it| it == database.scope.id)
                        && self.situation.blocker_to_evacuations().is_none()
                        && self.situation.gate() == Gate::Open =>
                    {
                        Remedy::order(advice, OrderKind::move_database(cluster, &routes[0].region))
                    }
                    dial => match (run(), dial) {
                        (Ok(run), _) => Remedy::order(advice, run),
                        (Err(_), Some(dial)) => {
                            Remedy::order(format!("Dial each service to {}:", region(to)), dial)
                        }
                        (Err(first), None) => first,
                    },
                };
            }
            Problem::UnreachableWriter => {
                let advice = "A standby is still connected to the writer, so no failover starts. \
                              Repair the network path, or stop the writer if it hangs.";
                return Remedy::none(advice.to_owned());
            }
            Problem::StrandedStandbys(_) => {
                return Remedy::none(
                    "Run a `role: standby` stage for each of them, or rebuild them.".to_owned(),
                );
            }
            Problem::DivergedStandbys(servers) => return self.rebuild(database, servers[0], now),
            Problem::IdleSlots(slots) => return drop_slots(database, slots),
            Problem::Asynchronous(server, statements) => {
                return Remedy::none(if statements.is_empty() {
                    "It needs the semi-synchronous plug-in, and a connected replica that has it \
                     enabled."
                        .to_owned()
                } else {
                    format!(
                        "Once a semi-synchronous replica follows it, on {}: {};",
                        database.name_of(*server),
                        statements.join("; ")
                    )
                });
            }
            Problem::LoweredDurability(_) => {
                let advice =
                    "Pointsman restores synchronous_standby_names once a standby has caught up.";
                return Remedy::none(advice.to_owned());
            }
            Problem::UnfencedServers(servers) => {
                let owed = servers.iter().find_map(|at| {
                    self.situation
                        .engine
                        .fence_owed(cluster, &database.scope.op.nodes[*at])
                });
                let advice = "Once you have made sure that it cannot accept writes:".to_owned();
                return Remedy {
                    advice,
                    order: owed.map(|id| Box::new(OrderKind::resolve(id))),
                };
            }
        };

        match self.move_to(database, problem, from, region(to), now) {
            Ok(order) => Remedy::order(advice, order),
            Err(first) => first,
        }
    }

    /// How to give a diverged standby the writer's data.
    fn rebuild(&self, database: &Database, server: usize, now: Now) -> Remedy {
        let op = &database.scope.op;
        let name = database.name_of(server);
        let region = database.region_of(server);
        let confirm = OrderKind::ConfirmStandby {
            cluster: op.cluster.clone(),
            server: op.nodes[server].target.address.to_string(),
        };
        let writer = database
            .replication()
            .only_writer()
            .map(|at| database.region_of(at));
        let unmanaged_writer = if op.is_managed() { None } else { writer };
        let run = unmanaged_writer.and_then(|writer| {
            let mut own = return_triggers(self.situation.setup)
                .filter(|(_, trigger)| trigger.cluster == database.scope.id);
            let plan = own.find_map(|(workflow, _)| {
                self.plan(&workflow.name, Some(region), writer, &BTreeMap::new())
                    .ok()
            })?;
            let blockers = self.situation.against_start(&plan, Initiator::Inquiry, now);
            overriding_all(run(plan), blockers).ok()
        });
        match run {
            Some(run) => {
                let confirm = command(&confirm, "rebuilt", now.wall);
                Remedy::order(
                    format!(
                        "If you have rebuilt {name} yourself, run `{confirm}`. Otherwise rebuild \
                         it:"
                    ),
                    run,
                )
            }
            None => Remedy::order(
                format!(
                    "Dump what you need from {name}, and rebuild it as a copy of the writer. Then:"
                ),
                confirm,
            ),
        }
    }

    /// The order that makes a region the only writer and sends the clients there.
    ///
    /// # Errors
    /// What must be done first.
    fn move_to(
        &self,
        database: &Database,
        problem: &Problem,
        from: Option<&str>,
        to: &str,
        now: Now,
    ) -> Result<OrderKind, Remedy> {
        if self.situation.off.is_some() {
            return Err(Remedy::order(
                "Automation is off. First turn it on:".to_owned(),
                OrderKind::AutomationOn,
            ));
        }

        if self.situation.arming.disarmed().is_some() {
            return Err(Remedy::order(
                "Role changes are disarmed. First arm them:".to_owned(),
                OrderKind::Adopt,
            ));
        }

        let cluster = &database.scope.op.cluster;
        if let Some(holder) = self.situation.engine.holder(cluster) {
            if holder.is_for_return && holder.may_be_cancelled {
                let of = Subject::Execution(holder.id.clone());
                let cancel = OrderKind::Steer {
                    of,
                    verb: OrderVerb::Cancel,
                    question: None,
                    even_if: EvenIf::default(),
                };
                let advice = format!(
                    "{} is open and holds the database. First cancel it:",
                    holder.id
                );
                return Err(Remedy::order(advice, cancel));
            }
            return Err(self.situation.steer_open(holder.id, cluster, problem, now));
        }

        let quarantined = |id| {
            let advice = format!(
                "{to} is quarantined until it is fenced. If it must become the writer, first:"
            );
            Remedy::order(advice, OrderKind::resolve(id))
        };
        let cannot =
            |why: String| Remedy::none(format!("No workflow can move the writer to {to}: {why}."));
        let plan = self.plan_towards(database, from, to, now).map_err(cannot)?;
        let blockers = self.situation.against_start(&plan, Initiator::Inquiry, now);
        if let Some(refusal) = blockers
            .iter()
            .find(|it| matches!(it.kind, BlockerKind::Closed | BlockerKind::Busy))
        {
            return Err(cannot(refusal.why.clone()));
        }

        overriding_all(run(plan), blockers).map_err(quarantined)
    }

    /// Of the plans that promote a region, the one with the fewest blockers.
    fn plan_towards(
        &self,
        database: &Database,
        from: Option<&str>,
        to: &str,
        now: Now,
    ) -> Result<Plan, String> {
        let op = &database.scope.op;
        let mut others = from
            .into_iter()
            .chain(op.nodes.iter().map(|node| &*node.region));
        let from = others
            .find(|from| *from != to)
            .ok_or("the database has no other region")?;
        let promotes = |plan: &Plan| {
            let mut ops = plan.stages.iter().filter_map(|stage| stage.op.database());
            ops.any(|own| {
                own.cluster == op.cluster && own.role == DatabaseRole::Writer && own.region == to
            })
        };
        let workflows = database.scope.workflows.iter().take(WORKFLOWS_MAX);
        let plans = workflows.map(|at| {
            self.plan(
                &self.situation.setup.workflows[*at].name,
                Some(to),
                from,
                &BTreeMap::new(),
            )
        });
        let best = plans.flatten().filter(promotes).min_by_key(|plan| {
            self.situation
                .against_start(plan, Initiator::Inquiry, now)
                .len()
        });
        best.ok_or_else(|| format!("none moves it there from {from}"))
    }

    /// Describes a changed alert, with its remedy.
    pub(crate) fn alert_event(&self, cluster: &str, change: AlertChange, now: Now) -> Event {
        let (what, description) = match change {
            AlertChange::Raised(kind) => {
                let alert = self.database_alert(cluster, kind, now);
                (
                    DatabaseEvent::Alert(kind),
                    alert.map(|alert| alert.message()).unwrap_or_default(),
                )
            }
            AlertChange::Resolved(kind) => (
                DatabaseEvent::Resolved(kind),
                describe::resolved(self.oversight.database(cluster), cluster, kind),
            ),
        };
        Event::Database {
            cluster: cluster.to_owned(),
            what,
            description,
        }
    }
}

impl Situation<'_> {
    /// The server that should become the writer of a cluster without one: the standby in another
    /// region that has most of the log, or else one in the last writer's region. A standby cannot
    /// take over from a fenced primary whose timeline it has not followed, or whose remaining log
    /// it does not receive, so then it is that primary.
    fn next_writer(&self, database: &Database, last_writer: Option<&str>) -> Option<usize> {
        let was_writer = |at: &usize| Some(database.region_of(*at)) == last_writer;
        let rank = |at: &usize| {
            (
                !self
                    .engine
                    .owes_for(database.region_of(*at), &database.scope.op.cluster),
                database.probed()[*at].progress,
                Reverse(*at),
            )
        };

        let standby = database
            .having(NodeRole::Standby)
            .filter(|at| !was_writer(at))
            .max_by_key(rank);
        let progress = |at: usize| database.probed()[at].progress;

        // Patroni begins timelines in each region, so that they cannot be compared.
        let primaries = if database.scope.op.is_managed() {
            Vec::new()
        } else {
            database.having(NodeRole::Fenced).collect()
        };
        let newest = primaries
            .into_iter()
            .filter(|at| {
                !self
                    .engine
                    .owes_for(database.region_of(*at), &database.scope.op.cluster)
            })
            .max_by_key(|at| progress(*at));
        let stays_behind = |standby: usize, primary: usize| {
            progress(primary).0 > progress(standby).0
                || (progress(primary) > progress(standby)
                    && !database.replication().follows(standby, primary))
        };
        let standby = standby.map(|at| {
            newest
                .filter(|newest| stays_behind(at, *newest))
                .unwrap_or(at)
        });
        let is_idle = |at: usize| {
            matches!(
                database.probed()[at].role,
                NodeRole::Fenced | NodeRole::Standby
            )
        };

        // The role never moves within a region, so no server there may be down or a primary that
        // hangs.
        let own: Vec<usize> = (0..database.probed().len()).filter(was_writer).collect();
        let first_idle = if own.iter().copied().all(is_idle) {
            own.first().copied()
        } else {
            None
        };
        standby.or(first_idle)
    }

    /// The dial that sends the clients of the first route to a region; `None` if it would be
    /// refused, or would take them away from the writer of another database.
    fn dial_to(&self, routes: &[Route], region: &str, now: Now) -> Option<OrderKind> {
        let config = &self.setup.config;
        let service = routes.first()?.service.clone();
        let regions = &config.services.get(&service)?.regions;
        config.regions.id(region).filter(|id| {
            regions.contains(id)
                && self
                    .engine
                    .barring_obligation(region, Some(&service), &[], now)
                    .is_none()
        })?;
        let shares = BTreeMap::from([(region.to_owned(), 100)]);
        let dial = OrderKind::Dial {
            service,
            shares,
            expires: None,
            even_if: EvenIf::default(),
        };
        let blockers = self.against(&dial, now);
        overriding_all(dial, blockers)
            .ok()
            .filter(|dial| !dial.overrides(OrderGuard::Standby))
    }

    /// What to do with the open execution that holds the cluster: continue it if that fixes the
    /// problem, else end it.
    fn steer_open(&self, id: &ExecutionId, cluster: &str, problem: &Problem, now: Now) -> Remedy {
        let view = self.engine.execution(&id.0, now);
        let Some((view, decision)) = view
            .as_ref()
            .and_then(|view| Some((view, view.decisions.first()?)))
        else {
            return Remedy::none(format!(
                "{id} is still running: see `pointsman workflow show {id}`."
            ));
        };

        let mut pending = view.moves.iter().filter(|each| each.done.is_none());
        let helps = pending.any(|each| match &each.what {
            Moved::Database(name) => name == cluster,
            Moved::Service(_) => matches!(problem, Problem::MisdirectedClients(_)),
        });
        let cancel = decision
            .choices
            .iter()
            .find(|verb| **verb == OrderVerb::Cancel && !helps);
        let verb = cancel
            .or(decision.choices.first())
            .copied()
            .unwrap_or(OrderVerb::Cancel);
        let of = match decision.stage.clone() {
            Some(stage) if verb.is_for_a_stage() => Subject::Stage {
                execution: id.clone(),
                stage,
            },
            _ => Subject::Execution(id.clone()),
        };

        let advice = match verb {
            OrderVerb::NotApplied => {
                format!("Read `pointsman workflow show {id}`. If its call has had no effect:")
            }
            OrderVerb::Cancel => format!("{id} is open and holds the database. First cancel it:"),
            _ => {
                format!(
                    "{id} waits for an operator. Read `pointsman workflow show {id}`, then \
                     continue it:"
                )
            }
        };

        let question = if verb.answers_a_question() {
            decision.question.clone()
        } else {
            None
        };
        let steer = OrderKind::Steer {
            of,
            verb,
            question,
            even_if: EvenIf::default(),
        };
        let blockers = self.against(&steer, now);
        Remedy::order(
            advice,
            overriding_all(steer, blockers).unwrap_or_else(OrderKind::resolve),
        )
    }
}
