//! The guard process on a server's host: keeps the lease, and exits when the server must be
//! stopped.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use pointsman_config::EtcdStore;
use pointsman_io::etcd::{Client, Connection, below as beginning_with};
use pointsman_io::web::{Request, send_trusting};
use pointsman_io::{Clock, Net};
use pointsman_store_protocol::guards::{RECORDS, of_region};
use reqwest::{Method, Url};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::placement::Placement;
use super::renewal::Renewals;
use super::rules::{Held, Verdict, judge};
use super::server::{GuardedServer, Role};
use super::supervisor::Supervisor;
use super::{ALLOWED, BARRED, Stored, UNVERIFIED, all, delete, key, now, put};

pub(super) const MAY_RUN: &str = "the server may run";

/// How often to check the server's role and to notify systemd's watchdog.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two renewals. A partition may begin just before one, so it is deducted from the
/// longest harmless partition.
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// How often the sites are asked while the lease is not renewed. They take some seconds to notice
/// that etcd is lost.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// Time limit for asking etcd or the sites once.
pub(super) const ASK_MAX: Duration = Duration::from_secs(3);

/// How long `--forget` lets a writer start although the sites do not vouch for etcd. The permission
/// must end soon, because a snapshot could bring it back.
const ALLOWED_FOR: Duration = Duration::from_secs(30);

/// The settings of a guard.
#[derive(Clone, Debug)]
pub struct GuardSettings {
    /// The shared store of the sites.
    pub store: EtcdStore,
    /// The cluster that the server belongs to.
    pub cluster: String,
    /// The server's region.
    pub region: String,
    /// This guard's name, if the region has several servers.
    pub name: String,
    /// The server, and how its role is found.
    pub server: GuardedServer,
    /// Length of the lease.
    pub lease: Duration,
    /// How long systemd may take to stop the server.
    pub stops_within: Duration,
    /// The HTTP APIs of all sites.
    pub sites: Vec<Url>,
    /// The CA certificates for `https` URLs in `sites`; `None`: those of the system.
    pub sites_ca: Option<PathBuf>,
}

impl GuardSettings {
    /// Keeps the lease until the server must stop, or this process gets SIGTERM and has withdrawn.
    ///
    /// # Errors
    /// The reason why the server must stop.
    pub async fn keep(self, supervisor: Arc<dyn Supervisor>) -> Result<(), String> {
        let mut end = signal(SignalKind::terminate()).map_err(|why| why.to_string())?;
        let held = watch::Sender::new(Held {
            vouches: supervisor.is_armed() != Some(false),
            ..Held::default()
        });
        let seen = self.server.clone().watch().await;
        let placement = Placement::watch(
            self.server.clone(),
            seen.clone(),
            Arc::clone(&supervisor),
            self.idle_beat(),
        );
        let mut renewing = JoinSet::new();
        let copies = (
            self.clone(),
            Arc::clone(&supervisor),
            held.clone(),
            seen.clone(),
            placement.clone(),
        );
        renewing.spawn(async move {
            let (guard, supervisor, held, seen, placement) = copies;
            let etcd = Connection::new(guard.store.clone());
            let renewals = Renewals {
                guard: &guard,
                etcd,
                supervisor: &*supervisor,
                held: &held,
                seen,
                placement,
            };
            tokio::select! {
                () = renewals.run() => {}
                () = guard.ask_sites(&held) => {}
            }
        });
        let mut changes = held.subscribe();
        let mut may_have_started = false;
        loop {
            let current = held.borrow().clone();
            let placed = placement.borrow().clone();
            let mut role = seen.borrow().role.clone();

            // MySQL starts read-only, but an operator may make it the writer again as soon as it
            // answers.
            if matches!(role, Role::ReaderAt(_))
                && !may_have_started
                && placed.process().is_none()
                && current.awaits_confirmation()
            {
                role = Role::Writer;
            }

            let verdict = judge(&role, &current, now() + self.stops_within);

            // A renewal lets the server start, too, when it gets the first permission.
            may_have_started |= verdict == Verdict::Runs || !current.latest.is_zero();
            if let Verdict::Not(why) = &verdict {
                // While etcd answers and has no bar, the next renewal withdraws from a server
                // outside its unit.
                let will_withdraw = !may_have_started
                    && matches!(placed, Placement::Unverified(..))
                    && current.barred.is_none()
                    && current.trouble.is_none();

                // With `BindsTo=`, systemd stops the unit in the way that its drop-in says.
                let is_stopping =
                    matches!(placed, Placement::Inside(_)) && supervisor.is_armed().is_none();
                if let Some(process) = placed.process()
                    && current.vouches
                    && !will_withdraw
                    && !is_stopping
                {
                    process.kill();
                }

                // Even a guard that does not vouch must begin again, or systemd would let the
                // server start.
                if may_have_started {
                    return if current.vouches {
                        Err(why.clone())
                    } else {
                        Ok(())
                    };
                }
            }

            supervisor.report(
                verdict == Verdict::Runs,
                &status(&verdict, &current, &placed),
            );
            if current.is_leaving {
                supervisor.delay_stop();
            }

            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                // Whatever a barred writer still commits is lost.
                _ = changes.changed() => {}
                _ = end.recv() => held.send_modify(|held| held.is_leaving = true),
                Some(ended) = renewing.join_next() => return ended.map_err(|why| why.to_string()),
            }
        }
    }

    /// What etcd knows of this guard.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn registration(&self) -> Result<Registration, String> {
        let found = Client::connect(&self.store)
            .await?
            .all(beginning_with(&self.below()))
            .await?;
        let mut stored = Stored::read(&found, &self.below());
        Ok(if stored.guards.contains_key(&self.name) {
            Registration::Vouches
        } else {
            stored
                .unverified
                .remove(&self.name)
                .map_or(Registration::Absent, Registration::Unverified)
        })
    }

    /// Time between two renewals.
    pub(super) fn beat(&self) -> Duration {
        RENEW_EVERY.min(self.idle_beat())
    }

    /// Time between two checks that are expensive and not urgent.
    pub(super) fn idle_beat(&self) -> Duration {
        self.lease / 4
    }

    /// The prefix of the region's keys.
    pub(super) fn below(&self) -> String {
        of_region(&self.store.prefix, &self.cluster, &self.region)
    }

    /// While a renewal is overdue, lets a writer continue if no site can promote. This never waits
    /// for etcd, which may hang for all of the writer's remaining time.
    async fn ask_sites(&self, report: &watch::Sender<Held>) {
        // A question that was sent during a partition must not delay the next one.
        let mut questions = FuturesUnordered::new();
        let mut ticks = tokio::time::interval(ASK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => questions.push(self.ask_sites_if_due(report)),
                Some(()) = questions.next() => {}
            }
        }
    }

    async fn ask_sites_if_due(&self, report: &watch::Sender<Held>) {
        let sent = now();

        // Only an existing permission may be extended.
        let is_due =
            |until: Duration| sent < until && until + self.beat() + ASK_EVERY < sent + self.lease;
        if !report.borrow().until.is_some_and(is_due) || !self.nobody_promotes().await {
            return;
        }

        report.send_modify(|held| {
            if held.until.is_some() {
                *held = held.extended(sent + self.lease);
            }
        });
    }

    /// Whether every site reports that it cannot reach etcd, and so cannot promote.
    async fn nobody_promotes(&self) -> bool {
        !self.sites.is_empty()
            && self
                .sites_are_alone()
                .await
                .into_iter()
                .all(|alone| alone == Ok(true))
    }

    /// Asks each site whether it has lost etcd. An error names a site that does not answer.
    pub async fn sites_are_alone(&self) -> Vec<Result<bool, String>> {
        let mut asking = JoinSet::new();
        for site in self.sites.clone() {
            let mut url = site.clone();
            url.set_path("/v1/alone");
            let ca = self.sites_ca.clone();
            asking.spawn(async move {
                let request = Request {
                    method: Method::GET,
                    url,
                    headers: Default::default(),
                    body: None,
                };
                let answer =
                    send_trusting(&Net::new(), request, ca.as_deref(), Clock.deadline(ASK_MAX))
                        .await;
                answer
                    .map(|answer| answer.status.is_success())
                    .map_err(|why| format!("{site}: {why}"))
            });
        }

        asking.join_all().await
    }
}

