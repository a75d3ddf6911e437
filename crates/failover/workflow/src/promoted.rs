//! A promotion that has happened, whether or not its stage has completed, and the obligations that
//! follow from it.

use pointsman_config::HostPort;

use super::{DatabaseOp, DatabaseRole, Lowered, Op, Owed, OwedFence};
use crate::call::Promoted;

impl Owed {
    /// The obligations that a promotion leaves. They are built from its operation, so an agent
    /// can only name servers.
    pub fn left_by(promotion: &DatabaseOp, promoted: &Promoted) -> Vec<Self> {
        let fence = OwedFence {
            promotion: promoted.token,
            took_over: promoted.took_over.clone(),
            ..OwedFence::default()
        };

        let mut obligations = Vec::new();
        for node in &promotion.nodes {
            if promoted.unfenced.contains(&node.target.address) {
                obligations.push(Self::fence_of(promotion, node, fence.clone()));
            }
        }
        if let Some(lowered) = &promoted.lowered {
            obligations.extend(Self::restoration(promotion, lowered.clone()));
        }

        obligations
    }

    /// The obligation to restore the durability that a promotion has lowered.
    ///
    /// Earlier releases read it as the fence of a region that has no server, so they keep it open
    /// and change nothing.
    pub fn restoration(promotion: &DatabaseOp, lowered: Lowered) -> Option<Self> {
        let node = promotion.candidate()?;
        let name = promotion.name_of(node);

        let region = format!("{} (durability)", promotion.region);
        let owed = OwedFence {
            within: Some(promotion.region.clone()),
            restores: Some((node.target.address.clone(), lowered)),
            ..OwedFence::default()
        };
        let op = DatabaseOp {
            role: DatabaseRole::Reader,
            region: region.clone(),
            owed: Some(owed.into()),
            ..promotion.planned()
        };

        let description = format!(
            "restore synchronous replication of `{}` on {name} once a standby has caught up",
            promotion.cluster
        );
        Some(Self {
            region,
            what: description,
            op: Op::Database(op),
        })
    }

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
