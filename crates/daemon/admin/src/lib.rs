//! The daemon's HTTP interfaces: the HTTP port, the API listener, the control socket, and the
//! listener of a remote agent. `routes` lists every route with its permission, and `access` checks
//! it. `serving` has the public listeners for proxies and health checkers.
//!
//! Handlers own no state: they query the control loop by message and answer from copies. The HTTP
//! port changes nothing without a token, which is checked before the body is read. All other orders
//! need a credential on the API listener, or access to the control socket's file. Every listener
//! limits its connections, and idle clients cannot block others.

mod access;
mod activity;
mod agent;
mod answers;
mod api;
mod audit;
mod audit_layer;
mod history;
mod inbound;
mod limit;
mod load;
mod metrics;
mod openapi;
mod operate;
mod order;
mod page;
mod ports;
mod preview;
mod problem;
mod readiness;
mod reload;
mod reporting;
mod route;
mod routes;
mod secured;
mod serving;
mod shared;
mod socket;
mod start;
mod tls;
mod until_replaced;

pub use access::{NewToken, Whoami, new_token};
pub use agent::serve_agent;
pub use api::SETTLED_MAX;
pub use metrics::{Metrics, install as install_metrics};
pub use order::OrderAnswer;
pub use page::report;
pub use ports::Ports;
pub use routes::document as openapi;
pub use serving::ServingPorts;
pub use socket::serve as serve_control;
