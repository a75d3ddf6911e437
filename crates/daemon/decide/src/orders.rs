//! An operator's order: permission, preview, repetition and reply.

pub(crate) mod idempotency;
pub(crate) mod permissions;
pub(crate) mod preview;
pub(crate) mod reply;
