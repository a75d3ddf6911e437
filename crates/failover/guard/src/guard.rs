//! The guard as a state machine: it renews its lease, and decides whether the server may run.

mod forced;
mod recording;
mod renewing;
mod standing_down;

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_stored_state::guards::{ForcedPrimary, GuardReport, GuardStop};

use super::activity::{ServerActivity, ServerEnding};
use super::exchange::Exchange;
use super::output::GuardOutput;
use super::patroni::{Member, PatroniCluster};
use super::position::Positions;
use super::recorded_writer::RecordedWriter;
use super::renewal::{Leases, Next, Renewal, State};
use super::restarts::Restarts;
use super::role::{GuardedRole, ServerPlacement, ServerSighting};
use super::rules::{FORCED_STATUS, Held, MAY_RUN, Verdict, judge, overdue_after, watchdog_at};
use super::stand_down::StandDown;
use super::terms::GuardTerms;
use super::trust::Trust;

/// How often to check the server's role and to notify systemd's watchdog.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// The guard stops a writer this long before the watchdog would, so that it can record why. The
/// next check falls within this time.
const AHEAD_OF_WATCHDOG: Duration = Duration::from_millis(300);
/// How often the sites are asked while the lease is not renewed. They take some seconds to notice
/// that etcd is lost.
const ASK_SITES_EVERY: Duration = Duration::from_millis(500);
/// How long the first renewal waits until the server's process has been found. Otherwise it could
/// register a server that runs outside its unit.
const PLACEMENT_WAIT: Duration = Duration::from_secs(1);
/// During a shutdown of the host, how long the guard may take to notice that the server has stopped.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(2);

/// What the previous guard process since the host's boot has left.
#[derive(Clone, Debug, Default)]
pub struct GuardPredecessor {
    /// The end of this process would stop the server, because etcd may have the guard's record.
    pub is_armed: bool,
    /// The previous process has stopped the server because its permission was about to end at this
    /// time.
    pub permitted_until: Option<Mono>,
    /// The previous process had stood down, since this revision of etcd.
    pub stood_down_since: Option<i64>,
    /// The last stop of the server by a guard.
    pub last_stop: Option<GuardStop>,
    /// An operator's order that is not settled yet. Unlike the rest, it outlasts a reboot.
    pub forced: Option<ForcedPrimary>,
}

/// The decisions of one guard process.
///
/// After each call of a `handle_` method, the caller performs the actions of
/// [`Guard::poll_output`], and calls [`Guard::handle_timeout`] at [`Guard::poll_timeout`]. All
/// times are on a clock that advances while the machine is suspended.
#[derive(Debug)]
pub struct Guard {
    state: State,
    trust: Trust,
    exchange: Exchange,
    phase: Phase,
    restarts: Restarts,
    patroni: PatroniCluster,
    recorded_writer: RecordedWriter,
    positions: Positions,
    stand_down: StandDown,
    forced: Option<ForcedPrimary>,
    /// The service manager was told not to start the server as a primary.
    refuses_primary: bool,
    activity: Option<ServerActivity>,
    /// Until when MySQL is known to accept no writes, because it was stopped on purpose.
    stopped_at: Mono,
    /// The role that the server or its files show.
    observed_role: GuardedRole,
    /// See [`ServerSighting::is_responsive`].
    is_responsive: bool,
    /// The server has changed since the last pause ended, so the next pause is skipped.
    has_news: bool,
    /// Set while the host shuts down: when the guard ceases to wait for the server's stop.
    shutdown_until: Option<Mono>,
    /// What the last check of the server was based on.
    checked: Held,
    check_at: Mono,
    ask_sites_at: Mono,
}

/// How far the current renewal has got.
#[derive(Debug)]
enum Phase {
    Pausing {
        until: Mono,
    },
    /// Reads etcd, for however long that takes. One read is judged at a time, and each was sent
    /// after the previous one was answered: an older answer would look like a rollback of etcd.
    Reading {
        fails_at: Mono,
    },
    Renewing {
        renewal: Box<Renewal>,
        fails_at: Mono,
        /// The guard had been asked to stop before this renewal began.
        is_last: bool,
    },
    Ended,
}

