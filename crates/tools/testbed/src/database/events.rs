//! The events of a seed: the work of applications, the daemon and operators, and faults.

use super::World;
use super::attempt::End;
use super::faults::Fault;
use super::log::{Change, Product};
use super::server::{Power, Privileged};

impl World {
    pub fn next_event(&mut self) {
        match self.rng.u32(..100) {
            0..22 => self.fault(),
            22..34 => self.repair(),
            34..44 if self.cluster.product.has_gtids() || self.rng.u32(..3) == 0 => self.rebuild(),
            34..44 | 94.. => self.run_rejoin(),
            44..74 => self.operate(),
            74..84 => self.settle(),
            84..88 => self.check_liveness(),
            88..94 => self.pass(12),
        }

        self.oversee();
        self.check_obligations();
        for _ in 0..self.rng.u32(..3) {
            self.work();
            let seconds = self.rng.u64(..3);
            self.pass(seconds);
        }

        self.oversee();
    }

    /// Lets a rejoin work for a while, with other events between its steps. What is left continues
    /// during later events.
    fn run_rejoin(&mut self) {
        self.begin_rejoin();
        for _ in 0..self.rng.u32(..40) {
            if !self.is_rejoining() {
                if self.rng.bool() {
                    return;
                }
                self.begin_rejoin();
            }

            self.advance_rejoins();
            if self.rng.u32(..100) < self.interference {
                match self.rng.u32(..4) {
                    0 => self.operate(),
                    1 => self.repair(),
                    _ => self.fault(),
                }
            }

            if self.rng.u32(..3) == 0 {
                self.work();
                self.pass(1);
            }
        }
    }

    /// What happens between two steps of an attempt. The attempt ends if the daemon crashes.
    pub fn interfere(&mut self) -> Result<(), End> {
        if self.rng.u32(..4) == 0 {
            self.work();
        }
        if self.rng.u32(..100) < self.interference {
            self.begin_rejoin();
        }

        while self.is_rejoining() && self.rng.bool() {
            self.advance_rejoins();
        }

        if self.rng.u32(..100) < self.interference {
            if self.rng.u32(..4) == 0 {
                self.repair();
            } else {
                self.fault();
            }

            self.work();
            let seconds = self.rng.u64(..2);
            self.pass(seconds);
            self.oversee();
        }

        if self.daemon.is_running && self.violation.is_none() {
            Ok(())
        } else {
            Err(End::Unknown)
        }
    }

    /// Applications commit wherever they can, PostgreSQL writes checkpoints, and Valkey sends
    /// pings.
    pub fn work(&mut self) {
        for at in self.cluster.all() {
            let server = &self.cluster.servers[at];
            if !server.is_running() || !server.is_primary() {
                continue;
            }

            let may_write = server.is_open() || server.privileged.is_some();
            if may_write && self.rng.u32(..3) > 0 {
                self.commit(at);
            } else if (server.product == Product::Postgres
                || (may_write && server.product == Product::Valkey))
                && self.rng.u32(..4) == 0
            {
                self.cluster.write(at, Change::Checkpoint);
            }
        }
    }

    fn any_server(&mut self, is_fit: impl Fn(&Self, usize) -> bool) -> Option<usize> {
        let fit: Vec<usize> = self.cluster.all().filter(|at| is_fit(self, *at)).collect();
        self.rng.choice(fit)
    }

    fn fault(&mut self) {
        let fault = self.faults[self.rng.usize(..self.faults.len())];
        let prefers_primary = self.rng.bool();
        let Some(at) = self.any_server(|world, at| {
            let server = &world.cluster.servers[at];
            match fault {
                Fault::PausedReplay | Fault::PrivilegedWriter
                    if server.product == Product::Valkey =>
                {
                    false
                }
                Fault::Congestion | Fault::PausedReplay | Fault::Repoint => !server.is_primary(),
                Fault::Filter => !server.is_primary() && server.product.has_gtids(),
                Fault::ManualPromotion => !server.is_primary() && server.is_running(),
                Fault::UndoneFence => {
                    server.is_primary() && server.is_running() && !server.is_open()
                }
                _ => server.is_primary() || !prefers_primary,
            }
        }) else {
            return;
        };

        trace!(self, "{fault:?} at s{at}");
        self.inflict(fault, at);
        self.cluster.run_guards();
    }

