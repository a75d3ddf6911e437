//! What is compared between the primary and the server that becomes its standby.

use std::collections::BTreeMap;
use std::path::PathBuf;

use pointsman_bundle::new_standby::{ServerSetting, ServerSettings};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::{Result, failure};

/// `pg_settings` has numbers without their units.
pub(super) const FACTS: &str = "
    SELECT json_build_object(
        'is_standby', pg_is_in_recovery(),
        'system', (SELECT system_identifier FROM pg_control_system()),
        'version', current_setting('server_version_num')::int / 10000,
        'bytes', pg_tablespace_size('pg_default') + pg_tablespace_size('pg_global'),
        'tablespaces', (SELECT coalesce(json_object_agg(pg_tablespace_location(oid), pg_tablespace_size(oid)), '{}')
                          FROM pg_tablespace WHERE pg_tablespace_location(oid) LIKE '/%'),
        'settings', (SELECT json_object_agg(name, json_build_object(
                                'value', current_setting(name), 'is_configured', source = 'configuration file'))
                       FROM pg_settings WHERE source IN ('default', 'configuration file', 'override')))::text";

#[derive(Deserialize)]
pub(super) struct ServerFacts {
    pub is_standby: bool,
    /// Servers of one database have the same number.
    pub system: i64,
    /// The major version.
    pub version: u32,
    /// The size of the data, without further tablespaces.
    pub bytes: u64,
    /// The directory and the size of each further tablespace.
    pub tablespaces: BTreeMap<PathBuf, u64>,
    pub settings: ServerSettings,
}

fn from_json<T: DeserializeOwned>(answer: &str) -> Result<T> {
    serde_json::from_str(answer).map_err(|why| failure!("the server's answer is invalid: {why}"))
}

impl ServerFacts {
    /// `answer`: that of [`FACTS`].
    pub fn parse(answer: &str) -> Result<Self> {
        from_json(answer)
    }

    /// `answer`: an object with a value for each name.
    pub fn add_custom_settings(&mut self, answer: &str) -> Result<()> {
        for (name, value) in from_json::<BTreeMap<String, String>>(answer)? {
            self.settings.entry(name).or_insert(ServerSetting {
                value,
                is_configured: true,
            });
        }
        Ok(())
    }

    pub fn total_bytes(&self) -> u64 {
        self.bytes + self.tablespaces.values().sum::<u64>()
    }

    pub fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", |it| &it.value)
    }

    pub fn listens_only_locally(&self) -> bool {
        matches!(self.setting("listen_addresses"), "" | "localhost")
    }
}
