//! The obligation to reopen a writer that has restarted.
//!
//! Unlike a promotion, it claims no cluster, starts no cooldown and is not recorded as a move.
//! Unlike other obligations, it gets one call: the agent settles it, whether or not the server
//! accepts writes afterwards.

use crate::{DatabaseNode, DatabaseOp, DatabaseRole, Op, Owed, OwedFence, Reopening};

impl DatabaseOp {
    /// The obligation to reopen `node`.
    ///
    /// Earlier releases read it as the fence of a region that has no server, so they change
    /// nothing.
    pub fn reopening_obligation(&self, node: &DatabaseNode, reopening: Reopening) -> Owed {
        let region = format!("{} (restart)", node.region);
        let owed = OwedFence {
            within: Some(node.region.clone()),
            reopens: Some(reopening),
            ..OwedFence::default()
        };
        let op = Self {
            role: DatabaseRole::Reader,
            region: region.clone(),
            owed: Some(owed.into()),
            ..self.planned()
        };

        let what = format!(
            "let the restarted writer of `{}` in {} accept writes again",
            self.cluster,
            self.name_of(node)
        );
        Owed {
            region,
            what,
            op: Op::Database(op),
        }
    }

    /// What the operation reopens, if it is such an obligation.
    pub fn reopening(&self) -> Option<&Reopening> {
        self.owed.as_ref()?.reopens.as_ref()
    }
}

impl Owed {
    /// The cluster whose restarted writer the obligation reopens.
    pub(crate) fn reopened_cluster(&self) -> Option<&str> {
        let op = self.op.database()?;
        op.reopening().map(|_| op.cluster.as_str())
    }
}
