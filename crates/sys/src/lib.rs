//! Interfaces to the operating system: loading the configuration with its zones and keys, logging, systemd, inherited
//! sockets, and the handover to a new process.
//!
//! Loading changes nothing on disk; keys are created in a separate step ([`make_keys`]). Key files and zone copies are
//! written atomically. A zone whose file has errors keeps its previous version, and lost DNSSEC keys are never replaced
//! automatically.

mod aliases;
mod cuts;
mod descriptors;
mod file_stamps;
mod geo;
mod handover;
mod included;
mod keys;
mod load;
mod log;
mod older;
mod open_files;
mod passed;
mod read;
mod removals;
mod secrets;
mod signing;
mod systemd;
mod targets;
mod tsig;
mod zone_files;
mod zones;

pub use descriptors::raise_descriptor_limit;
pub use file_stamps::{files_of, stamps};
pub use geo::{geo_stamps, load_world};
pub use handover::{Predecessor, Succession, Successor};
pub use keys::{
    KeyDirectory, Moved, forget_lost_keys, lost as lost_keys, signed_zones, signing_key, step_keys, zone_keys,
};
pub use load::{
    control_socket, load, load_bus, load_config, load_database_host, load_to_serve, load_zone, make_keys,
    name_site, reload_zone,
};
pub use log::{Format, start as start_logging};
pub use open_files::OpenFiles;
pub use passed::PassedSockets;
pub use systemd::{Starting, Systemd};
pub use zones::keep_zones;
