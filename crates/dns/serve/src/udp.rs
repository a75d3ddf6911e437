//! The loop of a UDP thread: receive a batch of queries, answer it, send the replies.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use arc_swap::{ArcSwap, Cache};
use fastrand::Rng;
use pointsman_io::Clock;
use pointsman_query::{Asker, Counter, Limiter, Transport, WorkerState, answer};
use pointsman_table::Table;

use super::dnstap::Tap;
use super::mmsg::Batch;
use super::published::Published;
use super::self_query::{self, is_self_query};
use super::update::{UpdateRequest, Updates};

/// How often a thread that waits for queries checks whether it should stop. A prime, so that it
/// does not stay in step with other periodic work.
pub(super) const WAKE: Duration = Duration::from_millis(197);
/// Batches that are still answered after the signal to stop, so that queries which have already
/// arrived are not lost.
const LAST_BATCHES_MAX: usize = 256;
/// Pause after a transient receive error, such as a lack of kernel memory.
const FAULT_PAUSE: Duration = Duration::from_millis(10);

/// A UDP socket, and what the thread that serves it needs.
pub(super) struct Worker {
    pub(super) socket: UdpSocket,
    /// Whether the socket is bound to all addresses, so that the kernel says which one a query was
    /// sent to.
    pub(super) has_packet_info: bool,
    /// Response rate limiter, shared by all UDP threads.
    pub(super) limiter: Limiter,
    pub(super) table: Arc<ArcSwap<Table>>,
    pub(super) stop: Arc<AtomicBool>,
    pub(super) published: Arc<Published>,
    pub(super) updates: Updates,
    pub(super) tap: Tap,
}

impl Worker {
    /// Answers queries until shutdown.
    pub(super) fn run(self) {
        let Self {
            socket,
            has_packet_info,
            limiter,
            table,
            stop,
            published,
            updates,
            mut tap,
        } = self;
        let socket = Arc::new(socket);
        let descriptor = socket.as_fd();

        // Dynamic updates in a batch: their number, the message and the client.
        let mut taken: Vec<(usize, Vec<u8>, IpAddr)> = Vec::new();
        let mut table = Cache::new(table);
        let mut batch = Batch::new(has_packet_info);
        batch.enable_segmentation(descriptor);
        let mut worker = WorkerState {
            limiter,
            ..WorkerState::new(Rng::new(), Clock.seconds())
        };

        // Batches that may still be answered during shutdown.
        let mut left = LAST_BATCHES_MAX;
        loop {
            let stopping = stop.load(Ordering::Relaxed);
            let received = if stopping {
                batch.receive_waiting(descriptor)
            } else {
                batch.receive(descriptor)
            };
            match received {
                Ok(_) => {}
                Err(_) if stopping => break,
                Err(error) => {
                    if !matches!(
                        error.kind(),
                        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                    ) {
                        pointsman_log::warn!(%error, "cannot receive over UDP");
                        thread::sleep(FAULT_PAUSE);
                    }
                    continue;
                }
            }

            // The table is loaded once per batch, so that each query is answered from a single
            // table.
            let table = table.load();
            published.follow(&mut worker.tally, table);
            worker.now = Clock.seconds();
            if table.dns_runtime().dns_options.rate_limit.is_some() && !worker.limiter.is_ready() {
                worker.limiter.prepare(&mut worker.rng);
            }

            let dnstap = table.dns_runtime().dns_options.dnstap.as_ref();
            let replies = batch.answer(|nth, query, client, reply| {
                if is_self_query(query, client) {
                    return self_query::reply(reply);
                }

                let asker = Asker {
                    client,
                    transport: Transport::Udp,
                };
                let length = answer(query, reply, table, &asker, &mut worker);
                if length.is_none() && std::mem::take(&mut worker.is_update) {
                    taken.push((nth, query.to_vec(), client));
                }
                if let Some(answer) = length.and_then(|length| reply.get(..length)) {
                    tap.offer(dnstap, query, answer, &asker, &mut worker.counts);
                }

                length
            });
            for _ in 0..replies.send(descriptor) {
                worker.counts.add(Counter::Unsent);
            }

            for (nth, message, client) in taken.drain(..) {
                let to = batch.return_address(nth);
                let request = UpdateRequest::datagram(message, client, Arc::clone(&socket), to);
                // If the queue is full, the update is lost like any datagram, and the client
                // retries.
                if let Some(updates) = &updates {
                    updates.offer(request);
                }
            }

            published.store(&worker.counts);
            if stopping {
                left -= 1;
                if left == 0 {
                    break;
                }
            }
        }
    }
}