impl Guard {
    /// A guard that has just started.
    pub fn new(
        terms: GuardTerms,
        role: GuardedRole,
        predecessor: GuardPredecessor,
        now: Mono,
    ) -> Self {
        let is_forced = predecessor.forced.is_some();
        let mut stood_down_since = predecessor.stood_down_since;
        let mut exchange = Exchange::default();
        if is_forced {
            stood_down_since = None;
            exchange.output(GuardOutput::Arm(false));
            exchange.output(GuardOutput::PassOnStandDown(None));
        }

        let held = Held {
            vouches: predecessor.is_armed && !is_forced,
            is_forced,
            has_stood_down: stood_down_since.is_some(),
            ..Held::default()
        };
        let mut trust = Trust::new(terms.site_lease);
        trust.inherit(predecessor.permitted_until);

        Self {
            trust,
            exchange,
            phase: Phase::Pausing {
                until: now + PLACEMENT_WAIT,
            },
            restarts: Restarts::default(),
            patroni: PatroniCluster::default(),
            recorded_writer: RecordedWriter::default(),
            positions: Positions::default(),
            stand_down: StandDown::new(stood_down_since),
            forced: predecessor.forced,
            refuses_primary: false,
            activity: None,
            stopped_at: Mono::default(),
            observed_role: role.clone(),
            is_responsive: false,
            has_news: false,
            shutdown_until: None,
            checked: held.clone(),
            check_at: now,
            ask_sites_at: now,
            state: State {
                terms,
                held,
                role,
                placement: ServerPlacement::Unknown,
                is_data_unused: false,
                may_have_started: false,
                report: GuardReport {
                    last_stop: predecessor.last_stop,
                    ..GuardReport::default()
                },
                is_record_denied: false,
                leases: Leases::default(),
            },
        }
    }

    /// The next action.
    pub fn poll_output(&mut self) -> Option<GuardOutput> {
        self.exchange.next_output()
    }

    /// When [`Guard::handle_timeout`] is due.
    pub fn poll_timeout(&self, now: Mono) -> Mono {
        let phase_ends = match self.phase {
            Phase::Pausing { until } => Some(until),
            Phase::Reading { fails_at } | Phase::Renewing { fails_at, .. } => Some(fails_at),
            Phase::Ended => None,
        };
        let repeats_at = self.exchange.repeats_at(self.overdue_after(now));
        let earliest = self.check_at.min(self.ask_sites_at);
        phase_ends
            .into_iter()
            .chain(repeats_at)
            .fold(earliest, Mono::min)
    }

    /// Does whatever is due.
    pub fn handle_timeout(&mut self, now: Mono) {
        match self.phase {
            Phase::Reading { fails_at } if now >= fails_at => {
                if let Some(error) = self.exchange.take_error() {
                    self.read_failed(error.into(), now);
                }
            }
            Phase::Renewing { fails_at, .. } if now >= fails_at => {
                self.end_renewal(Err("etcd does not answer in time".to_owned()), now);
            }
            _ => {}
        }

        if now >= self.ask_sites_at {
            self.ask_sites_at = now + ASK_SITES_EVERY;
            self.ask_sites_if_overdue(now);
            self.ask_patroni_if_overdue(now);
        }
        self.advance(now);
    }

    /// Records the server's role. The next regular check acts on it.
    pub fn set_role(&mut self, role: GuardedRole) {
        self.observed_role = role;
    }

    /// Something about the server has changed.
    pub fn handle_sighting(&mut self, sighting: ServerSighting, now: Mono) {
        self.state.placement = sighting.placement;
        self.state.is_data_unused = sighting.is_data_unused;
        self.is_responsive = sighting.is_responsive;
        self.activity = sighting.activity;
        self.state.report.progress = sighting.progress;

        if let Some(activity) = sighting.activity {
            self.restart_if_crashed(activity, now);
        }

        self.has_news = true;
        self.advance(now);
    }

    /// Records the expiry of the guard's certificate. The next renewal stores it.
    pub fn set_certificate_end(&mut self, ends: Option<Timestamp>) {
        self.state.terms.setup.certificate_ends = ends;
    }

    /// The result of [`GuardOutput::AskPatroni`].
    pub fn handle_patroni(&mut self, is_standby_cluster: bool, now: Mono) {
        // A promotion may change the configuration as soon as the guard has its lease.
        if self.is_overdue(now) {
            self.patroni.note_answer(is_standby_cluster);
        }
        self.advance(now);
    }

