//! Moves the clock from event to event, and writes a trace of what happens.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{CheckId, Mono, Now, Timestamp};
use pointsman_config::CheckKind;
use pointsman_decide::oversight::DatabaseEvent;
use pointsman_decide::{Daemon, EvenIf, Event, Guard, Order, OrderKind, OrderResult, Setup, Write, command};
use pointsman_health::{EarlyProbe, Target};
use pointsman_region::OverrideKind;
use pointsman_workflow::{Call, ObligationId, Op, OrderVerb, Outcome, Subject};

use super::kept::SimulatedStore;
use super::reported::Reported;
use super::scenario::{Act, Scenario};
use super::world::{World, show};

/// How long the simulated store takes for a sync.
const SYNC_TAKES: Duration = Duration::from_millis(5);
/// Time between two ticks, as in the daemon.
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of events of one run; a run with more is treated as an endless loop.
const EVENTS_MAX: usize = 2_000_000;

/// Loads the configuration at a path that the script names.
pub type Load<'a> = &'a dyn Fn(&Path) -> Result<Arc<Setup>, String>;

/// Runs a scenario. Returns the trace of what happened, line by line. `load` loads the
/// configurations that the script switches to.
///
/// # Errors
/// What is wrong in the script.
pub fn run(scenario: &Scenario, setup: &Arc<Setup>, load: Load<'_>) -> Result<String, String> {
    let mut run = Run::new(scenario, setup, load);
    run.go()?;
    Ok(run.trace)
}

/// Something that is due at some time.
#[derive(Debug)]
enum Due {
    Script(usize),
    Probe(Target),
    Outcome(Box<Call>, Box<Outcome>),
    /// A channel has accepted a message, or has failed.
    NoticeEnded(Box<Call>, Box<Outcome>),
    Stored(Write),
    /// The daemon's regular tick.
    Tick,
    /// The daemon asked to be woken.
    Wake,
}

struct Run<'a> {
    scenario: &'a Scenario,
    load: Load<'a>,
    setup: Arc<Setup>,
    world: World,
    reported: Reported,
    kept: SimulatedStore,
    /// Why the store takes no writes; `None` if it does.
    store_fails: Option<String>,
    daemon: Daemon,
    /// Everything that is due, by time, then in the order in which it was planned.
    queue: BTreeMap<(Mono, u64), Due>,
    /// When each target is probed next.
    turns: BTreeMap<Target, Mono>,
    planned: u64,
    now: Now,
    trace: String,
}

impl<'a> Run<'a> {
    fn new(scenario: &'a Scenario, setup: &Arc<Setup>, load: Load<'a>) -> Self {
        let now = Now { mono: Mono::default(), wall: Timestamp::UNIX_EPOCH };
        let mut kept = SimulatedStore::default();
        let daemon = kept.begin(setup, 0, now);
        Self {
            scenario,
            load,
            setup: Arc::clone(setup),
            world: World::default(),
            reported: Reported::default(),
            kept,
            store_fails: None,
            daemon,
            queue: BTreeMap::new(),
            turns: BTreeMap::new(),
            planned: 0,
            now,
            trace: String::new(),
        }
    }

    fn go(&mut self) -> Result<(), String> {
        for (position, act) in self.scenario.script.iter().enumerate() {
            self.plan(Mono(act.value.at.0), Due::Script(position));
        }
        self.probe_everything();
        // As in the daemon, a result that changes nothing waits for the next tick.
        let mut decides = true;
        for _ in 0..EVENTS_MAX {
            let Some((&(at, order), _)) = self.queue.first_key_value() else { break };
            if at.0 > self.scenario.until.0 {
                break;
            }
            let due = self.queue.remove(&(at, order)).expect("it was just seen");
            self.now = self.now.after(at.since(self.now.mono));
            decides |= !matches!(due, Due::Probe(Target::Check(_)));
            self.take(due)?;
            decides |= self.daemon.has_news();
            // Everything else that is due at the same time is processed before a decision.
            let more = self.queue.first_key_value().is_some_and(|(&(next, _), _)| next == at);
            if !more && std::mem::take(&mut decides) {
                self.decide();
            }
        }
        for key in self.world.applied_twice() {
            let _ = writeln!(self.trace, "VIOLATION: {key} was applied more than once");
        }
        Ok(())
    }

