//! Plays the script of a scenario, and writes a trace of what happens.

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, GroupId, Mono, Now, Timestamp};
use pointsman_check::Sample;
use pointsman_cluster::Round;
use pointsman_config::Config;
use pointsman_decide::databases::DatabaseEvent;
use pointsman_decide::{Daemon, EvenIf, Event, Order, OrderGuard, OrderKind, Setup};
use pointsman_policy::OverrideKind;
use pointsman_sim::{Happening, SimulatedStore, Simulation, Surroundings, World, show};
use pointsman_workflow::{Call, ObligationId, OrderVerb, Outcome, Subject};

use super::reported::Reported;
use super::scenario::{Act, Scenario};

/// Maximum number of steps between two acts; a run with more is treated as an endless loop.
const STEPS_MAX: usize = 2_000_000;
/// A scenario has one site.
const SITE: usize = 0;

/// Loads the configuration at a path that the script names.
pub type Load<'a> = &'a dyn Fn(&Path) -> Result<Arc<Setup>, String>;

/// Runs a scenario. Returns the trace of what happened, line by line. `load` loads the
/// configurations that the script switches to.
///
/// # Errors
/// What is wrong in the script.
pub fn run(scenario: &Scenario, setup: &Arc<Setup>, load: Load<'_>) -> Result<String, String> {
    let mut simulation = Simulation::new(Timestamp::UNIX_EPOCH);
    simulation.runs_schedules = true;
    simulation.add_site(setup, SimulatedStore::default());
    let mut run = Run {
        scenario,
        load,
        simulation,
        scripted: Scripted::default(),
        trace: String::new(),
    };
    run.go()?;
    Ok(run.trace)
}

/// Targets and agents as the script has set them. Probes take no time.
#[derive(Default)]
struct Scripted {
    world: World,
    reported: Reported,
}

impl Surroundings for Scripted {
    fn sample(&mut self, config: &Config, check: CheckId, _: Mono) -> (Duration, Sample) {
        (Duration::ZERO, self.world.sample(config, check))
    }

    fn round(&mut self, config: &Config, group: GroupId, at: Mono) -> (Duration, Round) {
        (Duration::ZERO, self.world.round(config, group, at))
    }

    fn call(&mut self, config: &Config, call: &Call, now: Now) -> Option<(Duration, Outcome)> {
        let (takes, mut outcome) = self
            .world
            .ruled(config, call, now)
            .or_else(|| self.world.call(call))?;
        self.reported.add_to(&mut outcome, call);
        Some((takes, outcome))
    }

    fn channel(&mut self, name: &str) -> Option<(Duration, Outcome)> {
        self.world.channel(name)
    }
}

struct Run<'a> {
    scenario: &'a Scenario,
    load: Load<'a>,
    simulation: Simulation,
    scripted: Scripted,
    trace: String,
}