    /// The process was asked to stop because systemd itself is shutting down. If the server has
    /// stopped, the guard keeps its record, as after a power cut: at the next boot, the server
    /// cannot start without the guard. Otherwise it withdraws as in [`Guard::handle_stop`].
    pub fn handle_shutdown(&mut self, now: Mono) {
        self.shutdown_until = Some(now + SHUTDOWN_WAIT);
        self.check_at = now;
        self.advance(now);
    }

    /// The process was asked to stop. It does so once it has withdrawn its record.
    pub fn handle_stop(&mut self, now: Mono) {
        self.begin_leaving(now);
        self.advance(now);
    }

    fn begin_leaving(&mut self, now: Mono) {
        if !self.state.held.is_leaving
            && let Phase::Pausing { until } = &mut self.phase
        {
            *until = now;
        }
        self.state.held.is_leaving = true;
        self.forget_stand_down();
    }

    /// Every site has answered a question of [`GuardOutput::AskSites`], and none reaches etcd. No
    /// site can promote then, so the writer continues.
    pub fn handle_sites_alone(&mut self, asked_at: Mono, now: Mono) {
        // A bar that was read meanwhile has ended the permission for good.
        if self.state.held.until.is_some() {
            self.state.held.extend(asked_at + self.state.terms.lease);
        }
        self.advance(now);
    }

    /// The result of [`GuardOutput::Arm`].
    pub fn handle_armed(&mut self, result: Result<(), String>, now: Mono) {
        if let Phase::Renewing { renewal, .. } = &mut self.phase {
            let next = match result {
                Ok(()) => renewal.armed(&mut self.state),
                Err(why) => Next::Done(Err(why)),
            };
            self.continue_renewal(next, now);
        }
        self.advance(now);
    }

    /// Sends the requests that are due, and checks the server.
    fn advance(&mut self, now: Mono) {
        self.update_role_and_report(now);
        if self.can_check() {
            self.continue_shutdown(now);
        }

        if let Phase::Pausing { until } = self.phase
            && (now >= until || self.has_news)
        {
            self.begin_read(now);
        }
        self.repeat_if_overdue(now);

        // Whatever a barred writer still commits is lost, so a change does not wait for the timer.
        let is_due = now >= self.check_at || self.state.held != self.checked;
        if is_due && self.can_check() {
            self.check_at = now + CHECK_EVERY;
            self.checked = self.state.held.clone();
            self.check_server(now);
        }
    }

    fn update_role_and_report(&mut self, now: Mono) {
        self.note_sign(now);
        let observed_role = self.role_of_stopped_reader(now);

        let state = &mut self.state;
        state.role = if state.terms.is_under_patroni {
            let member = Member {
                has_process: state.placement.has_process(),
                may_have_started: state.may_have_started,
                is_vouched_for: state.held.vouches,
            };
            self.patroni.role(&self.observed_role, member, now)
        } else {
            observed_role
        };

        let report = &mut state.report;
        report.condition = self.restarts.condition(now);
        report.keeps_crashing = self.restarts.keeps_crashing(now);
        report.has_twin = state.leases.twin.exists(now);
        report.is_standby = report.condition.is_some() && state.role == GuardedRole::Reader;
        report.is_responsive = report.condition.is_some() && self.is_responsive;
    }

    /// The observed role, given that a MySQL server which is stopped on purpose accepts no writes.
    ///
    /// Suppose that a replica is down for maintenance, and its region is barred so that the primary
    /// can be reopened. If the guard exited for that, its next process would start the replica.
    fn role_of_stopped_reader(&mut self, now: Mono) -> GuardedRole {
        let GuardedRole::ReaderAt(seen_at) = self.observed_role else {
            return self.observed_role.clone();
        };

        let is_stopped = self.activity == Some(ServerActivity::Down(ServerEnding::Deliberate))
            && self.state.placement == ServerPlacement::Stopped;
        if is_stopped && self.state.may_have_started {
            // Nobody is promoted without a lease, so a later start under the bar is harmless too.
            self.stopped_at = if self.state.has_handed_lease_back() {
                now.max(self.state.held.latest)
            } else {
                now
            };
            return GuardedRole::Reader;
        }
        GuardedRole::ReaderAt(seen_at.max(self.stopped_at))
    }

