//! etcd's requests and responses as plain data, the rule for sending a request again, and the
//! faults of its membership.
//!
//! The client in `pointsman_io` sends them to a real etcd, and a simulation answers them from a
//! model. The code that decides what to send cannot tell the difference.

mod census;
mod error;
pub mod messages;
mod repetition;
mod request;

pub use census::{EtcdCensus, MembershipFault, TestedEndpoint};
pub use error::{EtcdError, EtcdErrorKind};
pub use repetition::{ConnectionChoice, Repetition};
pub use request::{
    CONNECT_WAIT, EtcdAnswer, EtcdRequest, EtcdResponse, REQUEST_WAIT, STAGGER, below,
};
