//! What is served: the compiled table, dynamic updates, alias targets, and the versions that
//! secondary servers fetch.

pub(crate) mod aliases;
pub(crate) mod publisher;
pub(crate) mod serials;
pub(crate) mod updates;
