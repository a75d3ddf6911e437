//! Compatibility with commit fe94a44 in the middle of a database failover: see `tests/released/README.md`.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod mixed;
mod samples;
