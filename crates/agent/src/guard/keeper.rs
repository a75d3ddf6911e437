//! The guard process on a server's host: keeps the lease, and exits when the server must be stopped.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_config::EtcdStore;
use pointsman_io::etcd::messages::{Operation, Result as StepResult};
use pointsman_io::etcd::{Client, below as beginning_with};
use pointsman_io::web::{Request, send_trusting};
use pointsman_io::{Clock, Net};
use pointsman_stored::guards::{LEASES, RECORDS, of_region};
use reqwest::{Method, Url};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::server::{GuardedServer, Role};
use super::trust::{Doubt, Permission, Trust};
use super::{ALLOWED, BARRED, Record, Stored, all, delete, key, now, put, reading};

/// How often to check the server's role and to notify systemd's watchdog.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often the sites are asked while the lease is not renewed. They take some seconds to notice that etcd is lost.
const ASK_EVERY: Duration = Duration::from_millis(500);
/// Time limit for asking etcd or the sites once.
const ASK_MAX: Duration = Duration::from_secs(3);

/// How often etcd is read while a writer waits for the sites to vouch for it.
const DOUBT_EVERY: Duration = Duration::from_secs(1);
/// How long `--forget` lets a writer start although the sites do not vouch for etcd. The permission must end soon, because
/// a snapshot could bring it back.
const ALLOWED_FOR: Duration = Duration::from_secs(30);

/// The settings of a guard.
#[derive(Clone, Debug)]
pub struct Guard {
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

/// What the guard has been granted.
#[derive(Clone, PartialEq, Debug, Default)]
struct Held {
    /// Until when a writer may run, on the clock of [`now`]; `None` if no permission was granted yet.
    until: Option<Duration>,
    /// The latest `until` that there has been.
    latest: Duration,
    /// The execution and stage that moved the writer to another region.
    barred: Option<String>,
    /// Why the absence of a bar in etcd cannot be trusted.
    doubt: Option<Doubt>,
    /// Why the last renewal failed.
    trouble: Option<String>,
}

impl Held {
    /// A copy in which a writer may run at least until `until`.
    fn extended(&self, until: Duration) -> Self {
        Self { until: self.until.max(Some(until)), latest: self.latest.max(until), ..self.clone() }
    }
}

/// The situation in which a lease is renewed.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    /// The server may accept writes.
    writes: bool,
    /// The guard's permission to write has not run out.
    permitted: bool,
}

/// What to do about the server.
#[derive(PartialEq, Eq, Debug)]
enum Verdict {
    /// The server may run.
    Runs,
    /// The server must not run, for this reason.
    Not(String),
}

impl Guard {
    /// Keeps the lease until the server must stop or this process gets SIGTERM. `notify` receives whether the server
    /// may start, and a status message. It is called at least as often as systemd's watchdog requires.
    ///
    /// # Errors
    /// The reason why the server must stop.
    pub async fn keep(self, notify: impl Fn(bool, &str)) -> Result<(), String> {
        let (report, held) = watch::channel(Held::default());
        let role = self.server.clone().watch().await;
        let (guard, its_role) = (self.clone(), role.clone());
        let renewing =
            tokio::spawn(
                async move { tokio::join!(guard.renew(&report, &its_role), guard.ask_sites(&report)) },
            );
        let mut end = signal(SignalKind::terminate()).map_err(|why| why.to_string())?;
        let mut runs = false;
        loop {
            let verdict = judge(&role.borrow(), &held.borrow(), now() + self.stops_within);
            match &verdict {
                Verdict::Runs => {
                    notify(true, "the server may run");
                    runs = true;
                }
                Verdict::Not(why) if runs => {
                    renewing.abort();
                    return Err(why.clone());
                }
                Verdict::Not(why) => notify(false, why),
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                _ = end.recv() => break,
            }
        }
        renewing.abort();
        // The guard may be about to be uninstalled, and without its record a promotion asks an operator again. The
        // lease is left to expire, because the server may still be stopping.
        let below = of_region(&self.store.prefix, &self.cluster, &self.region);
        let record = key(format!("{below}{RECORDS}{}", self.name));
        let client = Client::connect(&self.store).await;
        let removed = async { client?.transact(all([delete(record)])).await };
        if let Err::<_, String>(why) = removed.await {
            pointsman_log::warn!(%why, "etcd still knows of this guard: `pointsman guard --forget` removes it");
        }
        Ok(())
    }

    /// Time between two renewals.
    fn beat(&self) -> Duration {
        self.lease / 4
    }

