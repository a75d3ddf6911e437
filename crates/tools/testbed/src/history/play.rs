//! Plays the episodes of a history, and checks the rules that need patience.

mod incidents;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_decide::OrderKind;
use pointsman_workflow::OrderVerb;

use super::scenario::{Action, Deed, Episode, Scenario, When};
use super::{Played, on_call};
use crate::installation::{
    CHAT, Direction, EU, Fault, Installation, Layout, Node, Partition, REGIONS, Rule, SITES, US,
    Violation,
};

const SECOND: Duration = Duration::from_secs(1);
const PRESCALE: Duration = Duration::from_secs(40);
/// An episode ends once clients commit, and nothing has changed for this long.
const SETTLES_IN: Duration = Duration::from_secs(45);
/// After a repair, the time that everything gets to return to normal.
const CALM: Duration = Duration::from_secs(40);
/// `workflow ready` gets this long to notice a fault.
const FAULT_SHOWS_WITHIN: Duration = Duration::from_secs(30);
/// A site gets this long to notice that the writer has moved.
const MOVE_SHOWS_WITHIN: Duration = Duration::from_secs(40);
/// A site gets this long to notice that a region has recovered.
const RECOVERY_SHOWS_WITHIN: Duration = Duration::from_secs(20);
/// The commands that one outage may need: to run the workflow, to approve it, and to repeat a
/// stage.
const COMMANDS_MAX: usize = 3;

const UNATTENDED: (&str, &str) = ("unreachable_writer: ask", "unreachable_writer: promote");
/// A service that follows health, next to `shop`, which a workflow switches.
const WWW: (&str, &str) = (
    "services:\n",
    "services:\n  www: {names: www.gtm.example.com, policy: {failover: [eu-west, us-east]}, \
     answers: {eu-west: 192.0.2.11, us-east: 198.51.100.11}}\n",
);

struct History<'a> {
    it: Installation,
    scenario: &'a Scenario,
    /// The time that `pointsman check` prints for an outage.
    bound: Duration,
    /// The last move left a region that had failed, and no operator has ended its cooldown.
    may_be_cooling_down: bool,
    /// The first page of this episode.
    first_page: usize,
    /// The operator's commands in this outage, and when the last one was given.
    commands: usize,
    commanded_at: Mono,
    /// Since when each site has had no excuse for a wrong answer.
    informed_since: [Mono; 3],
    /// For how long each region had worked when the regions were last linked.
    working_for: [Duration; 2],
}

pub(super) fn play(scenario: &Scenario) -> Played {
    let mut history = History::new(scenario);
    history.it.story.clear();
    let violation = scenario
        .episodes
        .iter()
        .try_for_each(|episode| history.play(episode))
        .and_then(|()| history.check_incidents())
        .err();
    Played {
        violation,
        story: history.it.story,
        reached: history.it.reached,
    }
}

impl<'a> History<'a> {
    fn new(scenario: &'a Scenario) -> Self {
        let edits: &[_] = if scenario.is_unattended {
            &[WWW, CHAT, UNATTENDED]
        } else {
            &[WWW, CHAT]
        };
        let mut it = Installation::new(scenario.conditions.clone(), edits);

        // The bounds of `failover_after` hold for one fault of the writer. Histories combine faults
        // of all kinds, so both kinds of timers get the same limit: the bound without that setting.
        let text = scenario.conditions.layout.configuration();
        let text = text.replace("failover_after:", "# failover_after:");
        let setup = crate::installation::setup("nyc1", &text, crate::installation::WORKFLOW);
        let guarantee = setup
            .guarantees()
            .into_iter()
            .find(|guarantee| guarantee.service == "shop");
        let times = guarantee.and_then(|guarantee| pointsman_report::power_cut(&setup, &guarantee));
        let times = times.expect("a trigger covers the primary");
        let mut bound = times
            .guarded_outage_max
            .unwrap_or_default()
            .max(times.start_max);

        if scenario.prescales {
            it.edit(
                "  promote:",
                &format!("  prescale: {{agent: wait, spec: {{for: {PRESCALE:?}}}}}\n  promote:"),
            );
            it.pass(5);
            bound += PRESCALE;
        }
        Self {
            it,
            scenario,
            bound,
            may_be_cooling_down: false,
            first_page: 0,
            commands: 0,
            commanded_at: Mono::default(),
            informed_since: Default::default(),
            working_for: [RECOVERY_SHOWS_WITHIN; 2],
        }
    }

