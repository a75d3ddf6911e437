//! Builds the control loop from the configuration and the stored state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_agent::{Agents, Guards};
use pointsman_base::{Now, Timestamp, rounded_span, show_span};
use pointsman_config::Config;
use pointsman_decide::{Daemon, StoreMode};
use pointsman_io::{Clock, Net};
use pointsman_log::{error, info, warn};
use pointsman_probe::Probes;
use pointsman_query::Counts;
use pointsman_store::{SharedStore, StoreError, WriterEvent, identify_process};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Control, DaemonOptions, Inputs, LOG_TARGET, Links, RunningServer, publish_table};
use crate::calls::Calls;
use crate::catch_up::{self, CatchUp};
use crate::chores::Chores;
use crate::fences::Fences;
use crate::notices::Notices;
use crate::promotions::Promotions;
use crate::restore::{self, INSTANCE, Opened};
use crate::signatures::Signatures;
use crate::stale_load::StaleLoad;
use crate::telemetry::Durations;
use crate::unmeasured::Unmeasured;
use crate::{signatures, telemetry};

/// If the state of an earlier process is at most this old, DNS is served from it without waiting
/// for checks.
const STATE_AGE_MAX: Duration = Duration::from_secs(300);

impl Control {
    /// Opens the store, restores the daemon from it, compiles the first table and starts the
    /// probes. `running_server` is the DNS server that keeps answering while the loop restarts.
    ///
    /// # Errors
    /// Another daemon owns the store.
    pub(super) async fn new(
        options: DaemonOptions,
        links: &Links,
        running_server: Option<RunningServer>,
    ) -> Result<(Self, Inputs), StoreError> {
        telemetry::describe();
        let DaemonOptions {
            setup,
            signed,
            sockets,
            listener,
            systemd,
            succession,
            succeeds,
        } = options;
        let now = Clock.now();

        // The store's writer thread must never block on this channel, so it is unbounded. It stays
        // short, because there is one write at a time.
        let (store_event_sender, store_events) = mpsc::unbounded_channel();
        let Opened {
            store,
            restored,
            instance,
            last_alive,
            is_new,
            is_retryable,
        } = open_store(&setup.config, store_event_sender, now).await?;
        let (store, store_error) = match store {
            Ok(store) => (Some(store), None),
            Err(why) => (None, Some(report_unwritable_store(&why, is_retryable))),
        };

        // Every process stores at least when it was alive.
        let is_store_empty = last_alive.is_none() && restored.head == 0;
        let seed = random_seed();
        let rng = fastrand::Rng::with_seed(seed);
        let mut daemon = Daemon::new(Arc::clone(&setup), restored, store_error, rng);
        if is_store_empty {
            daemon.starts_without_state();
        }
        if succeeds {
            daemon.succeeds();
        }

        let shared = connect_shared_store(&mut daemon, &setup.config, instance, seed);
        daemon.serves(running_server.is_some());
        let predecessor_serves = succeeds && sockets.is_some();
        if running_server.is_some() || predecessor_serves {
            daemon.continues_to_serve();
        }

        if is_new && shared.is_none() {
            warn_of_new_state_directory(&setup.config);
        }
        daemon.begin_reading_fences(is_new, now);
        let has_recent_state =
            daemon.situation().knows_every_region() && was_alive_recently(last_alive, now);

        let signed = signatures::with_updates(signed, &setup, daemon.publisher().image()).await;
        let signatures = Signatures::of(signed.as_ref());
        daemon.sign(signed);

        let effects = daemon.conclude(now);
        links.feed.publish_revocations(&daemon);
        let first_table = effects
            .publish
            .expect("the first conclusion always compiles a table");
        let (server, socket_tests, table) = match running_server {
            Some(running) => {
                publish_table(&running.table, first_table);
                (Some(running.server), running.socket_tests, running.table)
            }
            None => (None, None, Arc::new(ArcSwap::new(first_table))),
        };

        let net = Net::new();
        let guards = match (&shared, &setup.config.store.etcd) {
            (Some(shared), Some(etcd)) => Guards::at(etcd.clone(), shared.joined_since()),
            _ => Guards::default(),
        };
        let agents = Agents::new(net.clone()).guarded(guards.clone());
        let durations = Durations::of(&setup.config);
        telemetry::start_counters(&setup);
        let (probes, reports) = Probes::start_with(&net, &links.inbox, &setup.config);

        let control = Self {
            daemon,
            table,
            sockets,
            server,
            socket_tests,
            process: links.beacon.process(),
            beacon: links.beacon.clone(),
            feed: links.feed.clone(),
            notifier: None,
            counts: Counts::default(),
            serving: links.serving.clone(),
            probes: Some(probes),
            durations,
            notices: Notices::new(Agents::new(net.clone())),
            promotions: Promotions::new(Agents::new(net.clone())),
            chores: Chores::new(agents.clone()),
            fences: Fences::new(Agents::new(net).guarded(guards)),
            calls: Calls::new(agents),
            signatures,
            unmeasured: Unmeasured::default(),
            stale_load: StaleLoad::default(),
            amending: JoinSet::new(),
            updates: links.updates.clone(),
            store,
            shared,
            catch_up: if is_retryable {
                CatchUp::from(now.mono)
            } else {
                CatchUp::default()
            },
            logged_gap: None,
            shown_status: String::new(),
            replies: BTreeMap::new(),
            listener,
            systemd,
            open_at: now.mono + setup.config.dns.open_after,
            has_recent_state,
            record_alive_at: now.mono,
            wake_at: None,
            stop_at: None,
            succession,
            upgrade: None,
            is_saving_reload: false,
            preparing_successor: JoinSet::new(),
            handover: None,
        };
        Ok((
            control,
            Inputs {
                reports,
                store_events,
            },
        ))
    }
}