    fn continue_shutdown(&mut self, now: Mono) {
        let Some(until) = self.shutdown_until else {
            return;
        };

        if self.state.held.vouches && self.state.placement == ServerPlacement::Stopped {
            self.exit(Ok(()));
        } else if now >= until || !self.state.held.vouches {
            self.shutdown_until = None;
            self.begin_leaving(now);
        }
    }

    fn restart_if_crashed(&mut self, activity: ServerActivity, now: Mono) {
        let was_running = self.restarts.is_running();
        if self.restarts.observe(activity, self.may_restart(now), now) {
            return self.exchange.output(GuardOutput::StartServer);
        }

        let why = match activity {
            ServerActivity::Down(ServerEnding::Failure) => "it has shut itself down after an error",
            ServerActivity::Down(ServerEnding::Crash)
                if self.trust.obeys_bar() || self.is_start_refused() =>
            {
                "the primary has moved to another region"
            }
            ServerActivity::Down(ServerEnding::Crash) => "the guard has no confirmed lease",
            _ => return,
        };
        if was_running {
            self.exchange.output(GuardOutput::ServerStaysDown(why));
        }
    }

    /// Whether a writer could run now, and nobody is stopping the guard.
    fn may_restart(&self, now: Mono) -> bool {
        let held = &self.state.held;
        let verdict = judge(&GuardedRole::Writer, held, self.stopped_by(now));

        verdict == Verdict::Runs
            && (held.vouches || held.has_stood_down || held.is_forced)
            && !self.trust.obeys_bar()
            && !self.is_start_refused()
            && !self.is_ending()
    }

    fn is_ending(&self) -> bool {
        self.state.held.is_leaving || self.shutdown_until.is_some()
    }

    /// When the server would have stopped at the latest, if the guard let it run now and then hung.
    /// systemd has no watchdog for a unit that is stopping, only a fixed time limit.
    fn stopped_by(&self, now: Mono) -> Mono {
        let terms = &self.state.terms;
        let noticed_within = if self.is_ending() {
            terms.watchdog.max(AHEAD_OF_WATCHDOG)
        } else {
            AHEAD_OF_WATCHDOG
        };
        now + noticed_within + terms.stops_within
    }

    fn report(&mut self, may_run: bool, status: String, now: Mono) {
        let State {
            terms, held, role, ..
        } = &self.state;
        let runs_as_writer = may_run && role.writes(held.latest) && !held.is_forced;

        self.exchange.output(GuardOutput::Report {
            may_run,
            status,
            watchdog_at: watchdog_at(terms, held, runs_as_writer, now),
        });
    }

    /// While the guard arms or disarms, it does not know whether its end would stop the server. The
    /// result follows at once.
    fn can_check(&self) -> bool {
        match &self.phase {
            Phase::Renewing { renewal, .. } => !renewal.awaits_arming(),
            Phase::Pausing { .. } | Phase::Reading { .. } => true,
            Phase::Ended => false,
        }
    }

    /// Lets the server run, or stops it.
    fn check_server(&mut self, now: Mono) {
        let State {
            held,
            role,
            placement,
            ..
        } = &self.state;

        // MySQL starts read-only, but an operator may make it the writer again as soon as it
        // answers. A start would also keep the guard from confirming the stop to a promotion.
        let is_about_to_start = matches!(role, GuardedRole::ReaderAt(_))
            && !self.state.may_have_started
            && !placement.has_process()
            && (held.awaits_confirmation() || held.owes_stop());
        let role = if is_about_to_start {
            &GuardedRole::Writer
        } else {
            role
        };
        let verdict = judge(role, held, self.stopped_by(now));
        if let Verdict::Not(why) = &verdict
            && self.has_replaced_server()
        {
            return self.stop_replaced_server(why.clone());
        }

        // A renewal lets the server start, too, when it gets the first permission.
        self.state.may_have_started |= verdict == Verdict::Runs || held.latest != Mono::default();
        let State {
            held, placement, ..
        } = &self.state;

        if let Verdict::Not(why) = &verdict {
            if self.must_kill_server() {
                self.exchange.output(GuardOutput::KillServer);
            }
            // Even a guard that does not vouch must begin again, or systemd would let the server
            // start.
            if self.state.may_have_started {
                if let Some(until) = held.until
                    && !self.trust.obeys_bar()
                {
                    self.exchange.output(GuardOutput::PassOnPermission(until));
                }

                let result = if held.vouches {
                    Err(why.clone())
                } else {
                    Ok(())
                };
                return self.exit(result);
            }
        }

        let status = status(&verdict, held, placement);
        self.report(verdict == Verdict::Runs, status, now);
        if self.is_ending() {
            self.exchange.output(GuardOutput::DelayStop);
        }
    }

