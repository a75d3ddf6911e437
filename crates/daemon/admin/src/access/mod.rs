//! Decides who a caller is, and what the caller may do.
//!
//! - `gate`: the check in front of every route
//! - `login`: finds the credential of a request
//! - `caller`: the result, with the checks that depend on a request's content
//! - `denied`: the response to a denied request
//! - `throttle`: limits failed logins and log lines
//! - `origin`: where a request comes from, also behind a proxy
//! - `sign_in`, `sessions`: the routes with which a browser signs in, and what its cookie stands
//!   for
//! - `provider`: the client of an OpenID Connect provider

mod caller;
mod denied;
mod gate;
mod login;
mod origin;
mod provider;
mod sessions;
pub(crate) mod sign_in;
mod throttle;

pub use caller::Whoami;
pub(crate) use caller::{Caller, revocations, whoami};
pub(crate) use denied::Denied;
pub(crate) use gate::{Connection, Gate, HasSession, Listener, Permission, check};
pub use login::{NewToken, new_token};
