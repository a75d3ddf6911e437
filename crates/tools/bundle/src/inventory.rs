//! Reads `hosts.yaml`.

use std::collections::BTreeMap;

use serde::Deserialize;

/// What the configuration does not say about the hosts.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostInventory {
    /// Tells the bundles of this installation from those of others.
    pub installation: String,
    /// Each host gets certificates of its own. Otherwise it gets those in the directory.
    #[serde(default)]
    pub issue_certificates: bool,
    /// Servers of PostgreSQL, MySQL and MariaDB get guards. `None` if the file lacks the key.
    #[serde(default)]
    guards: Option<bool>,
    /// The names and addresses of each site.
    pub sites: BTreeMap<String, Vec<String>>,
    /// The sites that create Pointsman's own etcd; empty if an existing one is used.
    #[serde(default)]
    pub etcd_founders: Vec<String>,
    /// A new number makes the founders create a new, empty etcd, after a lost quorum.
    #[serde(default)]
    pub etcd_generation: u32,
}

impl HostInventory {
    /// Parses the file.
    ///
    /// # Errors
    /// The message has the line.
    pub fn parse(text: &str) -> Result<Self, String> {
        // Templates often quote numbers and booleans.
        let options = serde_yaml::options! { coerce_quoted_scalars: true };
        let inventory: Self =
            serde_yaml::from_str_with_options(text, options).map_err(|why| why.to_string())?;
        if inventory.has_own_etcd() && !inventory.issue_certificates {
            return Err("`etcd_founders` needs `issue_certificates: true`".to_owned());
        }
        Ok(inventory)
    }

    /// Whether the servers of PostgreSQL, MySQL and MariaDB get guards.
    pub fn has_guards(&self) -> bool {
        self.guards == Some(true)
    }

    /// Whether the file has the key `guards`. `pointsman init` always writes it.
    pub fn mentions_guards(&self) -> bool {
        self.guards.is_some()
    }

    /// Whether `pointsman install` runs the members of etcd.
    pub fn has_own_etcd(&self) -> bool {
        !self.etcd_founders.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_booleans_may_be_quoted() {
        let text = "{installation: a, sites: {}, guards: 'true', etcd_generation: '2'}";
        let inventory = HostInventory::parse(text).unwrap();

        assert!(inventory.has_guards());
        assert_eq!(inventory.etcd_generation, 2);
    }
}