/// Opens the embedded store on a thread that may block.
async fn open_store(
    config: &Config,
    events: mpsc::UnboundedSender<WriterEvent>,
    now: Now,
) -> Result<Opened, StoreError> {
    let directory = config.state_directory().to_owned();
    let mode = if config.store.etcd.is_some() {
        StoreMode::Shared
    } else {
        StoreMode::Single
    };

    let on_event = move |event| drop(events.send(event));
    tokio::task::spawn_blocking(move || restore::open(&directory, mode, on_event, now))
        .await
        .unwrap_or_else(|panic| Ok(Opened::unreadable(panic.to_string())))
}

/// Logs why the store cannot be written to. Returns that reason, followed by what happens next.
fn report_unwritable_store(why: &str, is_retryable: bool) -> String {
    let why = if is_retryable {
        format!(
            "{why}; it is tried again every {}",
            show_span(catch_up::EVERY)
        )
    } else {
        format!("{why}; fix that, then restart the daemon")
    };

    error!(
        target: LOG_TARGET,
        %why,
        "no store to write to: DNS will be served, workflows are paused"
    );
    why
}

/// A seed from the operating system, or a constant if the system provides none.
fn random_seed() -> u64 {
    let random = ring::rand::generate::<[u8; 8]>(&ring::rand::SystemRandom::new());
    u64::from_ne_bytes(random.map_or([7; 8], |random| random.expose()))
}

/// Connects to etcd, if it is configured. A state directory without an `instance` name gets a
/// random name, which is stored for later processes.
fn connect_shared_store(
    daemon: &mut Daemon,
    config: &Config,
    instance: Option<String>,
    seed: u64,
) -> Option<SharedStore> {
    let etcd = config.store.etcd.clone()?;
    let instance = instance.unwrap_or_else(|| {
        let name = format!("{:016x}", fastrand::Rng::with_seed(seed).u64(..));
        daemon.store_local(INSTANCE, &name);
        name
    });

    let identity = identify_process(config, instance);
    Some(SharedStore::connect(etcd, identity))
}

fn warn_of_new_state_directory(config: &Config) {
    let directory = config.state_directory().display();
    warn!(
        target: LOG_TARGET,
        event = "store.new",
        %directory,
        "the state directory {directory} is new: earlier dials, overrides and executions are \
         unknown"
    );
}

/// Whether the previous process was alive within [`STATE_AGE_MAX`]. Logs how long ago that was.
fn was_alive_recently(last_alive: Option<Timestamp>, now: Now) -> bool {
    let Some(last_alive) = last_alive else {
        return false;
    };
    let Ok(age) = Duration::try_from(now.wall.duration_since(last_alive)) else {
        // The stored time is in the future, so the age is unknown.
        return false;
    };

    info!(
        target: LOG_TARGET,
        age = %show_span(age),
        "the previous process was last alive {} ago",
        rounded_span(age)
    );
    age <= STATE_AGE_MAX
}