    fn plan(&mut self, at: Mono, due: Due) {
        self.planned += 1;
        self.queue.insert((at, self.planned), due);
    }

    /// Plans the next probe of a target, in place of the one that was planned before.
    fn probe(&mut self, target: Target, at: Mono) {
        self.turns.insert(target, at);
        self.plan(at, Due::Probe(target));
    }

    fn probe_everything(&mut self) {
        let config = Arc::clone(&self.setup.config);
        let is_probed = |check: &CheckId| !matches!(config.checks[*check].kind, CheckKind::Cluster(_));
        for check in config.checks.ids().filter(is_probed) {
            self.probe(Target::Check(check), self.now.mono);
        }
        for group in config.groups.ids() {
            self.probe(Target::Group(group), self.now.mono);
        }
        self.plan(self.now.mono + TICK, Due::Tick);
    }

    fn take(&mut self, due: Due) -> Result<(), String> {
        let config = Arc::clone(&self.setup.config);
        match due {
            Due::Script(position) => {
                let act = &self.scenario.script[position];
                self.act(&act.value).map_err(|why| format!("{}: {why}", act.place))?;
            }
            Due::Probe(target) if self.turns.get(&target) != Some(&self.now.mono) => {}
            Due::Probe(target) => {
                let schedule = match target {
                    Target::Check(check) => {
                        self.daemon.sample(&self.world.sample(&config, check), self.now);
                        config.checks[check].schedule
                    }
                    Target::Group(group) => {
                        self.daemon.round(self.world.round(&config, group, self.now.mono), self.now);
                        config.clusters[config.groups[group].cluster].schedule
                    }
                };
                self.probe(target, self.now.mono + schedule.interval);
            }
            Due::Outcome(call, outcome) => {
                self.line("outcome", &format!("{}: {}", call.stage, describe_outcome(&outcome)));
                self.daemon.outcome(&call, *outcome);
            }
            Due::NoticeEnded(call, outcome) => self.daemon.notice_ended(&call, &outcome, self.now),
            Due::Stored(write) => self.store(write),
            Due::Tick => {
                self.plan(self.now.mono + TICK, Due::Tick);
                for (_, order) in self.daemon.due_by_schedule(self.now.wall - TICK, self.now.wall) {
                    self.line("clock", &command(&order.what, &order.reason, self.now.wall));
                    if let Err(why) = self.daemon.order(order, self.now) {
                        self.line("refused", &why);
                    }
                }
            }
            Due::Wake => {}
        }
        Ok(())
    }

    fn decide(&mut self) {
        let effects = self.daemon.conclude(self.now);
        for call in effects.calls {
            let what = match call.act {
                pointsman_workflow::Act::Apply => "call",
                pointsman_workflow::Act::Observe => "look",
            };
            let approved = if call.approved { ", approved" } else { "" };
            let promoted = call.op.database().and_then(|op| op.promoted);
            let after = promoted.map_or_else(String::new, |token| format!(", last promotion {token}"));
            self.line(
                what,
                &format!("{} ({}), attempt {}{approved}{after}", call.stage, call.op.agent(), call.attempt),
            );
            let ruled = self.world.ruled(&self.daemon.setup().config, &call, self.now);
            if let Some((takes, mut outcome)) = ruled.or_else(|| self.world.call(&call)) {
                self.reported.add_to(&mut outcome, &call);
                self.plan(self.now.mono + takes, Due::Outcome(Box::new(call), Box::new(outcome)));
            }
        }
        for EarlyProbe { target, at } in effects.early_probes {
            let at = at.max(self.now.mono + Duration::from_millis(1));
            if self.turns.get(&target).is_some_and(|turn| at < *turn) {
                self.probe(target, at);
            }
        }
        let aftermath = self.daemon.aftermath(self.now);
        let shows_all = self.scenario.database_events;
        for event in
            aftermath.events.into_iter().filter(|it| shows_all || !matches!(it, Event::Database { .. }))
        {
            if let Some((what, words)) = describe_event(&event) {
                self.line(what, &words);
            }
        }
        for (_, reply) in aftermath.replies {
            match reply {
                Ok(words) => self.line("reply", &words),
                Err(why) => self.line("refused", &why),
            }
        }
        for notice in aftermath.notices {
            let Op::Notify(op) = &notice.op else { continue };
            self.line("tell", &format!("{}: {}", op.channel, op.message.lines().next().unwrap_or_default()));
            if let Some((takes, outcome)) = self.world.channel(&op.channel) {
                self.plan(self.now.mono + takes, Due::NoticeEnded(Box::new(notice), Box::new(outcome)));
            }
        }
        if let Some(write) = aftermath.write {
            self.plan(self.now.mono + SYNC_TAKES, Due::Stored(write));
        }
        if let Some(wake) = aftermath.wake {
            let at = wake.max(self.now.mono + Duration::from_millis(1));
            let planned = self.queue.range((at, 0)..).next().is_some_and(|((next, _), _)| *next == at);
            if !planned {
                self.plan(at, Due::Wake);
            }
        }
    }