    /// Renews the lease for ever. Each result is reported.
    async fn renew(&self, report: &watch::Sender<Held>, role: &watch::Receiver<Role>) {
        let (mut lease, mut trust) = (None, Trust::new(self.store.lease));
        loop {
            let sent = now();
            let writes = role.borrow().writes(report.borrow().latest);
            let permitted = report.borrow().until.is_some_and(|until| sent < until);
            let renewal = self.renew_once(&mut lease, &mut trust, Renewal { writes, permitted });
            let renewed = tokio::time::timeout(ASK_MAX, renewal).await;
            let renewed = renewed.unwrap_or_else(|_| Err("etcd does not answer in time".to_owned()));
            let pause = match renewed {
                Ok(Permission::Withheld(_)) => DOUBT_EVERY.min(self.beat()),
                _ => self.beat(),
            };
            report.send_modify(|held| {
                let nothing = Held { latest: held.latest, ..Held::default() };
                match renewed {
                    Ok(Permission::Granted) => {
                        *held = Held { until: held.until, ..nothing }.extended(sent + self.lease)
                    }
                    Ok(Permission::Barred(by)) => *held = Held { barred: Some(by), ..nothing },
                    Ok(Permission::Withheld(doubt)) => *held = Held { doubt: Some(doubt), ..nothing },
                    Err(why) => {
                        trust.interrupt();
                        (held.doubt, held.trouble) = (None, Some(why));
                    }
                }
            });
            tokio::time::sleep(pause.saturating_sub(now() - sent)).await;
        }
    }

    /// While a renewal is overdue, lets a writer continue if no site can promote. This never waits for etcd, which may
    /// hang for all of the writer's remaining time.
    async fn ask_sites(&self, report: &watch::Sender<Held>) {
        loop {
            tokio::time::sleep(ASK_EVERY).await;
            let sent = now();
            // Only an existing permission may be extended.
            let is_due =
                |until: Duration| sent < until && until + self.beat() + ASK_EVERY < sent + self.lease;
            if report.borrow().until.is_some_and(is_due) && self.nobody_promotes().await {
                report.send_modify(|held| {
                    if held.until.is_some() {
                        *held = held.extended(sent + self.lease);
                    }
                });
            }
        }
    }

    /// Renews the lease, or takes a new one, if a writer may run. The lease of a barred server is not renewed, because
    /// the promotion waits for it to expire.
    async fn renew_once(
        &self,
        lease: &mut Option<i64>,
        trust: &mut Trust,
        Renewal { writes, permitted }: Renewal,
    ) -> Result<Permission, String> {
        let client = Client::connect(&self.store).await?;
        let below = of_region(&self.store.prefix, &self.cluster, &self.region);
        let (guard, own) =
            (format!("{below}{RECORDS}{}", self.name), format!("{below}{LEASES}{}", self.name));
        let (stored, reading) = reading::read(&client, &self.store.prefix, &below, !permitted).await?;
        let is_own = |id: i64| stored.leases.get(&self.name).is_some_and(|lease| *lease == id.to_string());
        let record = serde_json::json!(Record { lease: self.lease.as_secs() }).to_string();
        let permission = trust.judge(&reading, permitted, now());
        if permission != Permission::Granted {
            let mut changes = Vec::new();
            // A promotion of this server has to wait until this guard knows that it is allowed.
            if !stored.guards.contains_key(&self.name) {
                changes.push(put(guard, record, 0));
            }
            if writes && permitted && !stored.leases.contains_key(&self.name) {
                // etcd has lost the lease, and a promotion must not assume that the server has stopped while it is
                // still stopping.
                let id = client.grant(self.lease).await?;
                changes.push(put(own, id.to_string(), id));
            } else if lease.is_some_and(is_own) && !writes {
                // A standby needs no lease. The lease of an earlier process stays, because its server may still be
                // stopping.
                changes.push(delete(key(own)));
            }
            if !changes.is_empty() {
                client.transact(all(changes)).await?;
            }
            return Ok(permission);
        }
        if let Some(id) = *lease {
            let (_keep, mut kept) = client.renew(id).await?;
            let kept = kept.message().await.map_err(|why| why.message().to_owned())?;
            if kept.is_none_or(|kept| kept.seconds <= 0) {
                *lease = None;
            }
        }
        let id = match *lease {
            Some(id) => id,
            None => *lease.insert(client.grant(self.lease).await?),
        };
        // The keys are rewritten only if they are wrong, because all sites read each write.
        if is_own(id) && stored.guards.contains_key(&self.name) {
            return Ok(Permission::Granted);
        }
        let done = client.transact(all([
            put(guard, record, 0),
            put(own, id.to_string(), id),
            // A promotion reads the leases after it writes the bar, so at least one side sees the other.
            Operation::Get(key(format!("{below}{BARRED}"))),
        ]));
        let done = done.await?;
        let found = done.steps.iter().find_map(|step| match &step.result {
            Some(StepResult::Found(found)) => Some(Stored::read(found, &below)),
            _ => None,
        });
        let new_bar = found.and_then(|found| found.barred).filter(|bar| Some(bar) != stored.barred.as_ref());
        Ok(new_bar.map_or(Permission::Granted, |bar| Permission::Barred(bar.by)))
    }