    fn inflict(&mut self, fault: Fault, at: usize) {
        let rng = &mut self.rng;
        let servers = self.cluster.servers.len();
        let server = &mut self.cluster.servers[at];
        let region = server.region;
        match fault {
            Fault::Crash => server.stop(if rng.bool() {
                Power::Stopped
            } else {
                Power::Dead
            }),
            Fault::Outage => {
                let own = self
                    .cluster
                    .servers
                    .iter_mut()
                    .filter(|server| server.region == region);
                own.for_each(|server| server.stop(Power::Dead));
            }
            Fault::Partition => {
                let region = &mut self.cluster.regions[region];
                (region.is_hidden, region.is_isolated) =
                    [(true, true), (true, false), (false, true)][rng.usize(..3)];
            }
            Fault::Congestion => server.is_congested = true,
            Fault::PausedReplay => server.is_paused = true,
            Fault::Filter => server.is_filtered = true,
            Fault::LostTail | Fault::Restore => {
                self.truth.may_have_diverged = true;
                let entries = server.log.entries();

                // A crash loses only what was not flushed, and Pointsman's own commits are.
                let unflushed = entries
                    .iter()
                    .rev()
                    .take(3)
                    .take_while(|it| matches!(it.change, Change::Commit(_)));
                let most = if fault == Fault::LostTail {
                    unflushed.count()
                } else {
                    entries.len().min(12)
                };
                server.truncate(entries.len() - rng.usize(most.min(1)..=most));
                server.stop(Power::Stopped);
                if fault == Fault::Restore
                    && server.product == Product::Postgres
                    && server.is_primary()
                    && rng.bool()
                {
                    self.cluster.write(at, Change::Timeline);
                }

                // Its standbys notice that it has stopped, unless they are cut off.
                self.cluster
                    .all()
                    .for_each(|standby| self.cluster.notice_stop(standby, at));
                self.cluster.start(at);
            }
            Fault::ManualPromotion | Fault::UndoneFence => {
                if fault == Fault::ManualPromotion {
                    // This is also what a GitOps controller does when it reverts a move.
                    if let Some(object) = self.cluster.objects.get_mut(at) {
                        object.declare(at, object.source);
                    }

                    self.truth.may_have_diverged = true;
                    self.cluster.promote(at);
                }
                self.cluster.open(at);
            }
            Fault::Repoint => self
                .cluster
                .repoint(at, (at + rng.usize(1..servers)) % servers),
            Fault::PrivilegedWriter => {
                server.privileged = Some(if rng.bool() {
                    Privileged::Visible
                } else {
                    Privileged::Fleeting
                });
            }
            Fault::ApiAway => self.cluster.objects[at].is_away = true,
            Fault::DaemonCrash => self.daemon.crash(),
            Fault::Blackout => {
                self.daemon.crash();
                self.cluster.regions[region].is_isolated = true;
                for _ in 0..3 {
                    self.pass(6);
                    self.work();
                }
                self.cluster.servers[at].stop(Power::Dead);
                self.pass(1);
            }
            Fault::Switch => self.daemon.switches = (rng.bool(), rng.bool()),
        }
    }

    /// Ends the faults of one server and its region.
    pub fn heal(&mut self, at: usize) {
        trace!(self, "s{at} and the network of its region are repaired");
        let server = &mut self.cluster.servers[at];
        server.is_congested = false;
        server.is_paused = false;
        server.is_filtered = false;
        server.privileged = None;
        if let Some(object) = self.cluster.objects.get_mut(at) {
            object.is_away = false;
        }

        let region = &mut self.cluster.regions[server.region];
        region.is_hidden = false;
        region.is_isolated = false;
        self.cluster.start(at);
    }

    fn repair(&mut self) {
        let prefers_absent = self.rng.u32(..4) > 0;
        let absent = self.any_server(|world, at| prefers_absent && !world.cluster.answers(at));
        let at = absent.unwrap_or_else(|| self.rng.usize(self.cluster.all()));
        self.heal(at);
    }

    /// An operator lets some servers follow a writer, by a rewind or a new copy where their logs
    /// have diverged.
    fn rebuild(&mut self) {
        let Some(writer) = self.rng.choice(self.cluster.writers()) else {
            return;
        };

        let takes_all = self.rng.bool();
        for at in self.cluster.all().filter(|at| *at != writer) {
            let server = &self.cluster.servers[at];
            let source = &self.cluster.servers[writer].log;
            let follows = server.connection.is_some() && server.source == Some(writer);
            if follows || !self.cluster.are_linked(at, writer) || !(takes_all || self.rng.bool()) {
                continue;
            }

            let common = server.log.common_entries(source);
            let copy = self.rng.bool().then(|| source.clone());
            trace!(
                self,
                "s{at} follows s{writer} after a {}",
                if copy.is_some() { "copy" } else { "rewind" }
            );
            let server = &mut self.cluster.servers[at];
            server.truncate(common);
            server.log = copy.unwrap_or_else(|| server.log.clone());
            server.stop(Power::Stopped);
            self.cluster.repoint(at, writer);

            // Under an operator, this replaces the `Cluster` object.
            if let Some(object) = self.cluster.objects.get_mut(at) {
                object.demotion_token = None;
                object.is_demoting = false;
            }

            self.cluster.start(at);
            self.note_overwritten(at);
        }
    }

    /// Starts the daemon, or starts, continues, approves or cancels an execution.
    fn operate(&mut self) {
        if !self.daemon.is_running {
            trace!(self, "the daemon starts");
            self.daemon.is_running = true;
            self.probe();
        }

        if self.daemon.execution.is_some() && self.rng.u32(..3) == 0 {
            trace!(self, "the execution is cancelled");
            self.daemon.execution = None;
        }

        if self.daemon.execution.is_none() {
            let is_sensible = self.rng.u32(..4) > 0;
            let Some(target) = self.any_server(|world, at| {
                world.cluster.answers(at)
                    && !(is_sensible && world.cluster.servers[at].is_primary())
            }) else {
                return;
            };

            let from =
                Some(self.daemon.dns).filter(|from| *from != self.cluster.servers[target].region);
            let readers = [(); 2].map(|()| {
                if from.is_some() && self.rng.u32(..5) == 0 {
                    from
                } else {
                    None
                }
            });
            self.begin(target, readers);
        }

        self.approve();
        while self.advance() && self.rng.u32(..4) > 0 {}
        if self.rng.u32(..3) == 0 {
            self.approve();
            self.advance();
        }
    }
}
