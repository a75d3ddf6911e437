//! The thread that serves connections. TCP has one; TLS, HTTPS and QUIC share another, so that
//! expensive handshakes never delay clients without TLS. One thread each is enough, because
//! connections wait far more than they work.

use std::net::UdpSocket;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_config::DnsLimits;
use pointsman_io::Certificate;
use pointsman_table::Table;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connections::Connections;
use super::dnstap::Tap;
use super::listener::StreamListener;
use super::published::Published;
use super::quic;
use super::secure::{Secure, watch_certificate};
use super::update::Updates;

/// At shutdown, the time that newly connected clients get to send their queries.
const LAST_QUERIES: Duration = Duration::from_millis(50);
/// After `LAST_QUERIES`, the time that connections get to finish writing and to close.
const LAST_WRITES: Duration = Duration::from_millis(200);

/// Listeners, and what the thread that serves them needs.
pub(super) struct Worker {
    pub(super) listeners: Vec<StreamListener>,
    pub(super) quic: Vec<UdpSocket>,
    /// Cancelled when the QUIC sockets may be read; `None` if they may be read at once.
    pub(super) quic_free: Option<CancellationToken>,
    pub(super) certificate: Option<Arc<Certificate>>,
    pub(super) table: Arc<ArcSwap<Table>>,
    pub(super) limits: DnsLimits,
    pub(super) stop: CancellationToken,
    pub(super) published: Arc<Published>,
    pub(super) updates: Updates,
    pub(super) tap: Tap,
}

impl Worker {
    /// Serves connections until shutdown.
    pub(super) fn run(self, runtime: Runtime) {
        let Self {
            listeners,
            quic,
            quic_free,
            certificate,
            table,
            limits,
            stop,
            published,
            updates,
            tap,
        } = self;
        let connections = Connections::new(table, limits, stop, published, updates, tap);
        let secure = certificate.clone().map(Secure::new);
        let tasks = TaskTracker::new();
        let endpoints = TaskTracker::new();
        let accepting = async {
            if let Some(certificate) = certificate {
                tasks.spawn_local(watch_certificate(certificate, connections.stop.clone()));
            }

            for listener in listeners {
                tasks.spawn_local(listener.keep(
                    Rc::clone(&connections),
                    secure.clone(),
                    tasks.clone(),
                ));
            }

            for socket in quic {
                if let Some(secure) = &secure {
                    let connections = Rc::clone(&connections);
                    let free = quic_free.clone();
                    endpoints.spawn_local(quic::keep(
                        socket,
                        free,
                        connections,
                        secure.clone(),
                        tasks.clone(),
                    ));
                }
            }

            connections.stop.cancelled().await;
            tasks.close();
            endpoints.close();
            let _ = timeout(LAST_QUERIES, tasks.wait()).await;
            connections.closing.cancel();
            let _ = timeout(LAST_WRITES, tasks.wait()).await;

            // Without a time limit: QUIC clients that never get the closing packet would keep
            // asking until they time out.
            endpoints.wait().await;
        };

        LocalSet::new().block_on(&runtime, accepting);

        // Do not wait for a thread that still reads a certificate file from a mount that hangs.
        runtime.shutdown_background();
    }
}