    /// Whether the guard itself kills a server that must not run.
    fn must_kill_server(&self) -> bool {
        let State {
            terms,
            held,
            placement,
            ..
        } = &self.state;

        // While etcd answers and has no bar, the next renewal withdraws from a server outside its
        // unit.
        let will_withdraw = !self.state.may_have_started
            && matches!(placement, ServerPlacement::Unverified { .. })
            && held.barred.is_none()
            && held.trouble.is_none();
        // With `BindsTo=`, systemd stops the unit in the way that its drop-in says.
        let is_stopped_by_systemd = *placement == ServerPlacement::Inside && !terms.can_withdraw;

        placement.has_process() && held.vouches && !will_withdraw && !is_stopped_by_systemd
    }

    /// The questions never wait for etcd, which may hang for all of the writer's remaining time.
    /// Nor do they wait for an earlier question, which may have been sent during a partition.
    fn ask_sites_if_overdue(&mut self, now: Mono) {
        let State { terms, held, .. } = &self.state;

        // Only an existing permission may be extended.
        let is_permitted = held.until.is_some_and(|until| now < until);
        if is_permitted && self.is_overdue(now) && terms.asks_sites {
            self.exchange.output(GuardOutput::AskSites(now));
        }
    }

    /// Patroni's configuration matters only to a guard that has no lease, or may lose it.
    fn ask_patroni_if_overdue(&mut self, now: Mono) {
        let terms = &self.state.terms;
        if terms.is_under_patroni
            && self.is_overdue(now)
            && self.patroni.take_question(terms.idle_beat(), now)
        {
            self.exchange.output(GuardOutput::AskPatroni);
        }
    }

    /// Whether the guard has no permission, or has missed a renewal.
    fn is_overdue(&self, now: Mono) -> bool {
        let State { terms, held, .. } = &self.state;
        held.until
            .is_none_or(|until| until + terms.beat() + ASK_SITES_EVERY < now + terms.lease)
    }

    /// A guard that cannot withdraw stays, because its end would stop the server.
    fn may_leave(&self) -> bool {
        let State {
            terms,
            held,
            placement,
            ..
        } = &self.state;
        !held.vouches || *placement == ServerPlacement::Stopped || !terms.can_withdraw
    }

    fn overdue_after(&self, now: Mono) -> Duration {
        overdue_after(&self.state.held, self.stopped_by(now))
    }

    fn exit(&mut self, result: Result<(), String>) {
        self.shutdown_until = None;
        self.phase = Phase::Ended;
        self.exchange.cancel();
        self.exchange.output(GuardOutput::Exit(result));
    }
}

/// The line that `systemctl status` shows.
fn status(verdict: &Verdict, held: &Held, placement: &ServerPlacement) -> String {
    match (verdict, placement) {
        _ if held.is_forced => FORCED_STATUS.to_owned(),
        (Verdict::Not(why), _) if held.vouches => why.clone(),
        (Verdict::Not(why), _) if held.has_stood_down => format!(
            "the guard has stood down, so it stops no running server, but lets none start: {why}"
        ),
        (Verdict::Runs, _) if held.has_stood_down => match &held.stand_down_reason {
            Some(why) => format!("the guard has stood down, because {why}"),
            None => MAY_RUN.to_owned(),
        },
        (_, ServerPlacement::Unverified { why, .. }) | (Verdict::Not(why), _) => {
            format!("the server is not guarded: {why}")
        }
        _ if held.is_leaving => "the guard stops once etcd has deleted its record".to_owned(),
        _ => MAY_RUN.to_owned(),
    }
}
