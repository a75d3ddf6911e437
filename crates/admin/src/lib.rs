//! The daemon's HTTP interfaces: the API and status page on the HTTP port, the control socket, and the listener of a
//! remote agent.
//!
//! Handlers own no state: they query the control loop by message and answer from copies. The HTTP port changes nothing
//! without a token, which is checked before the body is read. All other orders need the control socket, whose file
//! permissions decide who may use it. Every listener limits its connections, and idle clients cannot block others.

mod activity;
mod agent;
mod api;
mod history;
mod inbound;
mod limit;
mod metrics;
mod order;
mod page;
mod preview;
mod problem;
mod shared;
mod reload;
mod socket;
mod start;

pub use agent::serve_agent;
pub use api::{SETTLED_MAX, serve as serve_http};
pub use metrics::{Metrics, install as install_metrics};
pub use order::OrderAnswer;
pub use page::report;
pub use socket::serve as serve_control;
