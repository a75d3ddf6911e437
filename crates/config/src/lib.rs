//! Text → [`Config`], or every mistake at once, each with file:line:col and a snippet.
//!
//! `yaml` parses the text into a tree of values with their places, `read` fits the tree to the
//! types in `spec`, and `bind` resolves names and checks limits, which makes the `model`. The rest
//! of the program gets only checked, typed values.

mod bind;
mod calendar;
mod dns_options;
mod model;
mod policy;
pub mod read;
mod short;
mod spec;
mod trouble;
pub mod yaml;

pub use bind::{
    Environment, InvalidValue, control_socket, parse, parse_bus, parse_host_port, parse_status, parse_url,
};
pub use calendar::Calendar;
pub use dns_options::*;
pub use model::*;
pub use policy::{Country, GeoPolicy, GeoRule, Policy, Sticky, StickyPrefix, Who};
pub use spec::Span;
