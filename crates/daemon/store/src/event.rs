//! What the writer thread reports about batches.

/// Identifies a batch that was submitted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct BatchTicket(pub u64);

/// What the writer reports to the owner, from its own thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriterEvent {
    /// A batch is durable.
    Stored {
        /// Ticket of the batch.
        ticket: BatchTicket,
        /// The index of its first record; the others follow without gaps.
        first: u64,
    },
    /// Nothing of a batch is durable, nor will be. All further batches fail too, until
    /// [`resume`](crate::EmbeddedStore::resume) is called, so that no batch gets ahead of an
    /// earlier one. If the file's pages are damaged, everything fails until another process opens
    /// the store.
    Failed {
        /// Ticket of the batch.
        ticket: BatchTicket,
        /// Reason shown to operators.
        why: String,
    },
    /// The file cannot be reopened to find out whether a batch was stored. The writer keeps trying;
    /// until it succeeds there is no answer.
    Trouble {
        /// Reason shown to operators.
        why: String,
    },
    /// The file could be opened again.
    Recovered,
}