impl Run<'_> {
    fn go(&mut self) -> Result<(), String> {
        let until = self.scenario.until;
        let mut script: Vec<_> = self
            .scenario
            .script
            .iter()
            .filter(|act| act.value.at <= until)
            .collect();
        script.sort_by_key(|act| act.value.at);
        for act in script {
            self.run_before(Mono(act.value.at.0));
            self.act(&act.value)
                .map_err(|why| format!("{}: {why}", act.place))?;
            self.simulation.wake(SITE);
        }

        self.run_before(Mono(until.0 + Duration::from_nanos(1)));
        for key in self.scripted.world.applied_twice() {
            let _ = writeln!(self.trace, "VIOLATION: {key} was applied more than once");
        }

        Ok(())
    }

    fn run_before(&mut self, end: Mono) {
        for _ in 0..STEPS_MAX {
            let Some(happenings) = self.simulation.step(end, &mut self.scripted) else {
                break;
            };
            happenings
                .into_iter()
                .for_each(|(_, happening)| self.note(happening));
        }
    }

    fn daemon(&self) -> &Daemon {
        &self.simulation.sites[SITE].process.daemon
    }

    fn note(&mut self, happening: Happening) {
        match happening {
            Happening::Call(call) => {
                let what = match call.act {
                    pointsman_workflow::Act::Apply => "call",
                    pointsman_workflow::Act::Observe => "look",
                };
                let approved = if call.approved { ", approved" } else { "" };
                let promoted = call.op.database().and_then(|op| op.promoted);
                let after =
                    promoted.map_or_else(String::new, |token| format!(", last promotion {token}"));
                let stage = &call.stage;
                let agent = call.op.agent();
                self.line(
                    what,
                    &format!(
                        "{stage} ({agent}), attempt {}{approved}{after}",
                        call.attempt
                    ),
                );
            }
            Happening::Outcome { stage, outcome } => {
                self.line(
                    "outcome",
                    &format!("{stage}: {}", describe_outcome(&outcome)),
                );
            }
            Happening::Event(event) => {
                let is_shown =
                    self.scenario.database_events || !matches!(*event, Event::Database { .. });
                if is_shown && let Some((what, description)) = describe_event(&event) {
                    self.line(what, &description);
                }
            }
            Happening::Reply(Ok(accepted)) => self.line("reply", &accepted.message),
            Happening::Reply(Err(refused)) => self.line("refused", &refused.message),
            Happening::Scheduled(command) => self.line("clock", &command),
            Happening::Notice { channel, message } => {
                self.line("tell", &format!("{channel}: {message}"));
            }
            Happening::Written(entries) => {
                for entry in entries
                    .iter()
                    .filter(|entry| entry.kind.starts_with("workflow.settled"))
                {
                    let id =
                        serde_json::from_str::<serde_json::Value>(&entry.body).unwrap_or_default();
                    let field = |key: &str| id[key].as_str().unwrap_or_default().to_owned();
                    self.line("over", &format!("{} {}", field("workflow"), field("state")));
                }
            }
            Happening::Shared => {}
        }
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        let config = Arc::clone(&self.daemon().setup().config);
        if act.protection {
            self.show_protection();
        }

        for (check, finds) in &act.checks {
            config
                .checks
                .id(check)
                .ok_or_else(|| format!("there is no check `{check}`"))?;
            self.scripted.world.check(check, finds);
            self.line("world", &format!("{check} finds {finds}"));
        }

        for (group, letters) in &act.voters {
            config
                .groups
                .id(group)
                .ok_or_else(|| format!("there is no group `{group}`"))?;
            self.scripted.world.group(group, letters);
            self.line("world", &format!("{group} is {letters}"));
        }

        for (stage, ends) in &act.agents {
            self.scripted.world.agent(stage, ends);
        }

        self.scripted.reported.set(act);
        if let Some(why) = &act.store_fails {
            self.simulation.sites[SITE].store_fails = (!why.is_empty()).then(|| why.clone());
            self.line(
                "world",
                if why.is_empty() {
                    "the store accepts writes again"
                } else {
                    "the store fails"
                },
            );
        }

        let offered = act
            .reload
            .as_ref()
            .map(|path| (self.load)(path))
            .transpose()?;
        if act.restart {
            let setup = offered.unwrap_or_else(|| Arc::clone(self.daemon().setup()));
            self.line("world", "the process is killed and started again");
            self.simulation.restart(SITE, &setup);
        } else if let (Some(setup), Some(path)) = (offered, &act.reload) {
            match self.daemon().reconfigure_refusal(&setup) {
                Some(why) => self.line("refused", &why),
                None => self.reload(setup, path),
            }
        }

        if let Some(order) = &act.order {
            self.line("order", order);
            let order = self.order(order, act.by.as_deref().unwrap_or("alice"))?;
            self.give(order);
        }

        if act.fix {
            let alerts = self
                .daemon()
                .planner()
                .database_alerts(self.simulation.now)
                .into_iter();
            let fix = alerts
                .filter_map(|alert| alert.command.zip(alert.order))
                .next();
            let (command, what) = fix.ok_or("no alert recommends an order")?;
            self.line("order", &command);
            self.give(Order {
                owner: "alice".to_owned(),
                reason: "scenario".to_owned(),
                what,
            });
        }

        if act.show {
            self.show();
        }

        Ok(())
    }

    fn give(&mut self, order: Order) {
        if let Err(refused) = self.simulation.sites[SITE]
            .process
            .daemon
            .order(order, self.simulation.now)
        {
            self.line("refused", &refused.message);
        }
    }

    fn show(&mut self) {
        for region in pointsman_report::status(self.daemon(), true, self.simulation.now).regions {
            region
                .obligations
                .iter()
                .for_each(|owed| self.line("owed", &format!("{}: {owed}", region.name)));
        }
        for view in self.daemon().executions(self.simulation.now, usize::MAX) {
            view.losses
                .iter()
                .for_each(|loss| self.line("counted", &format!("{}: {}", view.id, loss.summary())));
        }
    }

    fn show_protection(&mut self) {
        for view in self.daemon().oversight().protection() {
            let reason = view
                .reason
                .map(|reason| format!(" {reason:?}"))
                .unwrap_or_default();
            let since = view
                .since
                .map(|since| format!(" since {}s", since.as_second()))
                .unwrap_or_default();
            let state =
                view.protected.map_or(
                    "unknown",
                    |protected| if protected { "safe" } else { "exposed" },
                );
            self.line(
                state,
                &format!("{}{reason}{since}: {}", view.cluster, view.why),
            );
        }
    }

    fn reload(&mut self, setup: Arc<Setup>, path: &Path) {
        self.line("world", &format!("{} is applied", path.display()));
        self.simulation.reload(SITE, setup);
        // A status request before the next round of checks must be answered too.
        let _ = pointsman_report::status(self.daemon(), true, self.simulation.now);
    }

    /// Parses an order, written as on the command line.
    fn order(&self, text: &str, by: &str) -> Result<Order, String> {
        let (flags, words): (Vec<&str>, Vec<&str>) = text
            .split_whitespace()
            .partition(|verb| verb.starts_with("--"));
        let even_if = EvenIf::default();
        let span = |text: &str| pointsman_base::parse_span(text);
        let expires = |text: &str| Ok::<_, String>(self.simulation.now.after(span(text)?).wall);
        let steer = |verb: OrderVerb, of: Subject| OrderKind::Steer {
            of,
            verb,
            question: None,
            even_if,
        };
        let subject = |execution: &str, stage: Option<&&str>| -> Result<Subject, String> {
            if let Ok(number) = execution.parse() {
                return Ok(Subject::Obligation(ObligationId(number)));
            }

            let view = self.daemon().execution(execution, self.simulation.now);
            let execution = view
                .ok_or_else(|| format!("there is no execution of `{execution}`"))?
                .id;
            Ok(match stage {
                Some(stage) => Subject::Stage {
                    execution,
                    stage: (*stage).to_owned(),
                },
                None => Subject::Execution(execution),
            })
        };

        let what = match words.as_slice() {
            [verb @ ("drain" | "force" | "hold"), region, span] => OrderKind::Override {
                region: (*region).to_owned(),
                kind: match *verb {
                    "drain" => OverrideKind::Drain,
                    "force" => OverrideKind::Force,
                    _ => OverrideKind::Hold,
                },
                expires: expires(span)?,
                even_if_empty: false,
                even_if_overloaded: false,
            },
            ["release", region] => OrderKind::Release {
                region: (*region).to_owned(),
            },
            ["undial", service] => OrderKind::ReleaseDial {
                service: (*service).to_owned(),
            },
            ["dial", service, shares @ ..] => OrderKind::Dial {
                service: (*service).to_owned(),
                shares: shares
                    .iter()
                    .filter_map(|share| share.split_once('='))
                    .filter_map(|(region, share)| Some((region.to_owned(), share.parse().ok()?)))
                    .collect(),
                expires: shares
                    .iter()
                    .find(|verb| !verb.contains('='))
                    .map(|span| expires(span))
                    .transpose()?,
                even_if,
            },
            ["automation", "off", span] => OrderKind::AutomationOff {
                expires: expires(span)?,
            },
            ["automation", "on"] => OrderKind::AutomationOn,
            ["drill", workflow, from, percent, span] => OrderKind::Drill {
                workflow: (*workflow).to_owned(),
                activate: None,
                deactivate: (*from).to_owned(),
                whole: *percent == "whole",
                percent: match *percent {
                    "whole" => 1,
                    percent => percent
                        .parse()
                        .map_err(|_| format!("`{percent}` is not a number"))?,
                },
                expires: expires(span)?,
                even_if_overloaded: false,
            },
            ["run", workflow, from, to @ ..] => OrderKind::Run {
                workflow: (*workflow).to_owned(),
                activate: to.first().map(|to| (*to).to_owned()),
                deactivate: (*from).to_owned(),
                parameters: Default::default(),
                even_if,
            },
            [verb, execution, rest @ ..] => {
                let verb = match *verb {
                    "approve" => OrderVerb::Approve,
                    "decline" => OrderVerb::Decline,
                    "pause" => OrderVerb::Pause,
                    "resume" => OrderVerb::Resume,
                    "cancel" => OrderVerb::Cancel,
                    "retry" => OrderVerb::Retry,
                    "skip" => OrderVerb::Skip,
                    "applied" => OrderVerb::Applied,
                    "not-applied" => OrderVerb::NotApplied,
                    other => return Err(format!("`{other}` is not an order")),
                };
                steer(verb, subject(execution, rest.first())?)
            }
            _ => return Err(format!("`{text}` is not an order")),
        };

        let what = flags.into_iter().try_fold(what, |what, flag| {
            let guard = OrderGuard::ALL
                .into_iter()
                .find(|guard| guard.flag() == flag);
            Ok::<_, String>(
                what.overriding(guard.ok_or_else(|| format!("there is no flag `{flag}`"))?),
            )
        })?;
        Ok(Order {
            owner: by.to_owned(),
            reason: "scenario".to_owned(),
            what,
        })
    }

    fn line(&mut self, what: &str, description: &str) {
        // Indent further lines below the first.
        let description = description.replace('\n', &format!("\n{:20}", ""));
        let _ = writeln!(
            self.trace,
            "{:<10} {what:<8} {description}",
            show(self.simulation.now.mono)
        );
    }
}