    fn play(&mut self, episode: &Episode) -> Result<(), Violation> {
        let home = self.it.writer();
        self.it
            .note(format_args!("EPISODE: the primary is in {}", REGIONS[home]));
        if episode.ends_cooldown && self.may_be_cooling_down {
            let _ = self.it.try_order(OrderKind::Release {
                region: REGIONS[1 - home].to_owned(),
            })?;
            self.may_be_cooling_down = false;
        }
        self.pass(episode.lead)?;

        let leader = self.it.leader().unwrap_or_default();
        let layout = self.scenario.conditions.layout;
        if let Some(standing) = episode.standing {
            perform(&mut self.it, standing.deed(home, leader, layout));
            self.pass(FAULT_SHOWS_WITHIN)?;
        }

        let deeds: Vec<Deed> = episode
            .actions
            .iter()
            .map(|action| action.deed(home, leader, layout))
            .collect();
        let promise = match (&episode.actions[..], &deeds[..]) {
            (
                [
                    action @ Action {
                        ends: None,
                        begins: When::After(_),
                        ..
                    },
                ],
                [Deed::Fault(fault)],
            ) => self.predict(*fault)?.map(|within| (*action, within)),
            _ => None,
        };

        self.first_page = self.it.pages.len();
        let promotions = self.it.promotions();
        let unplanned_moves = self.unplanned_moves();
        let wakings = self.it.wakings;
        let is_over = self.plan(episode, &deeds);
        if let Some((
            Action {
                begins: When::After(begins),
                ..
            },
            within,
        )) = promise
        {
            self.pass(begins)?;
            self.check_promise(home, within)?;
        }
        self.suffer(episode)?;

        is_over.set(true);
        self.it.note("EVERYTHING IS REPAIRED");
        self.it.repair();
        self.recover()?;
        self.check_move_was_paged(unplanned_moves, wakings)?;

        if self.it.promotions() > promotions {
            self.may_be_cooling_down = !matches!(deeds[..], [Deed::Move(_)]);
        }
        Ok(())
    }

    /// Plans the actions. Returns the flag that keeps those that have not begun from doing so.
    fn plan(&mut self, episode: &Episode, deeds: &[Deed]) -> Rc<Cell<bool>> {
        let is_over = Rc::new(Cell::new(false));
        for (&Action { begins, ends, .. }, &deed) in episode.actions.iter().zip(deeds) {
            let flag = Rc::clone(&is_over);
            when(&mut self.it, begins, Rc::clone(&is_over), move |it| {
                perform(it, deed);
                if let (Deed::Fault(fault), Some(ends)) = (deed, ends) {
                    when(it, ends, flag, move |it| it.end(fault));
                }
            });
        }
        is_over
    }

    /// Asks `workflow ready` before a lasting fault. Returns the predicted time, if the recovery is
    /// to be unattended.
    fn predict(&mut self, fault: Fault) -> Result<Option<Duration>, Violation> {
        let is_host = match fault {
            Fault::ServerCrash(_)
            | Fault::PowerCut(_)
            | Fault::Shutdown(_)
            | Fault::Cut(Partition::Host(_), Direction::Both) => true,
            Fault::RegionPowerCut(_) | Fault::Cut(Partition::Region(_), Direction::Both) => false,
            _ => return Ok(None),
        };
        if !self.concerns_writer(fault) {
            return Ok(None);
        }

        let rehearsals = self.it.rehearse()?;
        let rehearsal = rehearsals
            .iter()
            .find(|rehearsal| rehearsal.lost.writer_of.is_some() == is_host);
        let within = rehearsal.and_then(|rehearsal| rehearsal.within_seconds);
        if let Some(rehearsal) = rehearsal {
            self.it.note(format_args!("PREDICTED: {rehearsal}"));
        }

        // The trigger of the usual writer's region has no cooldown.
        let is_protected = self.scenario.conditions.has_guards
            && self.it.active_faults().next().is_none()
            && (self.it.writer() == EU || !self.may_be_cooling_down);
        if is_protected && within.is_none() {
            return Err(self.it.violate(
                Rule::Prediction,
                "a healthy installation with guards is not predicted to recover".to_owned(),
            ));
        }
        Ok(within.map(Duration::from_secs))
    }

