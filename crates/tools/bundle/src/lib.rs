//! Decides what each host of an installation gets in its bundle, and what `pointsman install` may
//! do with it.
//!
//! The crate does no I/O. A bundle has only the files that its host reads. A [`Bundle`] exists only
//! for an archive that is complete, and whose paths all stay inside one directory.

mod archive;
mod checksum;
mod contents;
pub mod delegation;
mod edits;
mod etcd_version;
mod hosts;
mod inventory;
mod manifest;
pub mod membership;
pub mod new_standby;
mod revision;
pub mod server_settings;

pub use archive::{BUNDLE_BYTES_MAX, Bundle, DamagedBundle, is_inside};
pub use checksum::sha256;
pub use contents::{Mention, files_of_host, mentions, without_secrets};
pub use edits::{FileChange, with_block};
pub use etcd_version::{EtcdVersion, UnsupportedStep};
pub use hosts::{PlannedHosts, free_agents, plan_hosts, self_hosted_database};
pub use inventory::HostInventory;
pub use manifest::{
    EtcdPart, FileReader, GuardPart, HostPlan, Manifest, PackedFile, SentinelPart, ServerPart,
    forget_identity, guard_identity, witness_user,
};
pub use revision::Revision;

/// The names that the members of Pointsman's own etcd use. Paths are below /etc/pointsman, and
/// those without an extension have a `.pem` and a `.key`.
pub mod etcd_files {
    /// What a member shows its clients.
    pub const SERVER: &str = "etcd/server";
    /// What a member shows the other members.
    pub const PEER: &str = "etcd/peer";
    /// The CA of the other members.
    pub const PEER_CA: &str = "etcd/peer-ca.pem";
    /// The login of etcd's user `root`.
    pub const ADMINISTRATOR: &str = "etcd/administrator";
    /// The user of all sites but a witness.
    pub const SITE_USER: &str = "site";
}
