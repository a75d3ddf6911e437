//! Turns the answers to `pointsman init` into the files of a first installation, and the steps that
//! follow.
//!
//! The crate does no I/O. A [`Blueprint`] exists only for answers that fit together. Text from
//! users is either parsed into a type with a harmless alphabet, or quoted where it is written.

pub mod acl;
mod answers;
mod applications;
mod blueprint;
mod configuration;
mod database;
mod etcd;
mod file_names;
mod files;
pub mod grants;
mod inventory;
mod patroni;
mod primary_name;
mod sentinel;
mod steps;
mod values;
mod workflow;
mod yaml;
mod zone;

pub use answers::{AnswerConflict, Etcd, InitAnswers, PartialAnswers};
pub use applications::{ApplicationSetup, Driver, DriverSettings};
pub use blueprint::{ApplicationKind, Blueprint, DaemonRunner, DnsListen};
pub use configuration::WEBSITE_CHECKS;
pub use database::{DatabaseServers, Detected, Manager, System, Unsupported};
pub use file_names::{
    AGENT_CERTIFICATE, AGENT_KEY, API_CERTIFICATE, API_KEY, BUNDLES, CA, CONFIGURATION,
    CONSOLE_TOKEN, ETCD_CA, ETCD_CERTIFICATE, ETCD_KEY, INVENTORY, MONITOR_PASSWORD, PASSWORD,
    REJOIN_PASSWORD,
};
pub use files::{File, SecretSource};
pub use grants::REJOIN_USER;
pub use patroni::{ListedMember, PatroniAccess, PatroniLayout};
pub use primary_name::PrimaryNameConflict;
pub use sentinel::MonitorSettings;
pub use steps::{BundleTarget, UserStep, rewind_under_patroni};
pub use values::{
    ChannelAnswer, ConsoleLogin, DatabaseServer, Domain, FailbackTime, HttpUrl, Label, NameServer,
    PrivateAddress, RegionAnswer, WitnessAnswer,
};
