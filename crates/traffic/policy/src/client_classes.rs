//! Groups the clients of a service into classes that its policy treats alike, by network and
//! location.

use std::collections::HashSet;
use std::sync::Arc;

use pointsman_base::{Named, Prefix, ServiceId};
use pointsman_config::{Policy, Service, StickyPrefix};
use pointsman_geo::{Classes, ClassesError, ClientClass, GeoWorld, NetworkFacts};

use super::{Choice, Tree};

/// The class of clients about whom nothing is known.
pub const UNKNOWN: u16 = 0;

/// The classes of a service's clients, and its policy for each. Services with the same policy share
/// one `Audience`.
#[derive(Debug)]
pub struct Audience {
    /// Maps client addresses to classes; `None` if all clients are of one class.
    classes: Option<Classes>,
    /// The policy of each class; the first is for clients about whom nothing is known.
    trees: Vec<Tree>,
    /// For each class, how many leading bits of an address count as one client under a `sticky`
    /// policy; empty if no class has one.
    bound: Vec<StickyPrefix>,
}

impl Audience {
    /// Sorts the clients of one service into classes.
    ///
    /// # Errors
    /// There would be too many classes.
    pub fn new(service: &Service, world: &GeoWorld) -> Result<Self, ClassesError> {
        if !service.policy.asks_where() {
            return Ok(Self::of(
                None,
                vec![Tree::of(service, &NetworkFacts::default())],
            ));
        }
        let (classes, trees) = Classes::build(world, |facts| Tree::of(service, facts))?;
        Ok(Self::of((trees.len() > 1).then_some(classes), trees))
    }

    fn of(classes: Option<Classes>, trees: Vec<Tree>) -> Self {
        let mut bound: Vec<_> = trees.iter().map(Tree::sticky_prefix).collect();
        if bound.iter().all(|prefix| *prefix == StickyPrefix::NONE) {
            bound = Vec::new();
        }

        Self {
            classes,
            trees,
            bound,
        }
    }

    /// The audience of a service without any data on where clients are.
    pub fn unlocated(service: &Service) -> Arc<Self> {
        Arc::new(Self::of(
            None,
            vec![Tree::of(service, &NetworkFacts::default())],
        ))
    }

    /// The audiences of all services, in their order.
    ///
    /// # Errors
    /// The first service with too many classes of clients.
    pub fn of_all(
        services: &Named<ServiceId, Service>,
        world: &GeoWorld,
    ) -> Result<Vec<Arc<Self>>, (ServiceId, ClassesError)> {
        Self::of_all_reusing(services, world, std::iter::empty())
    }

    /// [`Audience::of_all`], given audiences that were built for the same world.
    ///
    /// # Errors
    /// As for [`Audience::of_all`].
    pub fn of_all_reusing<'a>(
        services: &'a Named<ServiceId, Service>,
        world: &GeoWorld,
        built: impl Iterator<Item = (&'a Service, &'a Arc<Self>)>,
    ) -> Result<Vec<Arc<Self>>, (ServiceId, ClassesError)> {
        let mut seen = HashSet::new();
        let built = built
            .filter(|(service, it)| service.policy.asks_where() && seen.insert(Arc::as_ptr(it)));
        let mut known: Vec<(&Service, Arc<Self>)> = built
            .map(|(service, it)| (service, Arc::clone(it)))
            .collect();
        let each = services.iter().map(|(id, service)| {
            // Only classes are worth sharing: nothing else takes long to build.
            if !service.policy.asks_where() {
                return Ok(Self::unlocated(service));
            }

            let same = |(other, _): &&(&Service, Arc<Self>)| {
                (&other.policy, other.steering.spill) == (&service.policy, service.steering.spill)
                    && (other.salt == service.salt || !uses_service_salt(&service.policy))
            };
            if let Some((_, audience)) = known.iter().find(same) {
                return Ok(Arc::clone(audience));
            }

            let audience = Arc::new(Self::new(service, world).map_err(|why| (id, why))?);
            known.push((service, Arc::clone(&audience)));
            Ok(audience)
        });
        each.collect()
    }

    /// The class of a client. Its ECS scope covers at least the prefix that `sticky` uses, even
    /// while only one region is left to choose: resolvers would keep that answer for the wider
    /// scope.
    #[inline]
    pub fn class_of(&self, client: &Prefix) -> ClientClass {
        let class = match &self.classes {
            None => ClientClass {
                number: UNKNOWN,
                scope: 0,
            },
            Some(classes) => classes.lookup(client),
        };

        let bound = self
            .bound
            .get(usize::from(class.number))
            .map_or(0, |prefix| prefix.bits(client));
        ClientClass {
            scope: class.scope.max(bound),
            ..class
        }
    }

    /// Whether an answer of this choice is valid only within the ECS scope of the client's class,
    /// rather than for all clients.
    pub fn narrows(&self, choice: &Choice) -> bool {
        !choice.classes.is_empty() || !self.bound.is_empty()
    }

    /// The policy of each class.
    pub fn trees(&self) -> &[Tree] {
        &self.trees
    }
}

/// Whether a `sticky` policy has no salt and so uses the service's. Equal policies then map clients
/// differently and cannot be shared.
fn uses_service_salt(policy: &Policy) -> bool {
    matches!(policy, Policy::Sticky(sticky) if sticky.salt.is_none())
        || policy.parts().any(uses_service_salt)
}
