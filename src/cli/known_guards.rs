//! Finds out whether the database servers have guards. The configuration does not say that.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use pointsman_base::plain_text;
use pointsman_bundle::HostInventory;
use pointsman_config::Config;
use pointsman_decide::view::DatabaseStatus;
use pointsman_scaffold::INVENTORY;
use pointsman_sim::predict::AssumedGuards;

use super::args::Common;
use super::client;
use super::text::complain;

/// What a command knows about guards.
pub(super) enum KnownGuards {
    /// Exactly these servers have guards.
    Certain(AssumedGuards),
    /// These servers may or may not have guards.
    Possible(AssumedGuards),
}

impl KnownGuards {
    /// Reads `hosts.yaml` beside a configuration file. Only the directory that `init` has written
    /// has that file; an installed site does not.
    pub(super) fn from_inventory(config_file: &Path, config: &Config) -> Self {
        let everywhere = AssumedGuards::everywhere(config);
        if everywhere.is_empty() {
            return Self::Certain(everywhere);
        }

        let path = config_file.with_file_name(INVENTORY);
        let inventory = match fs::read(&path) {
            Ok(octets) => HostInventory::parse(&String::from_utf8_lossy(&plain_text(&octets))),
            Err(why) if why.kind() == ErrorKind::NotFound => return Self::Possible(everywhere),
            Err(why) => Err(why.to_string()),
        };

        match inventory {
            Ok(inventory) if inventory.has_guards() => Self::Certain(everywhere),
            Ok(_) => Self::Certain(AssumedGuards::default()),
            // The file may belong to another program, such as Ansible.
            Err(why) => {
                complain(&format!("warning: {} is ignored: {why}", path.display()));
                Self::Possible(everywhere)
            }
        }
    }

    /// Asks the daemon, which serves `config`.
    pub(super) fn from_daemon(common: &Common, config: &Config) -> Self {
        let everywhere = AssumedGuards::everywhere(config);
        if everywhere.is_empty() {
            return Self::Certain(everywhere);
        }

        match client::get::<Vec<DatabaseStatus>>(common, "/v1/databases", &[]) {
            Ok(databases) => Self::Certain(AssumedGuards::reported(config, &databases)),
            // The daemon of an earlier release does not list its databases.
            Err(_) => Self::Possible(everywhere),
        }
    }
}
