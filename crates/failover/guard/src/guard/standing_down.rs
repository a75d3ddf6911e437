//! What a guard does while it stands down.

use pointsman_base::Mono;

use super::{Guard, Phase};
use crate::output::GuardOutput;
use crate::role::ServerPlacement;
use crate::rules::Stance;
use crate::trust::{Permission, Reading};

impl Guard {
    /// Records when the first certificate expires that the guard needs for etcd.
    pub fn set_access_end(&mut self, at: Option<Mono>) {
        self.stand_down.set_expiry(at);
    }

    /// Applies a read, before its renewal begins.
    pub(super) fn weigh_stand_down(
        &mut self,
        reading: &Reading,
        permission: &Permission,
        was_permitted: bool,
        now: Mono,
    ) {
        self.stand_down
            .note_reading(reading, permission, was_permitted);

        // With `BindsTo=`, the end of the guard stops the server, whatever etcd has.
        if self.state.terms.can_withdraw {
            self.state.held.stand_down_reason = self.stand_down.reason(reading, now);
        }
    }

    /// Call this when a renewal ends, with or without success.
    pub(super) fn conclude_stand_down(&mut self) {
        let Phase::Renewing { renewal, .. } = &self.phase else {
            return;
        };

        let held = &self.state.held;
        let since = self.stand_down.since();
        match renewal.stance() {
            _ if held.vouches || held.is_leaving => self.stand_down.end(),
            Stance::StandDown(_) => self.stand_down.begin(),
            Stance::StayDown => {}
            Stance::Vouch | Stance::Withdraw(_) => self.stand_down.end(),
        }
        self.pass_on_stand_down(since);
    }

    /// A guard that an operator stops leaves no duty to the next one.
    pub(super) fn forget_stand_down(&mut self) {
        let since = self.stand_down.since();
        self.stand_down.end();
        self.pass_on_stand_down(since);
    }

    fn pass_on_stand_down(&mut self, before: Option<i64>) {
        let since = self.stand_down.since();
        self.state.held.has_stood_down = since.is_some();
        if since != before {
            self.exchange.output(GuardOutput::PassOnStandDown(since));
        }
    }

    /// Whether the server runs although another region has got the writer since the guard stood
    /// down.
    pub(super) fn has_replaced_server(&self) -> bool {
        self.stand_down.is_replaced()
            && self.state.held.barred.is_some()
            && self.state.placement == ServerPlacement::Inside
    }

    /// The guard arms itself only so that systemd stops the whole unit. It writes no record, so no
    /// promotion relies on this stop.
    pub(super) fn stop_replaced_server(&mut self, why: String) {
        self.forget_stand_down();
        self.exchange.output(GuardOutput::Arm(true));
        self.exchange.output(GuardOutput::KillServer);
        self.exit(Err(why));
    }
}