    /// Whether every site reports that it cannot reach etcd, and so cannot promote.
    async fn nobody_promotes(&self) -> bool {
        let mut asking = JoinSet::new();
        for site in &self.sites {
            let mut url = site.clone();
            url.set_path("/v1/alone");
            let ca = self.sites_ca.clone();
            asking.spawn(async move {
                let request = Request { method: Method::GET, url, headers: Default::default(), body: None };
                let answer =
                    send_trusting(&Net::new(), request, ca.as_deref(), Clock.deadline(ASK_MAX)).await;
                answer.is_ok_and(|answer| answer.status.is_success())
            });
        }
        !self.sites.is_empty() && asking.join_all().await.into_iter().all(|alone| alone)
    }
}

/// Decides whether the server may run. `by`: when the server would have stopped if the stop began now.
fn judge(role: &Role, held: &Held, by: Duration) -> Verdict {
    if !role.writes(held.latest) {
        return Verdict::Runs;
    }
    let not = |why: String| match role {
        Role::Unknown(trouble) => {
            Verdict::Not(format!("{why}; the server does not report its role: {trouble}"))
        }
        _ => Verdict::Not(why),
    };
    if let Some(by) = &held.barred {
        return not(format!(
            "the writer has been in another region since {by}: make this server a standby, or run `pointsman guard --forget`"
        ));
    }
    if let Some(doubt) = held.doubt {
        return not(doubt.to_string());
    }
    match held.until {
        Some(until) if by < until => Verdict::Runs,
        _ => {
            let why = held.trouble.as_deref().unwrap_or("it was not renewed in time");
            not(format!("there is no lease: {why}"))
        }
    }
}

/// Removes what is stored about the guards of a cluster in a region. Returns what it was. Leases stay until they end: a
/// promotion may be waiting for that. For a short time the region's writer may start even if etcd went backwards.
///
/// # Errors
/// etcd does not answer.
pub async fn forget(store: &EtcdStore, cluster: &str, region: &str) -> Result<String, String> {
    let below = of_region(&store.prefix, cluster, region);
    let client = Client::connect(store).await?;
    let stored = Stored::read(&client.all(beginning_with(&below)).await?, &below);
    let allowed = put(format!("{below}{ALLOWED}"), String::new(), client.grant(ALLOWED_FOR).await?);
    let (records, barred) = (beginning_with(&format!("{below}{RECORDS}")), key(format!("{below}{BARRED}")));
    client.transact(all([delete(records), delete(barred), allowed])).await?;
    let guards: Vec<&str> = stored.guards.keys().map(String::as_str).collect();
    let were =
        if guards.is_empty() { String::new() } else { format!(" (there was `{}`)", guards.join("`, `")) };
    let barred = stored.barred.map_or_else(String::new, |bar| {
        format!("; its server may be the writer again, which {} had forbidden", bar.by)
    });
    Ok(format!("etcd knows of no guard of {cluster} in {region} any more{were}{barred}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_writer_runs_only_with_a_lease_that_outlasts_its_stop() {
        let second = Duration::from_secs;
        let held = Held { until: Some(second(100)), ..Held::default() };
        let barred = Held { barred: Some("move-7".to_owned()), ..held.clone() };
        // Writes, what is held, when it would have stopped → whether it runs.
        let table = [
            (true, &held, 99, true),
            (true, &held, 100, false),
            (true, &barred, 50, false),
            (true, &Held::default(), 0, false),
            (false, &Held::default(), 0, true),
            (false, &barred, 500, true),
        ];
        for (writes, held, by, runs) in table {
            let role = if writes { Role::Writer } else { Role::Reader };
            assert_eq!(judge(&role, held, second(by)) == Verdict::Runs, runs, "{writes} {held:?} {by}");
        }
    }
}
