//! Parses and validates the configuration. The result is a [`Config`], or all errors at once, each
//! with its file, line and column.
//!
//! `yaml` parses the text into a tree of values with their locations, `read` deserialises the tree
//! into the types in `spec`, and `bind` resolves names and checks limits to build the `model`. In a
//! [`Config`] every ID resolves and every value is within its limits. The crate opens no file that
//! the configuration names, and keeps only references to secrets.

mod bind;
mod blank;
mod calendar;
mod conninfo;
mod dns_options;
mod literal_secrets;
mod location;
mod model;
mod policy;
pub mod read;
pub mod schema;
mod short;
mod spec;
mod trouble;
pub mod yaml;

pub use bind::{
    CopyMethod, CurrentFiles, DatabaseHost, Environment, HostProduct, InvalidValue, MysqlHost,
    PgBouncer, PostgresHost, ReadDirectory, SiteList, StateLocation, control_socket,
    declared_service, parse, parse_bus, parse_confirmed, parse_database_host, parse_host_port,
    parse_pgbouncer, parse_status, parse_url, parse_with, readable_part, state_location,
};
pub use blank::BlankKey;
pub use calendar::Calendar;
pub use conninfo::Conninfo;
pub use dns_options::*;
pub use literal_secrets::{LiteralSecret, literal_secrets};
pub use location::Location;
pub use model::*;
pub use policy::{Country, Fastest, GeoPolicy, GeoRule, Policy, Sticky, StickyPrefix, Who};
pub use spec::Span;
