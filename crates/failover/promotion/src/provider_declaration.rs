//! The interface to a provider, as plain data: the role that it declares for a region, and how that
//! can be changed.

/// A provider's record of one region. The provider brings the region's server into the declared
/// role some time later.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Declaration {
    /// The region's name in the provider's topology.
    pub name: String,
    /// The name of the primary.
    pub primary: String,
    /// The name that the region replicates from unless it is the primary.
    pub source: String,
    /// All names that this record can refer to.
    pub peers: Vec<String>,
    /// Differs after every change. A change is applied only to the version that it was decided on.
    pub version: String,
    /// The database's system identifier, if the provider reports it.
    pub system: Option<u64>,
    /// The provider is demoting the server.
    pub is_demoting: bool,
    /// A promotion happens only if the server matches a token, which it may never do.
    pub requires_token: bool,
    /// The proof of the region's last demotion, which may be long ago.
    pub token: Option<DemotionToken>,
    /// Why the provider would refuse any change.
    pub unchangeable: Option<String>,
    /// Why the provider would not promote the server.
    pub unpromotable: Option<String>,
    /// Why it would issue no demotion token.
    pub undemotable: Option<String>,
    /// The number of instances that it restarts, one after the other, to complete a promotion. The
    /// primary is the last.
    pub restarts: u32,
    /// What a readiness test reports.
    pub notes: Vec<String>,
}

/// A provider's proof that a primary was shut down cleanly, and starts only as a standby.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DemotionToken {
    /// The timeline that has ended.
    pub timeline: u32,
    /// Where its last record begins.
    pub last_record: u64,
    /// The token in the provider's format.
    pub text: String,
}

/// A request to a provider about one region. Each can be repeated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProviderChange {
    /// Shut the writer down, issue a token, and follow the successor with this name.
    SwitchOver(String),
    /// Become the primary at the end of the log that this token proves.
    Promote(String),
    /// Become the primary now.
    Force,
    /// Give way to the primary with this name, and become a standby of no server. That server
    /// accepts no writes, keeps its commits and lets them be counted. With a source, it might
    /// replay another timeline over them.
    Fence(String),
    /// Replicate from the primary with this name.
    Rejoin(String),
}

impl Declaration {
    /// Whether the server is a primary, or will become one.
    pub fn is_primary(&self) -> bool {
        self.primary == self.name
    }

    /// The name of another region in this record: `preferred` if the record has it, and otherwise
    /// the last one.
    pub(crate) fn other_peer(&self, preferred: Option<&str>) -> Option<&String> {
        let mut others = self.peers.iter().filter(|peer| **peer != self.name);
        let found = others.clone().find(|peer| Some(peer.as_str()) == preferred);
        found.or_else(|| others.next_back())
    }

    /// Whether it is the result of [`ProviderChange::Fence`].
    pub fn is_fenced(&self) -> bool {
        !self.is_primary() && self.source == self.name
    }
}
