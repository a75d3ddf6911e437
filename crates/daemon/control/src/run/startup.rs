//! Builds the control loop from the configuration and the stored state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_agent::{Agents, Guards};
use pointsman_base::{Now, rounded_span, show_span};
use pointsman_decide::{Daemon, StoreMode};
use pointsman_io::{Clock, Net};
use pointsman_log::{error, info, warn};
use pointsman_probe::{Inbox, Probes};
use pointsman_query::Counts;
use pointsman_serve::UpdateSender;
use pointsman_store::{ProcessIdentity, SharedStore, StoreError};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::{Control, DaemonOptions, Inputs, LOG_TARGET, Service, publish};
use crate::beacon::Beacon;
use crate::calls::Calls;
use crate::catch_up::{self, CatchUp};
use crate::feed::Feed;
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
const FRESH: Duration = Duration::from_secs(300);

impl Control {
    pub(super) async fn new(
        options: DaemonOptions,
        inbox: &Inbox,
        serving: watch::Sender<bool>,
        beacon: Beacon,
        feed: Feed,
        updates: UpdateSender,
        service: Option<Service>,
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
        let (stored_sender, stored) = mpsc::unbounded_channel();
        let directory = setup.config.state_directory().to_owned();
        let mode = if setup.config.store.etcd.is_some() {
            StoreMode::Shared
        } else {
            StoreMode::Single
        };
        let opened = tokio::task::spawn_blocking(move || {
            // The store's writer thread must never block on this channel, so it is unbounded; it
            // stays short because there is one write at a time.
            restore::open(
                &directory,
                mode,
                move |event| drop(stored_sender.send(event)),
                now,
            )
        });
        let opened = opened
            .await
            .unwrap_or_else(|why| Ok(Opened::nothing(Err(why.to_string()), false, false)));
        let Opened {
            store,
            restored,
            instance,
            alive,
            new,
            is_retryable,
        } = opened?;
        let (store, storeless) = match store {
            Ok(store) => (Some(store), None),
            Err(why) => {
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
                (None, Some(why))
            }
        };

        let seed = u64::from_ne_bytes(
            ring::rand::generate::<[u8; 8]>(&ring::rand::SystemRandom::new())
                .map_or([7; 8], |random| random.expose()),
        );

        // Every process stores at least when it was alive.
        let is_empty = alive.is_none() && restored.head == 0;
        let mut daemon = Daemon::new(
            Arc::clone(&setup),
            restored,
            storeless,
            fastrand::Rng::with_seed(seed),
        );
        if is_empty {
            daemon.starts_without_state();
        }
        if succeeds {
            daemon.succeeds();
        }

        let shared = setup.config.store.etcd.clone().map(|etcd| {
            let instance = instance.unwrap_or_else(|| {
                let name = format!("{:016x}", fastrand::Rng::with_seed(seed).u64(..));
                daemon.keep(INSTANCE, &name);
                name
            });
            SharedStore::connect(etcd, ProcessIdentity::of(&setup.config, instance))
        });
        daemon.serves(service.is_some());
        if service.is_some() || (succeeds && sockets.is_some()) {
            daemon.continues_to_serve();
        }

        if new && shared.is_none() {
            let directory = setup.config.state_directory().display();
            warn!(
                target: LOG_TARGET,
                event = "store.new",
                %directory,
                "the state directory {directory} is new: earlier dials, overrides and executions \
                 are unknown"
            );
        }

        daemon.begin_reading_fences(new, now);
        let fresh = daemon.situation().knows_every_region() && is_fresh(alive, now);
        let signed = signatures::with_updates(signed, &setup, daemon.publisher().image()).await;
        let signatures = Signatures::of(signed.as_ref());
        daemon.sign(signed);
        let effects = daemon.conclude(now);
        feed.publish_revocations(&daemon);
        let compiled = effects
            .publish
            .expect("the first conclusion always compiles a table");
        let (server, socket_tests, table) = match service {
            Some(Service {
                server,
                socket_tests,
                table,
            }) => {
                publish(&table, compiled);
                (Some(server), socket_tests, table)
            }
            None => (None, None, Arc::new(ArcSwap::new(compiled))),
        };

        let net = Net::new();
        let guards = shared.as_ref().zip(setup.config.store.etcd.clone());
        let guards = guards.map_or_else(Guards::default, |(shared, etcd)| {
            Guards::at(etcd, shared.joined_since())
        });
        let durations = Durations::of(&setup.config);
        telemetry::start_counters(&setup);
        let (probes, reports) = Probes::start_with(&net, inbox, &setup.config);
        let control = Self {
            daemon,
            table,
            sockets,
            server,
            socket_tests,
            process: beacon.process(),
            beacon,
            feed,
            notifier: None,
            counts: Counts::default(),
            serving,
            probes: Some(probes),
            durations,
            notices: Notices::new(Agents::new(net.clone())),
            promotions: Promotions::new(Agents::new(net.clone())),
            fences: Fences::new(Agents::new(net.clone()).guarded(guards.clone())),
            calls: Calls::new(Agents::new(net).guarded(guards)),
            signatures,
            unmeasured: Unmeasured::default(),
            stale_load: StaleLoad::default(),
            amending: JoinSet::new(),
            updates,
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
            fresh,
            alive_at: now.mono,
            wake: None,
            stop_at: None,
            succession,
            upgrade: None,
            is_saving: false,
            preparing: JoinSet::new(),
            successor: None,
        };
        Ok((control, Inputs { reports, stored }))
    }
}

fn is_fresh(alive: Option<pointsman_base::Timestamp>, now: Now) -> bool {
    let age = alive.and_then(|alive| Duration::try_from(now.wall.duration_since(alive)).ok());
    if let Some(age) = age {
        info!(
            target: LOG_TARGET,
            age = %show_span(age),
            "the previous process was last alive {} ago",
            rounded_span(age)
        );
    }

    age.is_some_and(|age| age <= FRESH)
}
