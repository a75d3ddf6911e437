//! HTTP for reading the daemon's state, and for targets that report themselves with a token; and a Unix
//! socket for operators, who may also change something.
//!
//! Both answer from copies of the same state. Orders are sent to the owner of the state as control messages.

mod activity;
mod agent;
mod api;
mod inbound;
mod limit;
mod metrics;
mod order;
mod page;
mod problem;
mod shared;
mod socket;
mod start;

pub use agent::serve_agent;
pub use api::{SETTLED_MAX, serve as serve_http};
pub use metrics::{Metrics, install as install_metrics};
pub use order::OrderAnswer;
pub use page::report;
pub use socket::serve as serve_control;
