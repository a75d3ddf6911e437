//! Starts and stops the threads that answer queries.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use arc_swap::ArcSwap;
use pointsman_config::{Carries, DnsLimits};
use pointsman_io::Certificate;
use pointsman_query::{Counter, Counts, Limiter};
use pointsman_table::Table;
use tokio_util::sync::CancellationToken;

use super::dnstap::Tap;
use super::meter::AnswerMeter;
use super::published::Published;
use super::socket::Sockets;
use super::update::UpdateSender;
use super::{streams, udp};

/// The threads that answer queries from the published table, and do nothing else. Stopping or
/// dropping the server ends them within 300 ms; queries that arrived before are still answered.
#[derive(Debug)]
pub struct DnsServer {
    stop: Arc<AtomicBool>,
    stop_streams: CancellationToken,
    threads: Vec<JoinHandle<()>>,
    published: Vec<Arc<Published>>,
    answers: AnswerMeter,
    certificate: Option<Arc<Certificate>>,
}

impl DnsServer {
    /// Starts one thread per UDP socket, one for TCP, and one for TLS, HTTPS and QUIC together.
    /// `table` may be swapped at any time; each query is answered from a single table. `updates`
    /// takes dynamic updates; without it they get no answer.
    ///
    /// # Errors
    /// The system cannot start another thread.
    pub fn start(
        sockets: Sockets,
        table: Arc<ArcSwap<Table>>,
        limits: &DnsLimits,
        updates: Option<UpdateSender>,
    ) -> io::Result<Self> {
        let mut server = Self {
            stop: Arc::default(),
            stop_streams: CancellationToken::new(),
            threads: Vec::new(),
            published: Vec::new(),
            answers: AnswerMeter::default(),
            certificate: sockets.certificate.clone(),
        };
        let limiter = Limiter::default();
        let (tap, thread) = Tap::start(Arc::clone(&table))?;
        server.threads.push(thread);
        for (nth, udp) in sockets.udp.into_iter().enumerate() {
            let worker = udp::Worker {
                socket: udp.socket,
                has_packet_info: udp.has_packet_info,
                limiter: limiter.clone(),
                table: Arc::clone(&table),
                stop: Arc::clone(&server.stop),
                published: server.publish(),
                updates: updates.clone(),
                tap: tap.clone(),
            };
            server.spawn(format!("dns-udp-{nth}"), move || worker.run())?;
        }

        let (plain, secure): (Vec<_>, Vec<_>) = sockets
            .listeners
            .into_iter()
            .partition(|entry| entry.carries == Carries::Dns);
        let quic_free = sockets.quic_free;
        let threads = [
            ("dns-tcp", plain, Vec::new(), None),
            // Handshakes are expensive: on a thread of their own they do not delay clients without
            // TLS.
            ("dns-tls", secure, sockets.quic, sockets.certificate),
        ];
        for (name, listeners, quic, certificate) in threads {
            if listeners.is_empty() && quic.is_empty() {
                continue;
            }

            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let worker = streams::Worker {
                listeners,
                quic,
                quic_free: quic_free.clone(),
                certificate,
                table: Arc::clone(&table),
                limits: limits.clone(),
                stop: server.stop_streams.clone(),
                published: server.publish(),
                updates: updates.clone(),
                tap: tap.clone(),
            };
            server.spawn(name.to_owned(), move || worker.run(runtime))?;
        }

        if server.published.is_empty() {
            // Without a listener, the dnstap thread has no sender and ends at once. That is not a
            // failure.
            server.threads.clear();
        }

        server.answers = AnswerMeter::new(table, server.published.clone());
        Ok(server)
    }

    /// Sum of all threads' counters since the start.
    pub fn counts(&self) -> Counts {
        let mut sum = Counts::default();
        for published in &self.published {
            sum += published.load();
        }
        sum
    }

    /// Returns a function that tells any thread how many UDP messages were received so far.
    pub fn udp_received(&self) -> impl Fn() -> u64 + Send + use<> {
        let published = self.published.clone();
        move || {
            published
                .iter()
                .map(|published| published.load()[Counter::Udp])
                .sum()
        }
    }

    /// The counts of answers by service and region.
    pub fn answers(&self) -> &AnswerMeter {
        &self.answers
    }

    /// The TLS server certificate.
    pub fn certificate(&self) -> Option<&Arc<Certificate>> {
        self.certificate.as_ref()
    }

    /// Whether a thread has ended unexpectedly: before `stop`, only a panic ends one.
    pub fn is_broken(&self) -> bool {
        self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Stops all threads and returns the final counts.
    pub fn stop(mut self) -> Counts {
        self.end();
        self.counts()
    }

    fn publish(&mut self) -> Arc<Published> {
        let published = Arc::<Published>::default();
        self.published.push(Arc::clone(&published));
        published
    }

    fn spawn(&mut self, name: String, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
        self.threads
            .push(thread::Builder::new().name(name).spawn(run)?);
        Ok(())
    }

    fn end(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.stop_streams.cancel();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                pointsman_log::error!("a DNS thread has panicked");
            }
        }
    }
}

impl Drop for DnsServer {
    fn drop(&mut self) {
        self.end();
    }
}
