//! Turns a query into its answer, using the [`Table`](pointsman_table::Table): a pure function, and
//! the hot path.
//!
//! [`answer`] serves every transport. It reads the query in place (`wire::Query`), finds the name
//! and follows CNAMEs (`resolve`), and copies whole record sets into the caller's buffer (`reply`),
//! followed by the EDNS options (`opt`). Plain queries for addresses take a `shortcut` to the same
//! reply.
//! The state that it keeps between queries is the caller's [`WorkerState`]. It does not allocate,
//! lock or read a clock, except that it allocates for TSIG-signed queries, for online DNSSEC
//! signing and for zone differences over UDP. Zone transfers to secondary servers ([`open`]) are
//! streams of messages (`transfer`).
//!
//! Each thread counts its answers by service and region (`tally`), and the [`AnswerTotals`] adds
//! them up.

mod additional;
mod answer;
mod chaos;
mod cookie;
mod counts;
mod dnssec;
mod explain;
mod ledger;
mod limit;
mod message;
mod online_signer;
mod opt;
mod reply;
mod resolve;
mod shortcut;
mod stop;
mod tally;
mod transfer;
mod transport;
mod update;
mod walk;
mod worker_state;

pub use answer::answer;
pub use counts::{COUNTERS, Counter, Counts};
pub use ledger::{AnswerCount, AnswerTotals, Series, ServiceAnswers};
pub use limit::Limiter;
pub use online_signer::OnlineSigner;
pub use tally::{Sheet, SheetWriter};
pub use transfer::{OpenedTransfer, Outgoing, RefusedTransfer, asks_for_zone, open};
pub use transport::{Asker, Transport, UDP_PAYLOAD};
pub use update::{is_update, update_reply, update_zone};
pub use worker_state::WorkerState;
