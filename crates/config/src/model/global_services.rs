//! Which Kubernetes namespaces may declare which names.

use pointsman_base::RegionId;
use pointsman_wire::Name;

/// The rules for services that are declared as `GlobalService` objects.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GlobalServices {
    /// The regions whose clusters are watched. Each has `kubernetes`.
    pub regions: Vec<RegionId>,
    /// What namespaces may claim.
    pub claims: Vec<Claim>,
    /// The most objects of one namespace.
    pub per_namespace_max: usize,
}

/// Names that some namespaces may claim.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Claim {
    /// `*` is every namespace.
    pub namespaces: Vec<String>,
    /// A wildcard stands for all names below its parent.
    pub names: Vec<Name>,
}

impl GlobalServices {
    /// Whether a namespace may claim a name.
    pub fn allows(&self, namespace: &str, name: &Name) -> bool {
        self.claims_for(namespace, name).next().is_some()
    }

    /// The names in `claims` that allow a namespace to claim a name.
    pub fn claims_for(&self, namespace: &str, name: &Name) -> impl Iterator<Item = &Name> {
        let is_below = move |above: Name| *name != above && name.is_at_or_under(&above);
        let is_listed = move |listed: &String| listed == "*" || listed == namespace;
        let own = self.claims.iter().filter(move |claim| claim.namespaces.iter().any(is_listed));
        own.flat_map(|claim| &claim.names).filter(move |allowed| {
            *allowed == name || (allowed.is_wildcard() && allowed.parent().is_some_and(is_below))
        })
    }
}
