//! The names of the generated files.

/// The name of the configuration file.
pub const CONFIGURATION: &str = "pointsman.yaml";

pub(crate) const WORKFLOW: &str = "failover.yaml";

pub(crate) const SCENARIOS: &str = "scenarios.yaml";

pub(crate) const DELEGATION: &str = "parent-records.txt";

pub(crate) const PASSWORD: &str = "db.password";

pub(crate) const REJOIN: &str = "rejoin.yaml";

/// The password of the database user that copies data from the writer.
pub const REJOIN_PASSWORD: &str = "rejoin.password";

pub(crate) const AGENT_TOKEN: &str = "agent.token";

/// The certificate of all agents.
pub const AGENT_CERTIFICATE: &str = "agent.pem";

/// The key of that certificate.
pub const AGENT_KEY: &str = "agent.key";

pub(crate) const API_CERTIFICATE: &str = "api.pem";

pub(crate) const API_KEY: &str = "api.key";

pub(crate) const CHANNEL_SECRET: &str = "on-call.secret";

pub(crate) const PATRONI_PASSWORD: &str = "patroni.password";

pub(crate) const SENTINEL_PASSWORD: &str = "sentinel.password";
