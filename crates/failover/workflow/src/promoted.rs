//! A promotion that has happened, whether or not its stage has completed, and the obligations that
//! follow from it.

use pointsman_config::HostPort;

use super::{DatabaseOp, DatabaseRole, Op, Owed, OwedFence};
use crate::agents::database::op::Lowered;
use crate::call::Promoted;

impl DatabaseOp {
    /// The obligations that this promotion leaves. They are built from this operation, so an agent
    /// can only name servers.
    pub fn obligations(&self, promoted: &Promoted) -> Vec<Owed> {
        let fence = OwedFence {
            promotion: promoted.token,
            took_over: promoted.took_over.clone(),
            ..OwedFence::default()
        };

        let mut obligations = Vec::new();
        for node in &self.nodes {
            if promoted.unfenced.contains(&node.target.address) {
                obligations.push(self.fence_of(node, fence.clone()));
            }
        }
        if let Some(lowered) = &promoted.lowered {
            obligations.extend(self.restoration(lowered.clone()));
        }

        obligations
    }

    /// The obligation to restore the durability that this promotion has lowered.
    ///
    /// Earlier releases read it as the fence of a region that has no server, so they keep it open
    /// and change nothing.
    pub fn restoration(&self, lowered: Lowered) -> Option<Owed> {
        let node = self.candidate()?;
        let name = self.name_of(node);

        let region = format!("{} (durability)", self.region);
        let owed = OwedFence {
            within: Some(self.region.clone()),
            restores: Some((node.target.address.clone(), lowered)),
            ..OwedFence::default()
        };
        let op = Self {
            role: DatabaseRole::Reader,
            region: region.clone(),
            owed: Some(owed.into()),
            ..self.planned()
        };

        let description = format!(
            "restore synchronous replication of `{}` on {name} once a standby has caught up",
            self.cluster
        );
        Some(Owed {
            region,
            what: description,
            op: Op::Database(op),
        })
    }
}

impl Owed {
    /// The server and its setting, if the obligation restores synchronous replication.
    pub fn restores(&self) -> Option<&(HostPort, Lowered)> {
        self.fence()?.restores.as_ref()
    }

    /// Whether both obligations do the same to the same server.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        let server = |owed: &Self| owed.fence().and_then(|fence| fence.server.clone());
        self.region == other.region && server(self) == server(other)
    }
}
