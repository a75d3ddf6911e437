//! DNSSEC keys, key rollovers and signatures (RFC 4033–4035).
//!
//! The crate reads no files and no clock. Rollovers keep one invariant: any combination of answers
//! that caches may still hold must validate. Private keys never appear in `Debug` output, and are
//! encrypted before sites share them.
//!
//! A [`KeyRing`] holds the state of a zone's keys, and advances it according to a [`KeyPolicy`] and
//! the DS records at the parent. The ring yields [`ZoneKeys`]: which keys are published, which
//! sign, and which the parent should refer to. A [`Signer`] signs record sets with those keys. A
//! [`ZoneKeysView`] shows the state to operators.

mod kept;
mod key;
mod life;
mod nsec;
mod parent;
mod policy;
mod reconcile;
mod rollover;
mod rrset;
mod shared;
#[cfg(test)]
mod tests;
mod validity;
mod view;
mod zone_keys;

pub use kept::{CachedSignature, SignatureCache};
pub use key::{Algorithm, Flags, KeyError, Pkcs8, SIGNATURE_OCTETS, Signature, SigningKey};
pub use life::{
    KEPT_AFTER_REMOVAL, KeyRecord, KeyRefusal, KeyState, KeyTransition, KeyWait, Life, Unsign,
    WaitFor,
};
pub use nsec::{NXNAME_BITMAP, push_bitmap, push_nsec};
pub use parent::{ParentDsSets, ParentView};
pub use policy::{KeyPolicy, Layout, Lifetimes, Role, Timing};
pub use rollover::KeyRing;
pub use rrset::{Account, SetName, Signer};
pub use shared::{KeyBundle, KeyCipher, KeyMark, KeySync, SharedKeys};
pub use validity::{SignatureTimes, Validity};
pub use view::{KeyView, ZoneKeysView};
pub use zone_keys::{KeyUse, ZoneKeys, ZoneKeysError};