fn describe_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Applied { detail, .. } => format!("applied, {detail}"),
        Outcome::NotApplied { reason, .. } => format!("not applied, {reason}"),
        Outcome::Unreachable { reason, .. } => format!("unreachable, {reason}"),
        Outcome::Unknown { reason, .. } => format!("unknown, {reason}"),
        Outcome::Stale { reason } => format!("stale, {reason}"),
        Outcome::Ask { question, .. } => format!("asks: {question}"),
    }
}

/// Regions with their shares, as a trace shows them.
fn describe_regions(regions: &[(String, Option<u32>)]) -> String {
    let description = regions.iter().map(|(region, share)| match share {
        Some(share) if regions.len() > 1 => format!("{region} {share}"),
        _ => region.clone(),
    });
    description.collect::<Vec<_>>().join(" + ")
}

/// The kind and text of an event in the trace; `None` if a trace does not show it.
fn describe_event(event: &Event) -> Option<(&'static str, String)> {
    Some(match event {
        Event::Flip {
            region,
            from,
            to,
            generation,
            why,
        } => (
            "flip",
            format!("{region} {from} -> {to} (generation {generation}): {why}"),
        ),
        Event::Blind {
            blind: true,
            description,
        } => ("blind", description.clone()),
        Event::Blind {
            blind: false,
            description,
        } => ("sighted", description.clone()),
        Event::Place {
            service,
            region,
            from,
            to,
            why,
        } => (
            "place",
            format!("{service} in {region} {from} -> {to}: {why}"),
        ),
        Event::Duty { region, from, to } => (
            "duty",
            format!("{region} {} -> {}", from.as_str(), to.as_str()),
        ),
        Event::Answers { table, services } => {
            let each = services.iter().map(|answer| {
                let regions = describe_regions(&answer.regions);
                let elsewhere: Vec<_> = answer
                    .elsewhere
                    .iter()
                    .map(|regions| describe_regions(regions))
                    .collect();
                let elsewhere = if elsewhere.is_empty() {
                    String::new()
                } else {
                    format!(", elsewhere {}", elsewhere.join(" or "))
                };
                format!(
                    "{} = {regions}{elsewhere} for {}s ({})",
                    answer.service, answer.ttl, answer.rule
                )
            });
            let each: Vec<_> = each.collect();
            ("answers", format!("table {table}: {}", each.join("; ")))
        }
        Event::Trigger {
            workflow,
            state,
            description,
        } if description.is_empty() => ("trigger", format!("{workflow} {state}")),
        Event::Trigger {
            workflow,
            state,
            description,
        } => ("trigger", format!("{workflow} {state}: {description}")),
        // The channels get the same text.
        Event::Database {
            what: DatabaseEvent::Loss,
            ..
        } => return None,
        Event::Sites { description, .. } => ("stalled", description.replace('\n', " ")),
        Event::Database { description, .. } => ("database", description.clone()),
        Event::Store { healthy: true, .. } => ("store", "accepts writes again".to_owned()),
        Event::Store {
            healthy: false,
            reason,
        } => ("store", format!("fails: {reason}")),
        // The simulated world has no secondary servers and no resolvers.
        Event::Alias { .. }
        | Event::Zone { .. }
        | Event::ZoneUpdated { .. }
        | Event::UpdateConflicts { .. }
        | Event::WildcardHidden { .. }
        | Event::NoticeAbandoned { .. }
        | Event::Leader { .. }
        | Event::OrderDropped { .. } => return None,
        Event::Automation {
            enabled, reason, ..
        } => (
            "automation",
            format!("{}: {reason}", if *enabled { "on" } else { "off" }),
        ),
        Event::Spill { region, keep, why } => ("spill", format!("{region} keeps {keep}: {why}")),
        Event::DialReleased {
            service,
            by: None,
            reason,
        } => ("released", format!("{service}: {reason}")),
        Event::Released {
            region,
            owner: None,
            reason,
            ..
        } => ("released", format!("{region}: {reason}")),
        Event::Adopted { .. }
        | Event::Started { .. }
        | Event::Reloaded { .. }
        | Event::Relocated { .. }
        | Event::Verdict { .. }
        | Event::Standing { .. }
        | Event::Dialled { .. }
        | Event::Overridden { .. }
        | Event::DialReleased { .. }
        | Event::PartDrained { .. }
        | Event::PartReleased { .. }
        | Event::Released { .. } => return None,
        Event::Pool { pool, description } => ("pool", format!("{pool}: {description}")),
    })
}
