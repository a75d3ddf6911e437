//! Notifies secondary servers of a new version of a zone (NOTIFY, RFC 1996).
//!
//! ```text
//! new version ─► notified ──answer──► done
//!                  │ ▲
//!          no answer └─ again, after twice the wait each time; TRIES_MAX times
//! ```
//! Each server is notified of each zone independently, so that a server that is down delays no
//! other. If a new version appears while the previous one is still being announced, the new version
//! replaces it. A server that is never reached finds out when it next asks for the SOA record (RFC
//! 1996 §3.6, RFC 1035 §3.3.13).
//!
//! A server that has acknowledged a NOTIFY is then asked for its own serial. If that is newer than
//! ours, the server will silently never fetch our version, so a warning is logged.

mod message;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pointsman_config::NotifyTarget;
use pointsman_io::Clock;
use pointsman_log::{debug, info, warn};
use pointsman_transfer::{Serial, TsigKeys, TsigSigner, ZoneState, Zones};
use pointsman_wire::Name;
use tokio::net::UdpSocket;
use tokio::sync::{Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// Attempts per server and version: after the first one, retries follow 2, 4, 8, 16 and 32 seconds
/// apart (RFC 1996 §3.6 suggests five).
const TRIES_MAX: u32 = 6;
/// How long to wait for an answer to the first attempt.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// Maximum concurrent notifications per server. Each holds a socket until the server answers.
const AT_ONCE_MAX: usize = 64;
/// Filters of released configurations name this target.
const LOG_TARGET: &str = "pointsman::notify";

/// Counters of outcomes, see [`Notifier::counts`].
#[derive(Debug, Default)]
struct Counters {
    acknowledged: AtomicU64,
    failed: AtomicU64,
    ahead: AtomicU64,
}

/// Notifies secondary servers in a background task until it is dropped.
#[derive(Debug)]
pub struct Notifier {
    zones: watch::Sender<Arc<Zones>>,
    counters: Arc<Counters>,
    task: AbortHandle,
}

impl Notifier {
    /// Notifies the servers of all zones, and later those of each zone that changes. `local` lists
    /// the addresses at which others query us: secondaries accept a NOTIFY only from addresses that
    /// they know.
    pub fn start(zones: Arc<Zones>, local: Vec<IpAddr>) -> Self {
        Self::with_first_wait(zones, local, FIRST_WAIT)
    }

    fn with_first_wait(zones: Arc<Zones>, local: Vec<IpAddr>, first_wait: Duration) -> Self {
        let (sender, receiver) = watch::channel(zones);
        let counters = Arc::<Counters>::default();
        let dispatcher = Dispatcher {
            local: local.into(),
            first_wait,
            counters: Arc::clone(&counters),
            turns: HashMap::new(),
            announced: HashMap::new(),
            jobs: BTreeMap::new(),
        };
        let task = tokio::spawn(dispatcher.run(receiver)).abort_handle();
        Self {
            zones: sender,
            counters,
            task,
        }
    }

    /// Replaces the zones; servers are notified of each one that has changed.
    pub fn publish(&self, zones: &Arc<Zones>) {
        self.zones.send_if_modified(|known| {
            let other = !Arc::ptr_eq(known, zones);
            if other {
                *known = Arc::clone(zones);
            }
            other
        });
    }

    /// How many times a server acknowledged a new version, how many times a server could not be
    /// notified, and how many times a server had a newer version than ours.
    pub fn counts(&self) -> [u64; 3] {
        let Counters {
            acknowledged,
            failed,
            ahead,
        } = &*self.counters;
        [acknowledged, failed, ahead].map(|count| count.load(Ordering::Relaxed))
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts a job for each server of each zone that has changed.
struct Dispatcher {
    local: Arc<[IpAddr]>,
    first_wait: Duration,
    counters: Arc<Counters>,
    /// Limits concurrent jobs per server, so that an unresponsive server delays no other.
    turns: HashMap<SocketAddr, Arc<Semaphore>>,
    /// The SOA record last announced of each zone.
    announced: HashMap<Name, Vec<u8>>,
    /// Jobs that are still running.
    jobs: BTreeMap<(Name, SocketAddr), AbortHandle>,
}

impl Dispatcher {
    async fn run(mut self, mut zones: watch::Receiver<Arc<Zones>>) {
        let mut running = JoinSet::new();
        loop {
            let newest = Arc::clone(&zones.borrow_and_update());
            for zone in newest.iter() {
                self.notify_if_changed(zone, newest.keys(), &mut running);
            }

            self.jobs.retain(|_, job| !job.is_finished());
            self.turns.retain(|_, turns| Arc::strong_count(turns) > 1);
            tokio::select! {
                changed = zones.changed() => if changed.is_err() { return },
                Some(_) = running.join_next() => {}
            }
        }
    }

    /// Starts a job for each server of a zone if the zone has changed.
    fn notify_if_changed(
        &mut self,
        zone: &Arc<ZoneState>,
        keys: &Arc<TsigKeys>,
        running: &mut JoinSet<()>,
    ) {
        if zone.rules.notify.is_empty()
            || zone.withheld.is_some()
            || self.announced.get(&zone.name) == Some(&zone.soa)
        {
            return;
        }

        self.announced.insert(zone.name.clone(), zone.soa.clone());
        for target in &zone.rules.notify {
            let job = NotifyJob {
                zone: Arc::clone(zone),
                target: target.clone(),
                keys: Arc::clone(keys),
                local: Arc::clone(&self.local),
                first_wait: self.first_wait,
                counters: Arc::clone(&self.counters),
            };
            let turns = self.turns.entry(target.address);
            let turns = Arc::clone(turns.or_insert_with(|| Arc::new(Semaphore::new(AT_ONCE_MAX))));
            let handle = running.spawn(async move { job.run(&turns).await });
            if let Some(before) = self
                .jobs
                .insert((zone.name.clone(), target.address), handle)
            {
                before.abort();
            }
        }
    }
}

/// Notifies one server of one version of a zone.
struct NotifyJob {
    zone: Arc<ZoneState>,
    target: NotifyTarget,
    keys: Arc<TsigKeys>,
    local: Arc<[IpAddr]>,
    first_wait: Duration,
    counters: Arc<Counters>,
}

impl NotifyJob {
    async fn run(self, turns: &Semaphore) {
        let zone = &self.zone.name;
        let serial = self.zone.serial;
        let server = self.target.address;
        let mut wait = self.first_wait;
        let mut last = String::new();
        for attempt in 1..=TRIES_MAX {
            let outcome = {
                // Acquiring never fails: nobody closes the semaphore.
                let _turn = turns.acquire().await;
                timeout(wait, self.send_notify()).await
            };
            match outcome {
                Ok(Ok(())) => {
                    self.counters.acknowledged.fetch_add(1, Ordering::Relaxed);
                    info!(
                        target: LOG_TARGET,
                        event = "notify.told",
                        %zone,
                        serial = serial.0,
                        %server,
                        "{server} acknowledged the NOTIFY for {zone} version {serial}"
                    );
                    return self.compare(turns).await;
                }
                Ok(Err(NotifyError::Refused(why))) => return self.fail(&why),
                Ok(Err(NotifyError::NoResponse(why))) => {
                    last = why;
                    debug!(
                        target: LOG_TARGET,
                        %zone,
                        %server,
                        attempt,
                        "NOTIFY attempt failed: {last}"
                    );
                    tokio::time::sleep(wait).await;
                }
                Err(_) => last = "no answer".to_owned(),
            }

            wait *= 2;
        }

        self.fail(&last);
    }

    fn fail(&self, why: &str) {
        self.counters.failed.fetch_add(1, Ordering::Relaxed);
        let zone = &self.zone.name;
        let serial = self.zone.serial;
        let server = self.target.address;
        warn!(
            target: LOG_TARGET,
            event = "notify.failed",
            %zone,
            serial = serial.0,
            %server,
            "{server} could not be notified of {zone} version {serial}: {why}"
        );
    }

    async fn send_notify(&self) -> Result<(), NotifyError> {
        let notice = message::notice(fastrand::u16(..), &self.zone.name, &self.zone.soa);
        message::verdict(&self.ask(notice).await?).map_err(NotifyError::Refused)
    }

    /// Asks the server for its serial and logs a warning if that is newer than ours.
    async fn compare(&self, turns: &Semaphore) {
        let theirs = {
            let _turn = turns.acquire().await;
            timeout(self.first_wait, self.version()).await
        };
        let zone = &self.zone.name;
        let serial = self.zone.serial;
        let server = self.target.address;
        let Some(theirs) = theirs
            .ok()
            .flatten()
            .filter(|theirs| theirs.is_newer_than(serial))
        else {
            return;
        };

        // The server may have fetched a version that we published in the meantime. In that case a
        // new job has been started for it, which aborts this one during the pause.
        tokio::time::sleep(self.first_wait).await;
        self.counters.ahead.fetch_add(1, Ordering::Relaxed);
        warn!(
            target: LOG_TARGET,
            event = "notify.ahead",
            %zone,
            serial = serial.0,
            theirs = theirs.0,
            %server,
            "{server} has {zone} version {theirs} and will not fetch ours, {serial}, which counts \
             as older: raise the serial in the zone's file above {theirs}. For a zone without a file, \
             set `serial: unixtime`, reload, and change a record"
        );
    }

    /// The serial of the server's copy; `None` if the server returns none.
    async fn version(&self) -> Option<Serial> {
        let question = message::question(fastrand::u16(..), &self.zone.name);
        message::version(&self.ask(question).await.ok()?)
    }

    /// Sends a request, signed if a key is configured for the server, and waits for its answer.
    async fn ask(&self, mut request: Vec<u8>) -> Result<Vec<u8>, NotifyError> {
        let silent = |why: std::io::Error| NotifyError::NoResponse(why.to_string());
        let socket = self.socket().await.map_err(silent)?;
        socket.connect(self.target.address).await.map_err(silent)?;
        let signer = match &self.target.key {
            None => None,
            Some(name) => {
                let key = self.keys.find(name.as_wire());
                let key =
                    key.ok_or_else(|| NotifyError::Refused(format!("there is no key {name}")))?;
                let mut signer = TsigSigner::of_request(key);
                signer.sign(&mut request, u64::from(Clock.seconds()));
                Some(signer)
            }
        };

        socket.send(&request).await.map_err(silent)?;
        let mut answer = [0; message::ANSWER_OCTETS_MAX];
        loop {
            let len = socket.recv(&mut answer).await.map_err(silent)?;
            let answer = &answer[..len];

            // Anything else may be forged, to keep the server from being notified.
            if !message::answers(answer, &request) {
                continue;
            }

            if let Some(signer) = &signer
                && let Err(why) = signer.verify(answer, u64::from(Clock.seconds()))
            {
                return Err(NotifyError::Refused(why));
            }

            return Ok(answer.to_vec());
        }
    }

    /// Binds to one of our own addresses if it can reach the server, because the server may accept
    /// a NOTIFY only from listed addresses.
    async fn socket(&self) -> std::io::Result<UdpSocket> {
        let to = self.target.address.ip();
        let fits = |from: &&IpAddr| {
            (from.is_ipv4(), from.is_loopback()) == (to.is_ipv4(), to.is_loopback())
                && !from.is_unspecified()
        };
        if let Some(from) = self.local.iter().find(fits)
            && let Ok(socket) = UdpSocket::bind((*from, 0)).await
        {
            return Ok(socket);
        }

        let any: IpAddr = if to.is_ipv4() {
            [0; 4].into()
        } else {
            [0; 16].into()
        };
        UdpSocket::bind((any, 0)).await
    }
}

/// Why a server could not be notified.
enum NotifyError {
    /// It did not answer; another attempt may succeed.
    NoResponse(String),
    /// It answered and refused, or the request cannot be signed; another attempt is pointless.
    Refused(String),
}
