//! Groups clients so that neither configuration distinguishes those of one group.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::rc::Rc;

use pointsman_base::{Prefix, listed};
use pointsman_geo::{GeoWorld, NetworkFacts};
use pointsman_policy::{Audience, UNKNOWN};
use serde::{Deserialize, Serialize};

/// The name of the place of clients that no list or database knows.
const UNLISTED: &str = "unlisted networks";

/// Some of the clients.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Clients {
    /// The labels of their networks, or else their countries. Other clients may be in the same
    /// places.
    pub places: BTreeSet<String>,
    /// One network for each way in which the policies treat these clients.
    pub examples: Vec<Prefix>,
}

impl Clients {
    pub(crate) fn add(&mut self, more: &Self) {
        self.places.extend(more.places.iter().cloned());
        self.examples.extend(&more.examples);
    }
}

impl fmt::Display for Clients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "clients in {}",
            listed(&self.places.iter().collect::<Vec<_>>())
        )?;
        self.examples
            .first()
            .map_or(Ok(()), |example| write!(f, " (such as {example})"))
    }
}

/// The clients by their classes under the old and the new policy of a service.
pub(crate) type ByClass = BTreeMap<[u16; 2], Clients>;

/// All clients, grouped by what the old and the new geo data know about them.
pub(crate) struct Groups<'a> {
    worlds: [&'a GeoWorld; 2],
    /// One network of each group.
    networks: Vec<Prefix>,
    /// Most services share their audiences, and a detailed database has many groups.
    known: RefCell<HashMap<[Option<*const Audience>; 2], Rc<ByClass>>>,
}

impl<'a> Groups<'a> {
    pub(crate) fn new(old: &'a GeoWorld, new: &'a GeoWorld) -> Self {
        Self {
            worlds: [old, new],
            networks: old.joint_examples(new),
            known: RefCell::default(),
        }
    }

    /// Groups the clients by any key.
    pub(crate) fn by<K: Ord>(
        &self,
        key: impl Fn(&Prefix, [&'a NetworkFacts; 2]) -> K,
    ) -> BTreeMap<K, Clients> {
        let mut groups = BTreeMap::new();
        for network in &self.networks {
            let facts = self.worlds.map(|world| world.lookup(network.first()).facts);
            let group = groups.entry(key(network, facts));
            let group = group.or_insert_with(|| Clients {
                examples: vec![*network],
                ..Clients::default()
            });
            group.places.insert(
                place(facts[1])
                    .or_else(|| place(facts[0]))
                    .unwrap_or_else(|| UNLISTED.into()),
            );
        }

        groups
    }

    /// `None` stands for a name without a service, whose clients are all of one class.
    pub(crate) fn by_class(&self, audiences: [Option<&Audience>; 2]) -> Rc<ByClass> {
        let audiences =
            audiences.map(|audience| audience.filter(|audience| audience.trees().len() > 1));
        let mut known = self.known.borrow_mut();
        let classes = known.entry(audiences.map(|audience| audience.map(std::ptr::from_ref)));
        Rc::clone(classes.or_insert_with(|| {
            Rc::new(self.by(|network, _| {
                audiences.map(|it| it.map_or(UNKNOWN, |it| it.class_of(network).number))
            }))
        }))
    }
}

fn place(facts: &NetworkFacts) -> Option<String> {
    let code = || {
        facts
            .country
            .or(facts.continent)
            .map(|code| code.map(char::from).iter().collect())
    };
    let label = facts.networks.last().map(ToString::to_string);
    label
        .or_else(code)
        .or_else(|| facts.asn.map(|asn| format!("AS{asn}")))
}
