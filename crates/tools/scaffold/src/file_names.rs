//! The names of the generated files.

/// The name of the configuration file.
pub const CONFIGURATION: &str = "pointsman.yaml";

pub(crate) const WORKFLOW: &str = "failover.yaml";

pub(crate) const SCENARIOS: &str = "scenarios.yaml";

pub(crate) const DELEGATION: &str = "parent-records.txt";

/// The password of the database user that moves the database.
pub const PASSWORD: &str = "db.password";

/// The password of the database user that checks the database.
pub const MONITOR_PASSWORD: &str = "monitor.password";

/// The password of the database user that tests whether the writer can commit.
pub const HEARTBEAT_PASSWORD: &str = "heartbeat.password";

pub(crate) const REJOIN: &str = "rejoin.yaml";

/// The password of the database user that copies data from the writer.
pub const REJOIN_PASSWORD: &str = "rejoin.password";

pub(crate) const AGENT_TOKEN: &str = "agent.token";

/// The certificate of an agent.
pub const AGENT_CERTIFICATE: &str = "agent.pem";

/// The key of that certificate.
pub const AGENT_KEY: &str = "agent.key";

/// The certificate of `listen.api`.
pub const API_CERTIFICATE: &str = "api.pem";

/// The key of that certificate.
pub const API_KEY: &str = "api.key";

pub(crate) const CHANNEL_SECRET: &str = "on-call.secret";

pub(crate) const PATRONI_PASSWORD: &str = "patroni.password";

pub(crate) const SENTINEL_PASSWORD: &str = "sentinel.password";

/// Where each site runs, for `pointsman bundle`.
pub const INVENTORY: &str = "hosts.yaml";

/// The directory of the bundles.
pub const BUNDLES: &str = "hosts";

/// The token with which the operator signs in to the console.
pub const CONSOLE_TOKEN: &str = "console.token";

/// The CA of the sites' API and of the agents.
pub const CA: &str = "pointsman-ca.pem";

/// The CA of etcd's servers and clients.
pub const ETCD_CA: &str = "etcd-ca.pem";

/// The certificate with which a site logs in to etcd.
pub const ETCD_CERTIFICATE: &str = "etcd-client.pem";

/// The key of that certificate.
pub const ETCD_KEY: &str = "etcd-client.key";
