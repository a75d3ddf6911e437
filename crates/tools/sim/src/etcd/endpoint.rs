//! etcd's end of a site's connection, and the messages that travel over it.

use pointsman_base::Mono;
use pointsman_etcd_protocol::messages::{Range, Watched};
use pointsman_etcd_protocol::{EtcdError, EtcdRequest, EtcdResponse};
use pointsman_store_session::SessionRequestId;

use super::store::Store;

/// A message on a connection.
#[derive(Clone, Debug)]
pub struct Packet<T> {
    /// The number of the connection within its process.
    pub connection: u64,
    /// The message.
    pub body: T,
}

/// A message from a site.
#[derive(Clone, Debug)]
pub enum ToEtcd {
    /// Opens the connection.
    Connect,
    /// A request with one response.
    Request(SessionRequestId, EtcdRequest),
    /// Renews a lease.
    Renew(i64),
    /// Watches a range from a revision on.
    Watch(Range, i64),
}

/// A message to a site.
#[derive(Clone, Debug)]
pub enum FromEtcd {
    /// The connection or the watch is open.
    Opened,
    /// The response to a request.
    Response(SessionRequestId, Result<EtcdResponse, EtcdError>),
    /// The lease is valid for this many seconds.
    Renewed(i64),
    /// The watch reports changes.
    Watched(Watched),
    /// etcd refuses or closes the connection.
    Closed(EtcdError),
}

/// What etcd knows of the connections of one process.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    watch: Option<Watch>,
}

#[derive(Clone, Debug)]
struct Watch {
    connection: u64,
    range: Range,
    /// The first revision that was not reported yet.
    next: i64,
}

impl Endpoint {
    /// Returns the answer to a message.
    pub fn receive(
        &mut self,
        store: &mut Store,
        packet: Packet<ToEtcd>,
        now: Mono,
    ) -> Packet<FromEtcd> {
        let Packet { connection, body } = packet;
        let body = match body {
            ToEtcd::Connect => FromEtcd::Opened,
            ToEtcd::Request(id, request) => FromEtcd::Response(id, store.serve(request, now)),
            ToEtcd::Renew(lease) => FromEtcd::Renewed(
                store
                    .renew(lease, now)
                    .unwrap_or_default()
                    .as_secs()
                    .cast_signed(),
            ),
            ToEtcd::Watch(range, next) => {
                // A process uses one connection at a time, so only its newest watch matters.
                if self
                    .watch
                    .as_ref()
                    .is_none_or(|watch| watch.connection <= connection)
                {
                    self.watch = Some(Watch {
                        connection,
                        range,
                        next,
                    });
                }
                FromEtcd::Opened
            }
        };
        Packet { connection, body }
    }

    /// The changes that the watch has not reported yet. They must be delivered in order.
    pub fn changes(&mut self, store: &Store) -> Option<Packet<FromEtcd>> {
        let watch = self
            .watch
            .as_mut()
            .filter(|watch| watch.next <= store.revision())?;
        let from = std::mem::replace(&mut watch.next, store.revision() + 1);

        let body = FromEtcd::Watched(store.watch(&watch.range, from)?);
        Some(Packet {
            connection: watch.connection,
            body,
        })
    }
}
