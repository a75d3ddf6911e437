//! Keys and signatures of signed zones (DNSSEC, RFC 4033–4035), all in memory.
//!
//! A [`SigningKey`] makes signatures, and its own DNSKEY and DS records (`key`). [`ZoneKeys`] are what a
//! signer needs to know of a zone's keys at one moment: which are published, which sign what, and which the
//! parent is asked to point at (`zone_keys`). The operator's settings for keys are a [`KeyPolicy`]
//! (`policy`). The stored state of each key (`life`) changes with time, and with what is seen at the parent
//! (`rollover`). The parent's DS records are compared with the keys (`parent`), and a [`ZoneView`] shows all
//! of it (`view`). Key files are read by `sys`; sites can share them (`shared`). A [`Signer`] signs sets of records (`rrset`), and NSEC
//! records prove what does not exist (`nsec`).

mod kept;
mod key;
mod life;
mod nsec;
mod parent;
mod policy;
mod rollover;
mod rrset;
mod validity;
mod shared;
#[cfg(test)]
mod tests;
mod view;
mod zone_keys;

pub use kept::{Kept, Made};
pub use key::{Algorithm, Flags, KeyError, Pkcs8, SIGNATURE_OCTETS, Signature, SigningKey};
pub use life::{KEPT_AFTER_REMOVAL, KeyRecord, KeyState, Life, Refused, Turn, Unsign, Wait, WaitFor};
pub use nsec::{NXNAME_BITMAP, push_bitmap, push_nsec};
pub use parent::{ParentSays, ParentView};
pub use policy::{KeyPolicy, Layout, Lifetimes, Role, Timing};
pub use rollover::KeyRing;
pub use rrset::{Account, SetName, Signer};
pub use shared::{KeyBundle, KeyCipher, KeyMark, KeySync, SharedKeys};
pub use validity::{SignatureTimes, Validity};
pub use view::{KeyView, ZoneView};
pub use zone_keys::{KeyUse, ZoneKeys, ZoneKeysError};
