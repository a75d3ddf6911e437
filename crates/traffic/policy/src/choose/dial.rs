//! Dials: shares of traffic that replace a service's policy.

use std::collections::BTreeMap;

use pointsman_base::{Expiry, RegionId, Token};

use crate::{Pick, Scene, StickyPick, Tree};

/// The shares of traffic that a workflow or an operator has set.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Dial {
    /// Region names and their shares; a region that is not listed gets none.
    pub shares: BTreeMap<String, u32>,
    /// The token of the call that set the dial; calls with an older token are refused.
    pub token: Token,
    /// Who set the dial: an execution and its stage, or an operator.
    pub by: String,
    /// Reason given for the dial.
    pub reason: String,
    /// When the dial ends and the policy decides again. If `None`, the dial lasts until an operator
    /// releases it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Expiry>,
}

impl Dial {
    /// This dial without shares, so that the policy decides. The fencing token is kept, so that an
    /// older call is still refused.
    #[must_use]
    pub fn released(&self) -> Self {
        Self {
            shares: BTreeMap::new(),
            expires: None,
            ..self.clone()
        }
    }

    /// The share of a region; 0 if it is not listed.
    pub fn share(&self, region: &str) -> u32 {
        self.shares.get(region).copied().unwrap_or(0)
    }
}

/// Divides the clients by the dial, among those of `regions` that have a share and may serve.
/// Returns `None` if there is no dial or no such region.
pub(super) fn pick_by_dial(
    regions: &[RegionId],
    tree: &Tree,
    scene: &Scene<'_>,
    may_serve: impl Fn(RegionId) -> bool,
) -> Option<Pick> {
    let dial = scene.dial?;

    let mut shares = Vec::new();
    for &region in regions {
        let share = dial.share(scene.regions.name(region));
        if share > 0 && may_serve(region) {
            shares.push((region, share));
        }
    }

    pick_by_shares(shares, tree)
}

/// Divides the clients among regions by these shares; `None` if there are no shares.
///
/// The region is drawn at random for each query, unless the policy is `sticky` and has each of the
/// regions as a direct part. In that case a client always gets the same region.
pub(super) fn pick_by_shares(shares: Vec<(RegionId, u32)>, tree: &Tree) -> Option<Pick> {
    if shares.is_empty() {
        return None;
    }

    match sticky_with_shares(&shares, tree) {
        Some(sticky) => Pick::sticky(sticky),
        None => Some(Pick::One(shares)),
    }
}

/// The `sticky` policy with these shares in place of its weights. Returns `None` if the policy is
/// not `sticky`, or if one of the regions is not a direct part of it.
fn sticky_with_shares(shares: &[(RegionId, u32)], tree: &Tree) -> Option<StickyPick> {
    let Tree::Sticky {
        among,
        prefix,
        salt,
    } = tree
    else {
        return None;
    };

    let mut parts = Vec::new();
    for &(region, share) in shares {
        let (name_hash, ..) = among
            .iter()
            .find(|(_, _, part)| *part == Tree::Region(region))?;
        parts.push((*name_hash, share, Pick::certain(region)));
    }

    Some(StickyPick {
        among: parts,
        prefix: *prefix,
        salt: *salt,
    })
}
