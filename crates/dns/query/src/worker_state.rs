//! State that an answering thread keeps from one query to the next.

use fastrand::Rng;

use super::counts::Counts;
use super::limit::Limiter;
use super::online_signer::OnlineSigner;
use super::tally::SheetWriter;

/// Everything that changes while queries are answered. Each thread has its own; only the accounts
/// of the rate limit are shared, without locks.
#[derive(Debug)]
pub struct WorkerState {
    /// Random numbers for policies and for the order of addresses.
    pub rng: Rng,
    /// The thread's counters.
    pub counts: Counts,
    /// The thread's counters of answers by service and region.
    pub tally: SheetWriter,
    /// Makes the signatures that depend on the question.
    pub signer: OnlineSigner,
    /// Seconds since 1970-01-01 UTC. The thread sets it once for many queries, which is precise
    /// enough for cookies and rate limits. It wraps around in 2106, and comparisons allow for that.
    pub now: u32,
    /// The rate limit over UDP. If several threads answer, each has a clone of the same one.
    pub limiter: Limiter,
    /// The last message was a dynamic update, which the control loop answers.
    pub is_update: bool,
}

impl WorkerState {
    /// The state of a thread that has not answered anything yet.
    pub fn new(mut rng: Rng, now: u32) -> Self {
        let signer = OnlineSigner::new(&mut rng);
        Self {
            rng,
            counts: Counts::default(),
            tally: SheetWriter::default(),
            signer,
            now,
            limiter: Limiter::default(),
            is_update: false,
        }
    }
}
