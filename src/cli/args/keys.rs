//! `keys`: commands for the keys of signed zones.

use std::path::PathBuf;

use clap::{Subcommand, ValueEnum};

use super::order::Why;

#[derive(Subcommand, Debug)]
pub enum KeysCommand {
    #[command(flatten)]
    OnFiles(KeyFilesCommand),
    /// Lets rollovers continue without a site, until that site has the newest keys. Validation
    /// fails for clients if the site still answers queries.
    Continue {
        /// The site that rollovers wait for.
        #[arg(long, value_name = "SITE")]
        without: String,
        #[command(flatten)]
        why: Why,
    },
}

#[derive(Subcommand, Debug)]
pub enum KeyFilesCommand {
    /// Lists the keys of all signed zones.
    List,
    /// Shows a zone's keys, their states, and the next step of each.
    Status {
        /// The zone.
        zone: String,
    },
    /// Prints the DS records that the parent should have.
    Ds {
        /// The zone.
        zone: String,
    },
    /// Generates the keys that a zone lacks. With a single site, the daemon does this at its first
    /// start.
    Generate {
        /// The zone.
        zone: String,
    },
    /// Imports active keys from the .private and .key files of BIND or ldns.
    Import {
        /// The zone.
        zone: String,
        /// The key files, with either extension or with none.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Starts a key rollover. The new key becomes active once it has propagated to caches and, for
    /// a KSK or CSK, the parent has its DS record.
    Roll {
        /// The zone.
        zone: String,
        /// The key to replace if the zone has two; by default the ZSK.
        #[arg(long)]
        role: Option<KeyRole>,
    },
    /// Confirms that all servers of the parent have the DS record of a key.
    DsSeen {
        /// The zone.
        zone: String,
        /// The key's tag.
        tag: u16,
    },
    /// Performs the rollover steps that are due. Only needed if you copy the key files to several
    /// sites; otherwise the daemon does this automatically.
    Advance {
        /// The zone.
        zone: String,
    },
    /// Starts to turn DNSSEC off for a zone, by asking the parent to delete its DS record.
    Unsign {
        /// The zone.
        zone: String,
        /// Confirms that no server of the parent has a DS record. Also works for a zone whose keys
        /// are lost and whose `dnssec:` was removed.
        #[arg(long, conflicts_with = "cancel")]
        ds_gone: bool,
        /// Cancels `keys unsign`: the zone stays signed.
        #[arg(long)]
        cancel: bool,
    },
}

/// What a key is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum KeyRole {
    /// Combined signing key: has a DS record at the parent, and signs all records.
    Csk,
    /// Key-signing key: has a DS record at the parent, and signs the DNSKEY set.
    Ksk,
    /// Zone-signing key: signs all other records.
    Zsk,
}
