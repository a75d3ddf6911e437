//! Decides who a caller is, and what the caller may do.
//!
//! - `gate`: the check in front of every route
//! - `login`: finds the credential of a request
//! - `caller`: the result, with the checks that depend on a request's content
//! - `denied`: the response to a denied request
//! - `throttle`: limits failed logins and log lines

mod caller;
mod denied;
mod gate;
mod login;
mod throttle;

pub use caller::Whoami;
pub(crate) use caller::{Caller, whoami};
pub(crate) use denied::Denied;
pub(crate) use gate::{Connection, Gate, Listener, Permission, check};
pub use login::{NewToken, new_token};