    fn store(&mut self, write: Write) {
        if let Some(why) = self.store_fails.clone() {
            self.daemon.store_failed(&why, self.now);
            return;
        }
        for entry in write.entries.iter().filter(|entry| entry.kind.starts_with("workflow.settled")) {
            let id = serde_json::from_str::<serde_json::Value>(&entry.body).unwrap_or_default();
            let word = |key: &str| id[key].as_str().unwrap_or_default().to_owned();
            self.line("over", &format!("{} {}", word("workflow"), word("state")));
        }
        let first = self.kept.write(write);
        self.daemon.stored(first, self.now);
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        let config = Arc::clone(&self.setup.config);
        if act.protection {
            self.show_protection();
        }
        for (check, finds) in &act.checks {
            config.checks.id(check).ok_or_else(|| format!("there is no check `{check}`"))?;
            self.world.check(check, finds);
            self.line("world", &format!("{check} finds {finds}"));
        }
        for (group, letters) in &act.voters {
            config.groups.id(group).ok_or_else(|| format!("there is no group `{group}`"))?;
            self.world.group(group, letters);
            self.line("world", &format!("{group} is {letters}"));
        }
        for (stage, ends) in &act.agents {
            self.world.agent(stage, ends);
        }
        self.reported.set(act);
        if let Some(why) = &act.store_fails {
            self.store_fails = (!why.is_empty()).then(|| why.clone());
            self.line(
                "world",
                if why.is_empty() { "the store accepts writes again" } else { "the store fails" },
            );
        }
        let offered = act.reload.as_ref().map(|path| (self.load)(path)).transpose()?;
        if act.restart {
            self.setup = offered.unwrap_or_else(|| Arc::clone(&self.setup));
            self.restart();
        } else if let (Some(setup), Some(path)) = (offered, &act.reload) {
            match self.daemon.stranded(&setup.config) {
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
            let alerts = self.daemon.database_alerts(self.now).into_iter();
            let fix = alerts.filter_map(|alert| alert.command.zip(alert.order)).next();
            let (command, what) = fix.ok_or("no alert recommends an order")?;
            self.line("order", &command);
            self.give(Order { owner: "alice".to_owned(), reason: "scenario".to_owned(), what });
        }
        if act.show {
            self.show();
        }
        Ok(())
    }

    fn give(&mut self, order: Order) {
        match self.daemon.order(order, self.now) {
            Ok(OrderResult::Done { message: words, ticket }) => {
                let said =
                    self.daemon.answer(&words, ticket, self.now.mono).and_then(Result::ok).unwrap_or(words);
                self.line("reply", &said);
            }
            Ok(OrderResult::Later(_) | OrderResult::Asked(_)) => {}
            Err(why) => self.line("refused", &why),
        }
    }

    fn show(&mut self) {
        for region in self.daemon.status(true, self.now).regions {
            region.obligations.iter().for_each(|owed| self.line("owed", &format!("{}: {owed}", region.name)));
        }
        for view in self.daemon.executions(self.now, usize::MAX) {
            view.losses
                .iter()
                .for_each(|loss| self.line("counted", &format!("{}: {}", view.id, loss.summary())));
        }
    }

    fn show_protection(&mut self) {
        for view in self.daemon.protection() {
            let reason = view.reason.map(|reason| format!(" {reason:?}")).unwrap_or_default();
            let since = view.since.map(|since| format!(" since {}s", since.as_second())).unwrap_or_default();
            let state =
                view.protected.map_or("unknown", |protected| if protected { "safe" } else { "exposed" });
            self.line(state, &format!("{}{reason}{since}: {}", view.cluster, view.why));
        }
    }

    fn restart(&mut self) {
        self.line("world", "the process is killed and started again");
        self.queue.retain(|_, due| matches!(due, Due::Script(_)));
        self.daemon = self.kept.begin(&self.setup, 0, self.now);
        self.probe_everything();
    }

    fn reload(&mut self, setup: Arc<Setup>, path: &Path) {
        self.setup = setup;
        self.line("world", &format!("{} is applied", path.display()));
        // Probes restart; writes to the store and calls to agents continue.
        self.queue.retain(|_, due| !matches!(due, Due::Probe(_) | Due::Tick));
        self.daemon.reconfigure(Arc::clone(&self.setup), String::new());
        // A status request before the next round of checks must be answered too.
        let _ = self.daemon.status(true, self.now);
        self.probe_everything();
    }

    /// Parses an order, written as on the command line.
    fn order(&self, text: &str, by: &str) -> Result<Order, String> {
        let (flags, words): (Vec<&str>, Vec<&str>) =
            text.split_whitespace().partition(|word| word.starts_with("--"));
        let even_if = EvenIf::default();
        let span = |text: &str| pointsman_base::parse_span(text);
        let expires = |text: &str| Ok::<_, String>(self.now.after(span(text)?).wall);
        let steer = |word: OrderVerb, of: Subject| OrderKind::Steer { of, word, question: None, even_if };
        let subject = |execution: &str, stage: Option<&&str>| -> Result<Subject, String> {
            if let Ok(number) = execution.parse() {
                return Ok(Subject::Obligation(ObligationId(number)));
            }
            let view = self.daemon.execution(execution, self.now);
            let execution = view.ok_or_else(|| format!("there is no execution of `{execution}`"))?.id;
            Ok(match stage {
                Some(stage) => Subject::Stage { execution, stage: (*stage).to_owned() },
                None => Subject::Execution(execution),
            })
        };
        let what = match words.as_slice() {
            [word @ ("drain" | "force" | "hold"), region, span] => OrderKind::Override {
                region: (*region).to_owned(),
                kind: match *word {
                    "drain" => OverrideKind::Drain,
                    "force" => OverrideKind::Force,
                    _ => OverrideKind::Hold,
                },
                expires: expires(span)?,
                even_if_empty: false,
            },
            ["release", region] => OrderKind::Release { region: (*region).to_owned() },
            ["undial", service] => OrderKind::ReleaseDial { service: (*service).to_owned() },
            ["dial", service, shares @ ..] => OrderKind::Dial {
                service: (*service).to_owned(),
                shares: shares
                    .iter()
                    .filter_map(|share| share.split_once('='))
                    .filter_map(|(region, share)| Some((region.to_owned(), share.parse().ok()?)))
                    .collect(),
                expires: shares
                    .iter()
                    .find(|word| !word.contains('='))
                    .map(|span| expires(span))
                    .transpose()?,
                even_if,
            },
            ["automation", "off", span] => OrderKind::AutomationOff { expires: expires(span)? },
            ["automation", "on"] => OrderKind::AutomationOn,
            ["drill", workflow, from, percent, span] => OrderKind::Drill {
                workflow: (*workflow).to_owned(),
                activate: None,
                deactivate: (*from).to_owned(),
                whole: *percent == "whole",
                percent: match *percent {
                    "whole" => 1,
                    percent => percent.parse().map_err(|_| format!("`{percent}` is not a number"))?,
                },
                expires: expires(span)?,
            },
            ["run", workflow, from, to @ ..] => OrderKind::Run {
                workflow: (*workflow).to_owned(),
                activate: to.first().map(|to| (*to).to_owned()),
                deactivate: (*from).to_owned(),
                parameters: Default::default(),
                even_if,
            },
            [word, execution, rest @ ..] => {
                let word = match *word {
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
                steer(word, subject(execution, rest.first())?)
            }
            _ => return Err(format!("`{text}` is not an order")),
        };
        let what = flags.into_iter().try_fold(what, |what, flag| {
            let guard = Guard::ALL.into_iter().find(|guard| guard.flag() == flag);
            Ok::<_, String>(what.overriding(guard.ok_or_else(|| format!("there is no flag `{flag}`"))?))
        })?;
        Ok(Order { owner: by.to_owned(), reason: "scenario".to_owned(), what })
    }

    fn line(&mut self, what: &str, words: &str) {
        // Indent further lines below the first.
        let words = words.replace('\n', &format!("\n{:20}", ""));
        let _ = writeln!(self.trace, "{:<10} {what:<8} {words}", show(self.now.mono));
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
    let words = regions.iter().map(|(region, share)| match share {
        Some(share) if regions.len() > 1 => format!("{region} {share}"),
        _ => region.clone(),
    });
    words.collect::<Vec<_>>().join(" + ")
}

/// The kind and text of an event in the trace; `None` if a trace does not show it.
fn describe_event(event: &Event) -> Option<(&'static str, String)> {
    Some(match event {
        Event::Flip { region, from, to, generation, why } => {
            ("flip", format!("{region} {from} -> {to} (generation {generation}): {why}"))
        }
        Event::Blind { blind: true, words } => ("blind", words.clone()),
        Event::Blind { blind: false, words } => ("sighted", words.clone()),
        Event::Place { service, region, from, to, why } => {
            ("place", format!("{service} in {region} {from} -> {to}: {why}"))
        }
        Event::Duty { region, from, to } => {
            ("duty", format!("{region} {} -> {}", from.as_str(), to.as_str()))
        }
        Event::Answers { table, services } => {
            let each = services.iter().map(|answer| {
                let regions = describe_regions(&answer.regions);
                let elsewhere: Vec<_> =
                    answer.elsewhere.iter().map(|regions| describe_regions(regions)).collect();
                let elsewhere = match elsewhere.is_empty() {
                    true => String::new(),
                    false => format!(", elsewhere {}", elsewhere.join(" or ")),
                };
                format!("{} = {regions}{elsewhere} for {}s ({})", answer.service, answer.ttl, answer.rule)
            });
            let each: Vec<_> = each.collect();
            ("answers", format!("table {table}: {}", each.join("; ")))
        }
        Event::Trigger { workflow, state, words } if words.is_empty() => {
            ("trigger", format!("{workflow} {state}"))
        }
        Event::Trigger { workflow, state, words } => ("trigger", format!("{workflow} {state}: {words}")),
        // The channels get the same text.
        Event::Database { what: DatabaseEvent::Loss, .. } => return None,
        Event::Sites { words, .. } => ("stalled", words.replace('\n', " ")),
        Event::Database { words, .. } => ("database", words.clone()),
        Event::Store { healthy: true, .. } => ("store", "accepts writes again".to_owned()),
        Event::Store { healthy: false, reason } => ("store", format!("fails: {reason}")),
        // The simulated world has no secondary servers and no resolvers.
        Event::Alias { .. }
        | Event::Zone { .. }
        | Event::ZoneUpdated { .. }
        | Event::UpdateConflicts { .. }
        | Event::WildcardHidden { .. }
        | Event::Leader { .. }
        | Event::OrderDropped { .. } => return None,
        Event::Automation { enabled, reason, .. } => {
            ("automation", format!("{}: {reason}", if *enabled { "on" } else { "off" }))
        }
        Event::DialReleased { service, by: None, reason } => ("released", format!("{service}: {reason}")),
        Event::Released { region, owner: None, reason, .. } => ("released", format!("{region}: {reason}")),
        Event::Adopted { .. }
        | Event::Started { .. }
        | Event::Reloaded { .. }
        | Event::Relocated { .. }
        | Event::Verdict { .. }
        | Event::Standing { .. }
        | Event::Dialled { .. }
        | Event::Overridden { .. }
        | Event::DialReleased { .. }
        | Event::Released { .. } => return None,
    })
}