    fn concerns_writer(&self, fault: Fault) -> bool {
        let writer = self.it.writer();
        matches!(
            fault,
            Fault::ServerCrash(region) | Fault::PowerCut(region) | Fault::Shutdown(region) | Fault::RegionPowerCut(region)
            | Fault::Cut(Partition::Host(region) | Partition::Region(region), _) if region == writer
        )
    }

    fn check_promise(&mut self, home: usize, within: Duration) -> Result<(), Violation> {
        let end = self.it.now + within;
        while !(self.it.writer() != home && self.it.serves()) {
            if self.it.now >= end {
                return Err(self.it.violate(
                    Rule::Prediction,
                    format!("an unattended recovery within {within:?} was predicted"),
                ));
            }
            self.pass(SECOND)?;
        }
        self.it.reach("a predicted recovery comes true");
        if self.it.active_faults().count() > 1 {
            self.it
                .reach("a recovery is predicted despite another fault");
        }
        Ok(())
    }

    /// Lets the faults work until clients commit and nothing changes, or nothing can be done.
    fn suffer(&mut self, episode: &Episode) -> Result<(), Violation> {
        let timed = episode
            .actions
            .iter()
            .filter_map(|action| match action.begins {
                When::After(delay) => Some(delay),
                When::At(..) => None,
            });
        let all_begun = self.it.now + timed.max().unwrap_or_default();
        self.commands = 0;
        let mut writer = self.it.writer();
        let mut answers_checked_at = self.it.now;

        loop {
            self.pass(SECOND)?;
            if self.it.writer() != writer {
                writer = self.it.writer();
                answers_checked_at = self.it.now + MOVE_SHOWS_WITHIN + SECOND * 10;
            }

            let quiet = self.it.now.since(self.quiet_since().max(all_begun));
            if quiet > SETTLES_IN
                && self.it.now > answers_checked_at
                && self.it.time_without_commit() < SECOND * 3
                && !self.is_in_crash_loop()
            {
                return Ok(());
            }
            if quiet.min(self.it.time_without_commit()) > self.bound && !self.call_operator()? {
                return Ok(());
            }
            if quiet > self.bound * 2 {
                return Ok(());
            }
        }
    }

    fn is_in_crash_loop(&self) -> bool {
        self.it.has(Fault::CrashLoop(self.it.writer()))
    }

    fn quiet_since(&self) -> Mono {
        self.it.changed_at().max(self.commanded_at)
    }

    /// An outage has outlasted the printed bound. Returns whether the operator has done something.
    fn call_operator(&mut self) -> Result<bool, Violation> {
        let must_end = self.can_survive();
        if self.commands == COMMANDS_MAX {
            return if must_end {
                Err(self.it.violate(
                    Rule::Recovery,
                    "the commands of the pages do not end the outage".to_owned(),
                ))
            } else {
                Ok(false)
            };
        }

        if must_end && self.commands == 0 && !self.it.serves() {
            self.check_outage_is_shown()?;
        }

        let has_command = on_call::follow_pages(&mut self.it, self.first_page)?;
        self.commands += 1;
        self.commanded_at = self.it.now;

        // A fault may have begun while the operator was waiting for a reply.
        let must_end = must_end && self.can_survive();
        if has_command {
            self.it.reach("an operator follows a page");
        } else if must_end && !self.it.serves() {
            let what = format!(
                "clients have not committed for {:.0?}, and no page has a command that works",
                self.it.time_without_commit()
            );
            return Err(self.it.violate(Rule::Recovery, what));
        }
        Ok(has_command)
    }

