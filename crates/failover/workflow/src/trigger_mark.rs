//! The record of the flips that a trigger has already handled.

/// The newest flip of a region that a workflow has run for. It outlives the execution, so that no
/// flip is ever acted on twice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Mark {
    /// The workflow's name.
    pub workflow: String,
    /// The region.
    pub region: String,
    /// The region's count of flips.
    pub generation: u64,
}

impl Mark {
    /// Prefix of all keys.
    pub const PREFIX: &str = "workflow.ran/";

    /// The key under which the store keeps the mark.
    pub fn key(&self) -> String {
        format!("{}{}/{}", Self::PREFIX, self.workflow, self.region)
    }

    /// Reads a mark back from its key and value; `None` if the key belongs to something else.
    pub fn read(key: &str, value: u64) -> Option<Self> {
        let (workflow, region) = key.strip_prefix(Self::PREFIX)?.split_once('/')?;
        Some(Self {
            workflow: workflow.to_owned(),
            region: region.to_owned(),
            generation: value,
        })
    }
}
