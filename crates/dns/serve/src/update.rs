//! Passes dynamic updates to the control loop. Applying an update takes too long for the threads
//! that answer queries.

use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{mpsc, oneshot};

use super::mmsg::{Batch, ReturnAddress};

/// A dynamic update that a client has sent.
#[derive(Debug)]
pub struct UpdateRequest {
    /// The message.
    pub message: Vec<u8>,
    /// The client's address.
    pub client: IpAddr,
    to: ReplyTo,
}

#[derive(Debug)]
enum ReplyTo {
    Datagram(Arc<UdpSocket>, Box<ReturnAddress>),
    Connection(oneshot::Sender<Vec<u8>>),
}

impl UpdateRequest {
    /// An update that came in a datagram.
    pub(super) fn datagram(
        message: Vec<u8>,
        client: IpAddr,
        socket: Arc<UdpSocket>,
        to: ReturnAddress,
    ) -> Self {
        Self {
            message,
            client,
            to: ReplyTo::Datagram(socket, Box::new(to)),
        }
    }

    /// An update that came over a connection, and the receiver for its reply.
    pub(super) fn connection(
        message: Vec<u8>,
        client: IpAddr,
    ) -> (Self, oneshot::Receiver<Vec<u8>>) {
        let (reply, answered) = oneshot::channel();
        (
            Self {
                message,
                client,
                to: ReplyTo::Connection(reply),
            },
            answered,
        )
    }

    /// Whether it came over TCP or TLS, which proves the client's address.
    pub fn is_over_connection(&self) -> bool {
        matches!(self.to, ReplyTo::Connection(_))
    }

    /// Sends the answer.
    pub fn answer(self, reply: &[u8]) {
        match self.to {
            // A datagram may get lost: the client asks again.
            ReplyTo::Datagram(socket, to) => {
                Batch::new(true).later(&to, reply).send(&*socket);
            }
            // An error means that the client has gone.
            ReplyTo::Connection(answer) => drop(answer.send(reply.to_vec())),
        }
    }
}

/// The sender for updates; `None` if nothing processes them.
pub(super) type Updates = Option<UpdateSender>;

/// Capacity of the update queue.
const QUEUED_MAX: usize = 1024;

/// Hands updates over to an [`UpdateQueue`].
#[derive(Clone, Debug)]
pub struct UpdateSender {
    requests: mpsc::Sender<UpdateRequest>,
    dropped: Arc<AtomicU64>,
}

/// The updates that clients have sent, in the order of their arrival.
#[derive(Debug)]
pub struct UpdateQueue {
    requests: mpsc::Receiver<UpdateRequest>,
    dropped: Arc<AtomicU64>,
}

impl UpdateSender {
    /// Queues an update, or drops and counts it if the queue is full.
    pub(super) fn offer(&self, request: UpdateRequest) {
        if self.requests.try_send(request).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl UpdateQueue {
    /// An empty queue and its sender.
    pub fn open() -> (UpdateSender, Self) {
        let (sender, requests) = mpsc::channel(QUEUED_MAX);
        let dropped = Arc::<AtomicU64>::default();
        (
            UpdateSender {
                requests: sender,
                dropped: Arc::clone(&dropped),
            },
            Self { requests, dropped },
        )
    }

    /// Waits for updates, and moves all that are there to `requests`. Returns `false` once no
    /// sender is left. Cancel-safe.
    pub async fn take(&mut self, requests: &mut Vec<UpdateRequest>) -> bool {
        self.requests.recv_many(requests, QUEUED_MAX).await > 0
    }

    /// How many updates were dropped since the last call.
    pub fn take_dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }
}
