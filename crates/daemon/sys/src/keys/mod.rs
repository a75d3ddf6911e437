//! Key files: a directory per zone, with one file per private key, and one for the state of all
//! keys.
//!
//! ```text
//! keys/gtm.example.com/          0700
//!   keys.json                    state of each key, and since when; no secrets
//!   13-55648.pem                 0600: PKCS#8, as openssl reads and writes it
//!   lock                         locked while a process changes the keys
//! ```
//! Beside the store lies `signed_zones.json`, which says for which zones there must be keys.
//!
//! Every file is written under a temporary name, and renamed when it is complete and on disk. Files
//! belong to the owner of the directory, even if root created them: the daemon must be able to read
//! what `sudo pointsman keys roll` has made.

mod directory;
pub(super) mod files;
mod known;
mod pem;
mod prepare;
mod volume;

pub use directory::{KeyDirectory, signing_key, zone_keys};
pub use prepare::{
    FIND_KEYS, SteppedKeys, forget_lost_keys, lost, may_make_first_keys, signed_zones, step_keys,
    zones_without_keys,
};
pub(super) use prepare::{check_dropped, load_keys, prepare_keys};
pub use volume::restore_key_permissions;
