//! Connects sockets to [`query::answer`](pointsman_query::answer): the UDP fast path, and
//! connections of all kinds.
//!
//! [`Sockets`] are bound, or taken over, before privileges are dropped. A [`DnsServer`] then runs
//! one thread per UDP socket (`udp`, with `mmsg` and `envelope`), one for TCP, and one for the
//! encrypted transports (`streams`). A `listener` accepts connections; `proxy` reads the client's
//! address from a load balancer, `secure` provides TLS, and each connection takes a slot in
//! `connections`. Queries then come from a `stream`, from `https` requests or from `quic` streams.
//! All threads read the DNS table through one pointer, and publish their counters (`published`).
//! Each query is answered from a single table. Connections, transfers and queues are bounded. All
//! `unsafe` code is in `mmsg`.

mod connections;
mod dnstap;
mod envelope;
mod https;
mod listener;
mod meter;
pub mod mmsg;
pub mod proxy;
mod published;
mod quic;
mod secure;
mod self_query;
mod server;
mod socket;
mod stream;
mod streams;
mod transfer_slots;
mod udp;
mod update;

pub use connections::ConnectionBroken;
pub use meter::AnswerMeter;
pub use secure::renew;
pub use self_query::query_own_socket;
pub use server::DnsServer;
pub use socket::{BindError, Sockets, bind_tcp, is_missing_address};
pub use update::{UpdateQueue, UpdateRequest, UpdateSender};
