//! Assigns clients to classes: clients that one policy treats alike are of one class.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;

use pointsman_base::Prefix;

use super::embed::{EMBEDDINGS, embedding_runs};
use super::facts::NetworkFacts;
use super::runs::Runs;
use super::trie::{Trie, VALUE_MAX};
use super::world::GeoWorld;

/// Maximum number of classes per policy, because class numbers are `u16`.
pub const CLASSES_MAX: usize = 1 << 16;
/// Values of the IPv6 trie from here on stand for embeddings, not for classes.
const EMBEDDED: u32 = CLASSES_MAX as u32;
const _: () = assert!(EMBEDDED + EMBEDDINGS.len() as u32 - 1 <= VALUE_MAX);

/// The class of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClientClass {
    /// The number of the class, from 0.
    pub number: u16,
    /// The length of the widest network around the client where every address is of this class: the
    /// scope of RFC 7871 §7.2.1. Such networks are equal or disjoint, as caches require.
    pub scope: u8,
}

/// Why the classes could not be built.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClassesError {
    /// More than [`CLASSES_MAX`].
    #[error(
        "clients fall into more than {CLASSES_MAX} classes: use fewer regions or less detailed geo \
         data"
    )]
    TooMany,
    /// More networks than can be kept.
    #[error("the classes have too many networks: use fewer regions or less detailed geo data")]
    TooBig,
}

/// Which class each client belongs to. A lookup neither allocates nor fails.
#[derive(Clone, Debug)]
pub struct Classes {
    v4: Trie,
    v6: Trie,
}

impl Classes {
    /// Makes a class for each distinct key of the facts in `world`; also returns the keys, by
    /// number of their class.
    ///
    /// # Errors
    /// [`ClassesError::TooMany`], [`ClassesError::TooBig`].
    pub fn build<K: Hash + Eq + Clone>(
        world: &GeoWorld,
        mut key: impl FnMut(&NetworkFacts) -> K,
    ) -> Result<(Self, Vec<K>), ClassesError> {
        let mut keys = Vec::new();
        let mut numbers: HashMap<K, u32> = HashMap::new();
        let mut of_facts = Vec::with_capacity(world.facts().len());
        for facts in world.facts() {
            let key = key(facts);
            let next = keys.len();
            let number = *numbers.entry(key).or_insert_with_key(|key| {
                keys.push(key.clone());
                next as u32
            });
            if next >= CLASSES_MAX && keys.len() > CLASSES_MAX {
                return Err(ClassesError::TooMany);
            }

            of_facts.push(number);
        }

        let v4 = world.v4.map(|facts| of_facts[facts as usize]);
        let v6 = world.v6.map(|facts| of_facts[facts as usize]);
        let v6 = with_embeddings(&v6, &v4);
        let too_big = |_| ClassesError::TooBig;
        let classes = Self {
            v4: Trie::build(&v4).map_err(too_big)?,
            v6: Trie::build(&v6).map_err(too_big)?,
        };
        Ok((classes, keys))
    }

    /// The class of a client, given by its address or by as much of the address as is known. A
    /// network that spans several classes has the class of its first address; the scope is then
    /// narrower than the network.
    pub fn lookup(&self, client: &Prefix) -> ClientClass {
        match client.first() {
            IpAddr::V4(v4) => self.find_v4(v4.to_bits()),
            IpAddr::V6(v6) => {
                let address = v6.to_bits();
                let (value, scope) = self.v6.find(address);
                match value.checked_sub(EMBEDDED) {
                    None => ClientClass {
                        number: value as u16,
                        scope,
                    },
                    Some(which) => {
                        let embedding = &EMBEDDINGS[which as usize];
                        let inner = self.find_v4(embedding.inner(address));
                        ClientClass {
                            scope: embedding.skip + inner.scope,
                            ..inner
                        }
                    }
                }
            }
        }
    }

    fn find_v4(&self, address: u32) -> ClientClass {
        let (number, scope) = self.v4.find(u128::from(address) << 96);
        ClientClass {
            number: number as u16,
            scope,
        }
    }

    /// Size in memory, in bytes.
    pub fn size(&self) -> usize {
        self.v4.size() + self.v6.size()
    }
}

/// Marks the IPv6 ranges that contain IPv4 addresses, so that the IPv4 address is looked up
/// instead. If all of IPv4 is one class, the ranges get that class right away.
fn with_embeddings(v6: &Runs<u128>, v4: &Runs<u32>) -> Runs<u128> {
    const NONE: u32 = 0;
    let whole = (v4.len() == 1).then(|| v4.value(0));
    v6.overlay(&embedding_runs(), |class, embedding| match embedding {
        NONE => class,
        number => whole.unwrap_or(EMBEDDED + number - 1),
    })
}
