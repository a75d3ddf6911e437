//! One renewal: after a read of etcd, it brings the guard's record and lease up to date.

use pointsman_base::Mono;
use pointsman_etcd_protocol::messages::{Compare, Done, Expected, Operation, Range, Transaction};
use pointsman_etcd_protocol::{EtcdRequest, EtcdResponse};
use pointsman_stored_state::guards::{
    GuardReport, LEASES, RECORDS, REPORTS, STOOD_DOWN, UNVERIFIED,
};

use super::exchange::Sent;
use super::role::{GuardedRole, ServerPlacement};
use super::rules::{Held, Stance, stance};
use super::stored::{BARRED, GuardRecord, PRESENT, STOPPED, StoredGuards};
use super::terms::GuardTerms;
use super::trust::Permission;
use super::twin::Twin;

/// What outlives a renewal.
#[derive(Debug)]
pub(super) struct State {
    pub terms: GuardTerms,
    pub held: Held,
    /// The role on which the guard acts. Under Patroni it can differ from the observed one.
    pub role: GuardedRole,
    pub placement: ServerPlacement,
    /// See [`crate::ServerSighting::is_data_unused`].
    pub is_data_unused: bool,
    /// The service manager may have started the server on this process's report.
    pub may_have_started: bool,
    /// What the sites should know; the default if there is nothing to report.
    pub report: GuardReport,
    /// See [`GuardRecord::is_record_denied`].
    pub is_record_denied: bool,
    pub leases: Leases,
}

/// The IDs of the guard's leases in etcd.
#[derive(Debug, Default)]
pub(super) struct Leases {
    /// The lease that lets a writer run.
    writer: Option<i64>,
    /// The lease that only shows that the guard of a barred server still reaches etcd. No promotion
    /// waits for it.
    presence: Option<i64>,
    /// The last read has shown a writer's lease of this process or of an earlier one.
    is_stored: bool,
    /// This process has written the key of its lease, and has not found it replaced since.
    is_written: bool,
    pub twin: Twin,
}

impl State {
    /// Records whether etcd has the lease of another process.
    pub fn note_leases(&mut self, stored: &StoredGuards, now: Mono) {
        let leases = &mut self.leases;
        let stored_lease = stored.leases.get(&self.terms.name);
        leases.is_stored = stored_lease.is_some();
        self.held.has_earlier_lease = leases.writer.is_none() && leases.is_stored;

        if let (Some(own), Some(stored_lease)) = (leases.writer, stored_lease)
            && *stored_lease != own.to_string()
            && std::mem::take(&mut leases.is_written)
        {
            leases.twin.note_replacement(self.terms.lease, now);
        }
    }

    /// Whether the region is barred, and etcd has no lease of this guard any more.
    pub fn has_handed_lease_back(&self) -> bool {
        self.held.barred.is_some() && !self.leases.is_stored
    }

    /// The circumstances of a request that is sent now.
    pub fn sent_at(&self, now: Mono) -> Sent {
        Sent {
            at: now,
            permitted_until: self.held.until,
        }
    }
}

/// What a renewal needs next.
#[derive(Debug)]
pub(super) enum Next {
    /// Send this request once. A late copy of it could undo a later change.
    Send(EtcdRequest),
    /// Renew this lease, over as many connections as it takes.
    KeepAlive(i64),
    /// Start the watchdog, and then make the end of the guard stop the server.
    StartWatchdogAndArm,
    /// Set whether the end of the guard stops the server.
    Arm(bool),
    /// The renewal has ended.
    Done(Result<Permission, String>),
}

/// What a renewal is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Arming,
    KeepingLease,
    GrantingLease,
    Registering,
    /// A new lease for a writer that is being stopped.
    GrantingLastLease,
    /// The changes of a guard that gets no permission.
    Recording,
    KeepingPresence,
    GrantingPresence,
    WritingPresence(i64),
    Withdrawing,
    Disarming,
    Revoking,
}

/// A renewal in progress.
#[derive(Debug)]
pub(super) struct Renewal {
    /// What the read has found.
    stored: StoredGuards,
    read: Sent,
    /// The server may accept writes.
    writes: bool,
    permission: Permission,
    stance: Stance,
    step: Step,
}

