//! Node views → group verdict → each region's standing.
//!
//! A probe tells facts, never a verdict ([`NodeView`]). One pure judgement per group puts the
//! facts of all voters together: first the group as a whole, then how each region stands in
//! it, because a datacenter that is cut off from a group that goes on elsewhere is the only
//! one lost.

mod absent;
#[cfg(test)]
mod bench;
mod canary;
mod case;
mod component;
mod database;
mod facts;
mod gtid;
mod horizons;
mod judge;
mod same_cluster;
mod lag;
mod memory;
mod past;
mod patroni;
mod peers;
mod quorum_loss;
mod quorum_probes;
mod raft;
mod replicas;
mod ring;
mod sentinel;
mod shards;
mod standing;
#[cfg(test)]
mod tests;
mod member_report;
mod duplicate_endpoints;
mod view;
mod words;

pub use database::{LogGap, LogMark, WriterLog};
pub use facts::{
    CanaryFacts, ComponentFacts, ComponentView, DatabaseFacts, Facts, LogEnd, PatroniFacts, PatroniMember,
    PeerFacts, RaftFacts, RedisFacts, ReplicaFacts, SentinelFacts,
};
pub use gtid::GtidSet;
pub use judge::judge;
pub use lag::{LagHistory, lags, tells_lag};
pub use memory::Memory;
pub use ring::{HostId, Replication, Ring, RingHost};
pub use shards::{Part, Scope, Shards};
pub use standing::{Evidence, Judgement, MemberReport, Standing};
pub use view::{Linearizable, LinearizableResult, NodeView, Round};