    /// Whether a trigger covers the outage, and enough is left to end it: a region whose
    /// application and server work, and a majority of sites that reach them and etcd.
    fn can_survive(&self) -> bool {
        let it = &self.it;
        let conditions = &self.scenario.conditions;
        if it.active_faults().next().is_none() {
            return true;
        }

        let target = 1 - it.writer();
        let has_fault = |faults: &[Fault]| faults.iter().any(|fault| it.has(*fault));
        let is_target_working = it.is_application_usable(target)
            && it.is_server_responding(target)
            && it.is_standby(target)
            && (!conditions.has_guards || it.is_guard_working(target))
            && !has_fault(&[
                Fault::DiskHang(target),
                Fault::CrashLoop(target),
                Fault::Mistyped(target),
                Fault::Throttled(target),
            ]);
        // Limit "Unknown results": such a check starts no failover.
        let is_covered = !has_fault(&[Fault::Throttled(it.writer()), Fault::Mistyped(it.writer())]);

        let is_fit = |site: &usize| {
            it.is_site_usable(*site)
                && [Node::Web(target), Node::Database(target), Node::Clients]
                    .iter()
                    .all(|node| it.are_linked(Node::Site(*site), *node))
                && !has_fault(&[Fault::Unmeasured(*site), Fault::SiteDiskHang(*site)])
        };
        let fit_sites = (0..conditions.layout.sites()).filter(is_fit).count();
        is_target_working && is_covered && fit_sites * 2 > conditions.layout.sites()
    }

    /// Waits until clients commit at the only writer, and then restores its standby.
    fn recover(&mut self) -> Result<(), Violation> {
        self.commands = 0;
        self.pass(CALM)?;
        while self.it.time_without_commit() > SECOND * 3
            || self.has_two_writers()
            || self.is_moving()
        {
            self.pass(SECOND)?;
            if self.it.now.since(self.quiet_since()) <= self.bound {
                continue;
            }

            if self.it.serves() && !self.has_two_writers() {
                self.cancel_execution()?;
            } else if !self.call_operator()? && self.has_two_writers() {
                return Err(self.it.violate(
                    Rule::OneWriter,
                    "two primaries remain, and no page has a command that closes one".to_owned(),
                ));
            }
        }

        let writer = self.it.clients().unwrap_or_default();
        if !self.it.is_standby(1 - writer) || !self.it.is_streaming(1 - writer) {
            self.check_report()?;
            self.it.rebuild(1 - writer);
            self.pass(CALM)?;
        }
        self.pass(CALM)?;
        self.it.forget_orders();
        Ok(())
    }

    fn has_two_writers(&self) -> bool {
        self.it.is_open(EU) && self.it.is_open(US)
    }

    fn is_moving(&self) -> bool {
        self.it
            .executions()
            .last()
            .is_some_and(|execution| !execution.state.is_over())
    }

    /// Clients commit, so nobody needs the execution that still waits.
    fn cancel_execution(&mut self) -> Result<(), Violation> {
        self.commands += 1;
        self.commanded_at = self.it.now;
        if self.commands > COMMANDS_MAX {
            return Err(self.it.violate(
                Rule::Recovery,
                "an execution neither ends nor can be cancelled".to_owned(),
            ));
        }

        if let Some(cancel) = self.it.steering(OrderVerb::Cancel) {
            on_call::order_or_follow_refusal(&mut self.it, cancel)?;
        }
        Ok(())
    }

    /// Before an operator overwrites the old writer, the pages must have warned of its commits.
    fn check_report(&mut self) -> Result<(), Violation> {
        let lost = self.it.lost_commits();
        let is_reported = self.it.pages[self.first_page..]
            .iter()
            .any(|page| ["lost", "loss"].iter().any(|word| page.contains(word)));
        if lost > 0 && !is_reported {
            return Err(self.it.violate(
                Rule::ReportedLoss,
                format!("{lost} commits are lost, and no page says so"),
            ));
        }
        Ok(())
    }