impl Renewal {
    /// Begins a renewal with the permission that follows from a read.
    pub fn begin(
        state: &mut State,
        stored: StoredGuards,
        read: Sent,
        permission: Permission,
    ) -> (Self, Next) {
        let writes = state.role.writes(state.held.latest);
        let stance = stance(&state.held, &state.placement, &permission, writes);
        let mut renewal = Self {
            stored,
            read,
            writes,
            permission,
            stance: stance.clone(),
            step: Step::Arming,
        };

        let next = match stance {
            Stance::Vouch => renewal.arm(state),
            Stance::Withdraw(why) => renewal.withdraw(state, why, None),
            Stance::StandDown(why) => renewal.withdraw(state, None, Some(why)),
            Stance::StayDown => renewal.done(),
        };
        (renewal, next)
    }

    /// When the read was sent. The permission counts from then.
    pub fn read_at(&self) -> Mono {
        self.read.at
    }

    pub fn stance(&self) -> &Stance {
        &self.stance
    }

    /// What the read has found.
    pub fn stored(&self) -> &StoredGuards {
        &self.stored
    }

    /// The request that is being repeated, if there is one.
    pub fn repeated_request(&self, state: &State) -> Option<EtcdRequest> {
        match self.step {
            Step::KeepingLease => state.leases.writer.map(EtcdRequest::Renew),
            Step::KeepingPresence => state.leases.presence.map(EtcdRequest::Renew),
            _ => None,
        }
    }

    /// Whether [`Renewal::armed`] comes next.
    pub fn awaits_arming(&self) -> bool {
        matches!(self.step, Step::Arming | Step::Disarming)
    }

    /// Continues after [`Next::Arm`] or [`Next::StartWatchdogAndArm`] has succeeded.
    pub fn armed(&mut self, state: &mut State) -> Next {
        state.held.vouches = self.step == Step::Arming;
        if self.step == Step::Disarming {
            self.revoke(state)
        } else if self.permission == Permission::Granted {
            self.keep_lease(state)
        } else {
            self.record_without_permission(state)
        }
    }

    /// Continues with etcd's answer.
    pub fn answered(&mut self, state: &mut State, response: Result<EtcdResponse, String>) -> Next {
        // If the revocation fails, the lease expires.
        if self.step == Step::Revoking {
            return self.done();
        }

        let next = response.and_then(|response| self.continue_with(state, response));
        next.unwrap_or_else(|why| Next::Done(Err(why)))
    }

    fn continue_with(&mut self, state: &mut State, response: EtcdResponse) -> Result<Next, String> {
        Ok(match self.step {
            Step::KeepingLease => {
                if !response.lease_exists()? {
                    state.leases.writer = None;
                }
                self.register(state)
            }
            Step::GrantingLease => {
                state.leases.writer = Some(response.lease()?);
                self.register(state)
            }
            Step::Registering => {
                self.obey_new_bar(state, &response.done()?);
                state.leases.is_written = true;
                self.show_presence(state)
            }
            Step::GrantingLastLease => {
                let change = put_lease(&state.terms, response.lease()?);
                self.record(state, Some(change))
            }
            Step::Recording => self.show_presence(state),
            Step::KeepingPresence => {
                if response.lease_exists()? {
                    self.done()
                } else {
                    self.grant(state, Step::GrantingPresence)
                }
            }
            Step::GrantingPresence => {
                let lease = response.lease()?;
                let put = Operation::put(state.terms.own_key(PRESENT), String::new(), lease);

                // The report is written only once under a bar, so its condition would get old.
                let report = GuardReport {
                    condition: None,
                    is_responsive: false,
                    keeps_crashing: false,
                    ..state.report.clone()
                };
                let report = self.report_change(&state.terms, &report, lease);
                self.transact(
                    Step::WritingPresence(lease),
                    [put].into_iter().chain(report),
                )
            }
            Step::WritingPresence(lease) => {
                state.leases.presence = Some(lease);
                self.done()
            }
            Step::Withdrawing => self.disarm(state, &response.done()?),
            Step::Arming | Step::Disarming | Step::Revoking => self.done(),
        })
    }

    /// The guard is armed before its record exists, because a promotion relies on the record.
    fn arm(&mut self, state: &mut State) -> Next {
        self.step = Step::Arming;
        if state.held.vouches || state.placement == ServerPlacement::Stopped {
            return Next::Arm(true);
        }

        // The server may be running, and beginning to vouch must not stop it. The record is written
        // together with a lease that lasts at least this long, or not at all.
        if self.permission == Permission::Granted {
            state.held.extend(self.read.at + state.terms.lease);
            state.held.barred = None;
            state.held.doubt = None;
        }
        Next::StartWatchdogAndArm
    }

    fn keep_lease(&mut self, state: &State) -> Next {
        debug_assert!(
            self.permission == Permission::Granted,
            "a promotion would wait for ever if a barred primary kept its lease"
        );

        let Some(lease) = state.leases.writer else {
            return self.register(state);
        };
        self.step = Step::KeepingLease;
        Next::KeepAlive(lease)
    }