/// What etcd knows of a guard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Registration {
    /// Nothing.
    Absent,
    /// Promotions rely on it.
    Vouches,
    /// It does not vouch for its server, for this reason.
    Unverified(String),
}

/// The line that `systemctl status` shows.
fn status(verdict: &Verdict, held: &Held, placement: &Placement) -> String {
    match (verdict, placement) {
        (Verdict::Not(why), _) if held.vouches => why.clone(),
        (_, Placement::Unverified(_, why)) | (Verdict::Not(why), _) => {
            format!("the server is not guarded: {why}")
        }
        _ if held.is_leaving => "the guard stops once etcd has deleted its record".to_owned(),
        _ => MAY_RUN.to_owned(),
    }
}

/// Removes what is stored about the guards of a cluster in a region. Returns what it was. Leases
/// stay until they end: a promotion may be waiting for that. For a short time the region's writer
/// may start even if etcd went backwards.
///
/// # Errors
/// etcd does not answer.
pub async fn forget(store: &EtcdStore, cluster: &str, region: &str) -> Result<String, String> {
    let below = of_region(&store.prefix, cluster, region);
    let client = Client::connect(store).await?;
    let stored = Stored::read(&client.all(beginning_with(&below)).await?, &below);
    let allowed = put(
        format!("{below}{ALLOWED}"),
        String::new(),
        client.grant(ALLOWED_FOR).await?,
    );
    let [records, notes] =
        [RECORDS, UNVERIFIED].map(|kind| delete(beginning_with(&format!("{below}{kind}"))));
    client
        .transact(all([
            records,
            notes,
            delete(key(format!("{below}{BARRED}"))),
            allowed,
        ]))
        .await?;
    let guards: Vec<&str> = stored.guards.keys().map(String::as_str).collect();
    let were = if guards.is_empty() {
        String::new()
    } else {
        format!(" (there was `{}`)", guards.join("`, `"))
    };
    let barred = stored.barred.map_or_else(String::new, |bar| {
        format!(
            "; its server may be the writer again, which {} had forbidden",
            bar.by
        )
    });
    Ok(format!(
        "etcd knows of no guard of {cluster} in {region} any more{were}{barred}"
    ))
}
