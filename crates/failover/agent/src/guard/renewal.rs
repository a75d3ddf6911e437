//! Keeps a guard's record and lease in etcd.

use std::time::Duration;

use futures_util::FutureExt as _;
use pointsman_io::Clock;
use pointsman_io::etcd::messages::{Done, Operation, Result as StepResult};
use pointsman_io::etcd::{Client, Connection};
use pointsman_store_protocol::guards::{LEASES, RECORDS};
use tokio::sync::watch;

use super::keeper::{ASK_MAX, GuardSettings, MAY_RUN};
use super::placement::Placement;
use super::rules::{Held, Stance, overdue_after, stance};
use super::server::Observation;
use super::supervisor::Supervisor;
use super::trust::{Permission, Reading, Trust};
use super::{BARRED, PRESENT, Record, Stored, UNVERIFIED, all, delete, key, now, put, reading};

/// How long the first renewal waits until the server's process has been found.
const PLACEMENT_WAIT: Duration = Duration::from_secs(1);

/// The state of the task that writes to etcd.
pub(super) struct Renewals<'a> {
    pub guard: &'a GuardSettings,
    pub etcd: Connection,
    pub supervisor: &'a dyn Supervisor,
    pub held: &'a watch::Sender<Held>,
    pub seen: watch::Receiver<Observation>,
    pub placement: watch::Receiver<Placement>,
}

/// The read with which a renewal begins.
struct Read {
    stored: Stored,
    reading: Reading,
    /// When it was sent. The permission that follows from it counts from then.
    sent: Duration,
    /// The guard's permission to write had not run out by then.
    permitted: bool,
}

/// The IDs of the guard's leases in etcd.
#[derive(Default)]
struct Leases {
    /// The lease that lets a writer run.
    writer: Option<i64>,
    /// The lease that only shows that the guard of a barred server still reaches etcd. No promotion
    /// waits for it.
    presence: Option<i64>,
}

/// The situation in which a lease is renewed.
#[derive(Clone, Copy)]
struct Renewal<'a> {
    stored: &'a Stored,
    /// The server may accept writes.
    writes: bool,
    /// The guard's permission to write has not run out.
    permitted: bool,
}