    /// Writes the record and the key of the lease, and first takes a lease if there is none.
    fn register(&mut self, state: &State) -> Next {
        debug_assert!(
            state.held.vouches,
            "a promotion relies on the record, so the guard must be armed first"
        );

        let Some(lease) = state.leases.writer else {
            return self.grant(state, Step::GrantingLease);
        };

        // The keys are rewritten only if they are wrong, because all sites read each write.
        let report = self.report_change(&state.terms, &state.report, lease);
        if self.is_stored_lease(state, lease) && self.is_recorded(state) && report.is_none() {
            return self.done();
        }

        // A promotion reads the leases after it writes the bar, so at least one side sees the
        // other.
        let lease_and_bar = [put_lease(&state.terms, lease), get_bar(&state.terms)];
        self.transact(
            Step::Registering,
            registration(state)
                .into_iter()
                .chain(report)
                .chain(lease_and_bar),
        )
    }

    /// The operation that stores a report with this lease; `None` if etcd has it already.
    fn report_change(
        &self,
        terms: &GuardTerms,
        report: &GuardReport,
        lease: i64,
    ) -> Option<Operation> {
        let is_current = match self.stored.reports.get(&terms.name) {
            Some(stored) => stored.report == *report && stored.lease == lease,
            None => *report == GuardReport::default(),
        };
        if is_current {
            return None;
        }

        let text = serde_json::json!(report).to_string();
        Some(Operation::put(terms.own_key(REPORTS), text, lease))
    }

    /// The lease of a server that may not write is not renewed, because a promotion waits for it to
    /// expire.
    fn record_without_permission(&mut self, state: &State) -> Next {
        // etcd has lost the lease, or the guard had stood down. A promotion must not assume that the
        // server has stopped while it is still stopping.
        let name = &state.terms.name;
        let begins_to_vouch =
            !self.stored.guards.contains_key(name) && state.placement != ServerPlacement::Stopped;
        let may_still_run = self.read.is_permitted() || begins_to_vouch;
        if self.writes && may_still_run && !self.stored.leases.contains_key(name) {
            return self.grant(state, Step::GrantingLastLease);
        }

        // A standby needs no lease. The lease of an earlier process stays for as long as its server
        // may still be stopping.
        let is_own = state
            .leases
            .writer
            .is_some_and(|lease| self.is_stored_lease(state, lease));
        let is_standby = is_own && !self.writes;
        let has_stopped = !state.may_have_started
            && state.is_data_unused
            && state.placement == ServerPlacement::Stopped;

        if (is_standby || has_stopped)
            && self.is_recorded(state)
            && let Some(confirmation) = self.confirmation(&state.terms)
        {
            self.step = Step::Recording;
            return Next::Send(EtcdRequest::Transaction(confirmation));
        }
        self.record(
            state,
            is_standby.then(|| delete(state.terms.own_key(LEASES))),
        )
    }

    /// The transaction that confirms a stop and hands the lease back; `None` without a bar or a
    /// lease. If it arrives late, the bar or the lease has changed, and it does nothing.
    fn confirmation(&self, terms: &GuardTerms) -> Option<Transaction> {
        let bar = self.stored.barred.as_ref()?;
        let lease = self.stored.leases.get(&terms.name)?;

        let lease_key = terms.own_key(LEASES);
        let when = vec![
            Compare::new(&bar_key(terms), Expected::Revision(bar.revision)),
            Compare::new(&lease_key, Expected::Value(lease.clone().into_bytes())),
        ];
        let stopped = Operation::put(
            terms.own_key(STOPPED),
            bar.revision.to_string(),
            lease.parse().ok()?,
        );
        Some(Transaction {
            when,
            ..Transaction::of([stopped, delete(lease_key)])
        })
    }

    fn record(&mut self, state: &State, lease_change: Option<Operation>) -> Next {
        let mut changes = Vec::new();
        // A promotion of this server has to wait until this guard knows that it is allowed.
        if !self.is_recorded(state) {
            changes.extend(registration(state));
        }
        changes.extend(lease_change);

        if changes.is_empty() {
            return self.show_presence(state);
        }
        self.transact(Step::Recording, changes)
    }

    fn show_presence(&mut self, state: &State) -> Next {
        // A guard that still has its permission must act on a new bar first. These requests could
        // delay that, or fail, and whatever a barred writer still commits is lost.
        if !matches!(self.permission, Permission::Barred(_)) || self.read.is_permitted() {
            return self.done();
        }

        match state.leases.presence {
            Some(lease) if self.stored.present.contains(&state.terms.name) => {
                self.step = Step::KeepingPresence;
                Next::KeepAlive(lease)
            }
            _ => self.grant(state, Step::GrantingPresence),
        }
    }