    fn pass(&mut self, span: Duration) -> Result<(), Violation> {
        let end = self.it.now + span;
        while self.it.now < end {
            let step = SECOND.min(end.since(self.it.now));
            let writer = self.it.writer();
            self.it.run_for(step)?;

            // A planned move can begin and end within one step.
            if self.it.writer() != writer {
                self.informed_since = [self.it.now; 3];
            }

            self.note_working_regions(step);
            for site in 0..self.scenario.conditions.layout.sites() {
                self.check_answers(site)?;
            }
        }
        Ok(())
    }

    fn note_working_regions(&mut self, step: Duration) {
        let it = &self.it;
        if !it.are_linked(Node::Web(EU), Node::Web(US)) {
            return;
        }

        for region in [EU, US] {
            let needs_writer = self.scenario.conditions.web_needs_writer;
            let works = it.is_application_usable(region)
                && it.is_server_responding(region)
                && (!needs_writer || it.is_server_responding(it.writer()));
            self.working_for[region] = if works {
                self.working_for[region] + step
            } else {
                Duration::ZERO
            };
        }
    }

    /// While the other sites send clients to a working writer, no site names only the region that
    /// has lost it, except within the limit "Site without etcd".
    fn check_answers(&mut self, site: usize) -> Result<(), Violation> {
        let it = &self.it;
        let writer = it.writer();
        let old = 1 - writer;
        let own = Node::Site(site);

        let has_moved = it.clients() == Some(writer)
            && it.can_commit(writer)
            && !it.is_open(old)
            && it.leader().is_some();
        let is_isolated = own.region(self.scenario.conditions.layout) == Some(old)
            && it
                .active_faults()
                .eq([Fault::cut(Partition::BetweenRegions(old))])
            && !it.is_server_responding(old);
        let can_know =
            it.is_site_usable(site) || it.are_linked(own, Node::Database(writer)) || is_isolated;
        let is_hurt = it.has(Fault::Unmeasured(site)) || it.has(Fault::SiteDiskHang(site));

        let answer = it.answer_to_clients(site, "www");
        if !has_moved || !can_know || is_hurt || answer.is_none() {
            self.informed_since[site] = it.now;
        }
        if it.now.since(self.informed_since[site].max(it.changed_at())) < MOVE_SHOWS_WITHIN {
            return Ok(());
        }

        // Health alone may make `www` name every region, but an isolated site knows better.
        let names_old = |service| {
            it.answer_to_clients(site, service)
                .is_some_and(|regions| regions == [old] || (is_isolated && regions.contains(&old)))
        };

        // Limit "Site without etcd": an isolated site prefers only the regions that were fit until
        // they fell silent.
        let knows_better = is_isolated && self.working_for[writer] >= RECOVERY_SHOWS_WITHIN;
        let wrong = ["shop", "www"]
            .into_iter()
            .find(|service| names_old(service) && (knows_better || *service == "shop"));
        if let Some(service) = wrong {
            let what = format!(
                "{} keeps sending the clients of {service} to {}",
                SITES[site], REGIONS[old]
            );
            return Err(self.it.violate(Rule::Answers, what));
        }
        if is_isolated && self.scenario.conditions.layout == Layout::TwoDataCentres {
            self.it.reach("an isolated site stops naming its region");
        }
        Ok(())
    }
}

/// Plans an event that is dropped if the episode is over by then.
fn when(
    it: &mut Installation,
    time: When,
    is_over: Rc<Cell<bool>>,
    event: impl FnOnce(&mut Installation) + 'static,
) {
    let unless_over = move |it: &mut Installation| {
        if !is_over.get() {
            if matches!(time, When::At(..)) {
                it.reach("a fault begins or ends at a moment of a failover");
            }
            event(it);
        }
    };
    match time {
        When::After(delay) => it.after(delay, unless_over),
        When::At(moment, delay) => it.at_moment(moment, move |it| it.after(delay, unless_over)),
    }
}

fn perform(it: &mut Installation, deed: Deed) {
    let order = match deed {
        Deed::Fault(fault) => return it.begin(fault),
        Deed::Move(region) => Some(Installation::move_to(region)),
        Deed::Approve => it.asking().and_then(|_| it.steering(OrderVerb::Approve)),
        Deed::Cancel => it.steering(OrderVerb::Cancel),
    };
    if let Some(order) = order {
        let _ = it.send_order(order);
    }
}