impl Renewals<'_> {
    /// Renews the lease until the guard was asked to stop, and may do so.
    pub async fn run(mut self) {
        // Otherwise the first renewal could register a server that runs outside its unit.
        let _ = tokio::time::timeout(PLACEMENT_WAIT, self.placement.changed()).await;

        let mut leases = Leases::default();
        let mut trust = Trust::new(self.guard.store.lease);
        let mut changes = self.held.subscribe();
        while let Some(read) = self.read(&mut trust).await {
            let is_leaving = self.held.borrow().is_leaving;
            let renewed =
                tokio::time::timeout(ASK_MAX, self.renew(&mut leases, &mut trust, &read)).await;
            let renewed =
                renewed.unwrap_or_else(|_| Err("etcd does not answer in time".to_owned()));

            if is_leaving && self.may_leave() {
                if let Err(why) = renewed {
                    warn_of_record(&why);
                }
                return;
            }

            let pause = match renewed {
                // Without a permission, each read includes the sites' large reports, and a bar can
                // last for months.
                Ok(Permission::Barred(_)) if !is_leaving => self.guard.idle_beat(),
                Ok(_) => self.guard.beat(),
                Err(_) => self.overdue_after(),
            };

            match renewed {
                Ok(permission) => self.note_permission(permission, read.sent),
                Err(why) => self.note_failure(&mut trust, why),
            }

            tokio::select! {
                () = tokio::time::sleep(pause.saturating_sub(now() - read.sent)) => {}
                Ok(()) = self.placement.changed() => {}
                _ = changes.wait_for(|held| held.is_leaving), if !is_leaving => {}
            }
        }
    }

    /// Reads etcd, for however long that takes. Returns `None` if the guard stops instead.
    ///
    /// Only the read and the renewal of the lease are ever sent in parallel. One read is judged at
    /// a time, and each was sent after the previous one was answered: an older answer would look
    /// like a rollback of etcd.
    async fn read(&self, trust: &mut Trust) -> Option<Read> {
        let send = |client: Client| {
            async move {
                let sent = now();
                let permitted = self.held.borrow().until.is_some_and(|until| sent < until);
                let (stored, reading) = reading::read(
                    &client,
                    &self.guard.store.prefix,
                    &self.guard.below(),
                    !permitted,
                )
                .await?;
                Ok(Read {
                    stored,
                    reading,
                    sent,
                    permitted,
                })
            }
            .boxed()
        };

        let mut request = self.etcd.repeat(&send);
        loop {
            match request
                .first_answer(Clock.deadline(ASK_MAX), || self.overdue_after())
                .await
            {
                Ok(read) => return Some(read),
                Err(why) if self.held.borrow().is_leaving && self.may_leave() => {
                    warn_of_record(&why.to_string());
                    return None;
                }
                Err(why) => self.note_failure(trust, why.into()),
            }
        }
    }

    fn overdue_after(&self) -> Duration {
        overdue_after(&self.held.borrow(), now() + self.guard.stops_within)
    }

    fn note_permission(&self, permission: Permission, sent: Duration) {
        self.held.send_modify(|held| {
            let nothing = Held {
                until: None,
                barred: None,
                doubt: None,
                trouble: None,
                ..*held
            };
            *held = match permission {
                Permission::Granted => Held {
                    until: held.until,
                    ..nothing
                }
                .extended(sent + self.guard.lease),
                Permission::Barred(by) => Held {
                    barred: Some(by),
                    ..nothing
                },
                Permission::Withheld(doubt) => Held {
                    doubt: Some(doubt),
                    ..nothing
                },
            };
        });
    }

    fn note_failure(&self, trust: &mut Trust, why: String) {
        trust.interrupt();
        self.held.send_modify(|held| {
            held.doubt = None;
            held.trouble = Some(why);
        });
    }

    /// A guard that cannot withdraw stays, because its end would stop the server.
    fn may_leave(&self) -> bool {
        !self.held.borrow().vouches
            || *self.placement.borrow() == Placement::Stopped
            || self.supervisor.is_armed().is_none()
    }

    async fn renew(
        &self,
        leases: &mut Leases,
        trust: &mut Trust,
        read: &Read,
    ) -> Result<Permission, String> {
        let held = self.held.borrow().clone();
        let writes = self.seen.borrow().role.writes(held.latest);
        let permission = trust.judge(&read.reading, read.permitted, now());
        let renewal = Renewal {
            stored: &read.stored,
            writes,
            permitted: read.permitted,
        };

        let placement = self.placement.borrow().clone();
        if let Stance::Withdraw(why) = stance(&held, &placement, &permission, writes) {
            return Ok(self
                .withdraw(renewal, &mut leases.writer, why)
                .await?
                .unwrap_or(permission));
        }

        if !held.vouches && placement != Placement::Stopped {
            if permission == Permission::Granted {
                // The record is written together with a lease that lasts at least this long, or not
                // at all.
                let until = read.sent + self.guard.lease;
                self.held.send_modify(|held| {
                    *held = Held {
                        barred: None,
                        doubt: None,
                        ..held.extended(until)
                    }
                });
            }
            // The watchdog must run before the record exists.
            self.supervisor.report(true, MAY_RUN);
        }

        self.set_vouching(true)?;
        let permission = self.vouch(renewal, &mut leases.writer, permission).await?;

        // A guard that still has its permission must act on a new bar first. These requests could
        // delay that, or fail, and whatever a barred writer still commits is lost.
        if matches!(permission, Permission::Barred(_)) && !read.permitted {
            self.show_presence(&read.stored, &mut leases.presence)
                .await?;
        }

        Ok(permission)
    }

    async fn show_presence(&self, stored: &Stored, lease: &mut Option<i64>) -> Result<(), String> {
        let GuardSettings {
            name,
            lease: length,
            ..
        } = self.guard;
        if let Some(id) = *lease
            && stored.present.contains(name)
            && self.keep_alive(id).await?
        {
            return Ok(());
        }

        let client = self.etcd.current()?;
        let id = client.grant(*length).await?;
        client
            .transact(all([put(self.key(PRESENT, name), String::new(), id)]))
            .await?;
        *lease = Some(id);
        Ok(())
    }

    fn set_vouching(&self, vouches: bool) -> Result<(), String> {
        self.supervisor
            .set_armed(vouches)
            .map_err(|why| format!("cannot write to the runtime directory: {why}"))?;
        self.held.send_modify(|held| held.vouches = vouches);
        Ok(())
    }

    /// Deletes the record. Returns the bar of a promotion that may have read the record before.
    async fn withdraw(
        &self,
        Renewal { stored, writes, .. }: Renewal<'_>,
        lease: &mut Option<i64>,
        why: Option<String>,
    ) -> Result<Option<Permission>, String> {
        let name = &self.guard.name;
        let vouches = self.held.borrow().vouches;
        if !vouches
            && !stored.guards.contains_key(name)
            && stored.unverified.get(name) == why.as_ref()
        {
            return Ok(None);
        }

        let client = self.etcd.current()?;
        let note = self.key(UNVERIFIED, name);
        let done = client.transact(all([
            delete(key(self.key(RECORDS, name))),
            match why {
                Some(why) => put(note, why, 0),
                None => delete(key(note)),
            },
            Operation::Get(key(self.key(BARRED, ""))),
        ]));
        let bar = self.new_bar(&done.await?, stored);
        if bar.is_none() || !writes {
            self.set_vouching(false)?;
            // A registration that is still on its way fails without its lease. Under a bar, the
            // server may still be stopping, so the lease is left to expire.
            if let Some(id) = lease.take()
                && stored.barred.is_none()
            {
                let _ = client.revoke(id).await;
            }
        }

        Ok(bar)
    }

    /// Renews the lease, or takes a new one, if a writer may run. The lease of a barred server is
    /// not renewed, because the promotion waits for it to expire.
    async fn vouch(
        &self,
        Renewal {
            stored,
            writes,
            permitted,
        }: Renewal<'_>,
        lease: &mut Option<i64>,
        permission: Permission,
    ) -> Result<Permission, String> {
        let GuardSettings {
            name,
            lease: length,
            ..
        } = self.guard;
        let own = self.key(LEASES, name);
        let is_own = |id: i64| {
            stored
                .leases
                .get(name)
                .is_some_and(|lease| *lease == id.to_string())
        };
        let record = Record {
            lease: length.as_secs(),
            can_withdraw: self.supervisor.is_armed().is_some(),
            shows_presence: true,
        };
        let is_recorded = stored.guards.get(name) == Some(&record);
        let registration = [
            put(
                self.key(RECORDS, name),
                serde_json::json!(record).to_string(),
                0,
            ),
            delete(key(self.key(UNVERIFIED, name))),
        ];
        if permission != Permission::Granted {
            let client = self.etcd.current()?;
            let mut changes = Vec::new();

            // A promotion of this server has to wait until this guard knows that it is allowed.
            if !is_recorded {
                changes.extend(registration);
            }

            if writes && permitted && !stored.leases.contains_key(name) {
                // etcd has lost the lease, and a promotion must not assume that the server has
                // stopped while it is still stopping.
                let id = client.grant(*length).await?;
                changes.push(put(own, id.to_string(), id));
            } else if lease.is_some_and(is_own) && !writes {
                // A standby needs no lease. The lease of an earlier process stays, because its
                // server may still be stopping.
                changes.push(delete(key(own)));
            }

            if !changes.is_empty() {
                client.transact(all(changes)).await?;
            }

            return Ok(permission);
        }

        if let Some(id) = *lease
            && !self.keep_alive(id).await?
        {
            *lease = None;
        }

        let client = self.etcd.current()?;
        let id = match *lease {
            Some(id) => id,
            None => *lease.insert(client.grant(*length).await?),
        };

        // The keys are rewritten only if they are wrong, because all sites read each write.
        if is_own(id) && is_recorded {
            return Ok(Permission::Granted);
        }

        let done = client.transact(all(registration.into_iter().chain([
            put(own, id.to_string(), id),
            // A promotion reads the leases after it writes the bar, so at least one side sees the
            // other.
            Operation::Get(key(self.key(BARRED, ""))),
        ])));
        Ok(self
            .new_bar(&done.await?, stored)
            .unwrap_or(Permission::Granted))
    }

    /// Renews the lease. Returns whether it still existed.
    async fn keep_alive(&self, lease: i64) -> Result<bool, String> {
        let send = |client: Client| async move { client.renew_once(lease).await }.boxed();
        Ok(self
            .etcd
            .repeat(&send)
            .first_answer(Clock.deadline(ASK_MAX), || self.overdue_after())
            .await?)
    }

    /// The bar that a transaction has read, if it was set since `stored`.
    fn new_bar(&self, done: &Done, stored: &Stored) -> Option<Permission> {
        let bar = done.steps.iter().find_map(|step| match &step.result {
            Some(StepResult::Found(found)) => Stored::read(found, &self.guard.below()).barred,
            _ => None,
        });
        bar.filter(|bar| Some(bar) != stored.barred.as_ref())
            .map(|bar| Permission::Barred(bar.by))
    }

    fn key(&self, kind: &str, name: &str) -> String {
        format!("{}{kind}{name}", self.guard.below())
    }
}

fn warn_of_record(why: &str) {
    pointsman_log::warn!(
        %why,
        "etcd still knows of this guard: `pointsman guard --forget` removes it"
    );
}