    /// Deletes the record, and reads the bar of a promotion that may have read the record before.
    /// `unverified` and `stood_down` are the reasons to leave in its place.
    fn withdraw(
        &mut self,
        state: &State,
        unverified: Option<String>,
        stood_down: Option<String>,
    ) -> Next {
        let terms = &state.terms;
        let is_withdrawn = !state.held.vouches
            && !self.stored.guards.contains_key(&terms.name)
            && self.stored.unverified.get(&terms.name) == unverified.as_ref()
            && self.stored.stood_down.get(&terms.name) == stood_down.as_ref();
        if is_withdrawn {
            return self.done();
        }

        let note = |kind, why| match why {
            Some(why) => Operation::put(terms.own_key(kind), why, 0),
            None => delete(terms.own_key(kind)),
        };
        let changes = [
            delete(terms.own_key(RECORDS)),
            note(UNVERIFIED, unverified),
            note(STOOD_DOWN, stood_down),
            get_bar(terms),
        ];
        self.transact(Step::Withdrawing, changes)
    }

    fn disarm(&mut self, state: &State, withdrawal: &Done) -> Next {
        // The promotion that wrote the bar may rely on this guard, which must still stop the
        // writer.
        if self.obey_new_bar(state, withdrawal) && self.writes {
            return self.done();
        }

        self.step = Step::Disarming;
        Next::Arm(false)
    }

    /// A registration that is still on its way fails without its lease. Under a bar, the server may
    /// still be stopping, so the lease is left to expire.
    fn revoke(&mut self, state: &mut State) -> Next {
        debug_assert!(
            !state.held.vouches,
            "a promotion takes a vouching guard without a lease as proof of a stopped primary"
        );

        match state.leases.writer.take() {
            Some(lease) if self.stored.barred.is_none() => {
                self.step = Step::Revoking;
                Next::Send(EtcdRequest::Revoke(lease))
            }
            _ => self.done(),
        }
    }

    /// Ends the permission if a transaction has read a bar that was set since the renewal's read.
    /// Returns whether it has.
    fn obey_new_bar(&mut self, state: &State, done: &Done) -> bool {
        match StoredGuards::read(done.pairs(), &state.terms.region_prefix).barred {
            Some(bar) if self.stored.barred.as_ref() != Some(&bar) => {
                self.permission = Permission::Barred(bar.by);
                true
            }
            _ => false,
        }
    }

    fn is_recorded(&self, state: &State) -> bool {
        self.stored.guards.get(&state.terms.name) == Some(&record(state))
    }

    fn is_stored_lease(&self, state: &State, lease: i64) -> bool {
        self.stored.leases.get(&state.terms.name) == Some(&lease.to_string())
    }

    fn grant(&mut self, state: &State, step: Step) -> Next {
        self.step = step;
        Next::Send(EtcdRequest::Grant(state.terms.lease))
    }

    fn transact(&mut self, step: Step, operations: impl IntoIterator<Item = Operation>) -> Next {
        self.step = step;
        Next::Send(EtcdRequest::Transaction(Transaction::of(operations)))
    }

    fn done(&self) -> Next {
        Next::Done(Ok(self.permission.clone()))
    }
}

fn record(state: &State) -> GuardRecord {
    let terms = &state.terms;
    GuardRecord {
        lease: terms.lease.as_secs(),
        can_withdraw: terms.can_withdraw,
        shows_presence: true,
        publishes_position: true,
        can_stand_down: terms.can_withdraw,
        is_record_denied: state.is_record_denied,
        setup: terms.setup.clone(),
    }
}

fn registration(state: &State) -> [Operation; 3] {
    let terms = &state.terms;
    let record = serde_json::json!(record(state)).to_string();
    [
        Operation::put(terms.own_key(RECORDS), record, 0),
        delete(terms.own_key(UNVERIFIED)),
        delete(terms.own_key(STOOD_DOWN)),
    ]
}

fn put_lease(terms: &GuardTerms, lease: i64) -> Operation {
    Operation::put(terms.own_key(LEASES), lease.to_string(), lease)
}

fn get_bar(terms: &GuardTerms) -> Operation {
    Operation::Get(Range::key(bar_key(terms)))
}

fn bar_key(terms: &GuardTerms) -> String {
    format!("{}{BARRED}", terms.region_prefix)
}

fn delete(key: String) -> Operation {
    Operation::Delete(Range::key(key))
}
