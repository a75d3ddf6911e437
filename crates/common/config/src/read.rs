//! Reads a tree of YAML into a type, or reports every error at once.
//!
//! The types derive `Deserialize`. Serde stops at the first invalid value, so the reader works in
//! rounds: it records the error, removes the value from the tree, and reads the rest again, until
//! what is left is valid. A key that is missing only because it was removed is not reported again.

mod fault;
mod guesses;
#[cfg(test)]
mod tests;
pub(crate) mod trace;
mod tree;

use std::borrow::Cow;
use std::fmt;

use pointsman_base::{Diagnostics, SourceSpan};
use serde::de::{self, DeserializeOwned, Deserializer, MapAccess, SeqAccess, Visitor};

use self::fault::PathSegment;
pub use self::trace::keys_of;
use self::tree::{At, BESIDE, HANDED, NODE, PLACED};
use super::yaml::{Node, Value};

/// Rounds before the reader gives up: a file with more errors is probably not a configuration file.
const ROUNDS_MAX: usize = 60;

/// Reads a type from a tree. `None` if nothing usable is left of it.
pub fn read<T: DeserializeOwned>(node: &Node, diagnostics: &mut Diagnostics) -> Option<T> {
    let mut tree = Cow::Borrowed(node);
    let mut cut: Vec<SourceSpan> = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let mut fault = match T::deserialize(At { node: &tree }) {
            Ok(value) => return Some(value),
            Err(fault) => fault,
        };
        let place = fault.place.clone().unwrap_or_else(|| tree.place.clone());

        // Missing because it was cut out in an earlier round, and so already reported.
        let reported = fault.missing && cut.contains(&place);
        fault.path.reverse();
        if !reported {
            let (keys, found) = follow(&tree, &fault.path);
            let help = guesses::help(&keys, found)
                .map(str::to_owned)
                .or(fault.help);
            if guesses::is_secret(&keys, found) {
                fault.message = "expected a mapping, found a text".to_owned();
                fault.secret = true;
            }

            let diagnostic = diagnostics.error(&place, fault.message).maybe_help(help);
            if fault.secret {
                diagnostic.secret();
            }
        }

        let parent = cut_out(tree.to_mut(), &fault.path)?;
        cut.push(parent);
    }

    diagnostics.error(
        &node.place,
        "too many errors; the rest of this part was not read",
    );
    None
}

/// The keys on a path through the tree, and the value at its end.
fn follow<'a>(mut at: &'a Node, path: &[PathSegment]) -> (Vec<&'a str>, &'a Value) {
    let mut keys = Vec::new();
    for segment in path {
        let next = match (segment, &at.value) {
            (PathSegment::Key(position), Value::Map(entries)) => entries
                .get(*position)
                .map(|(key, node)| (Some(key.text.as_str()), node)),
            (PathSegment::Item(position), Value::List(items)) => {
                items.get(*position).map(|node| (None, node))
            }
            _ => None,
        };

        let Some((key, node)) = next else { break };
        keys.extend(key);
        at = node;
    }

    (keys, &at.value)
}

/// Cuts a value out of the tree and returns the place of the mapping or list that held it. `None`
/// if it is the root.
fn cut_out(tree: &mut Node, path: &[PathSegment]) -> Option<SourceSpan> {
    let (last, way) = path.split_last()?;
    let mut at = tree;
    for segment in way {
        at = match (segment, &mut at.value) {
            (PathSegment::Key(position), Value::Map(entries)) => &mut entries.get_mut(*position)?.1,
            (PathSegment::Item(position), Value::List(items)) => items.get_mut(*position)?,
            _ => return None,
        };
    }

    let place = at.place.clone();
    match (last, &mut at.value) {
        (PathSegment::Key(position), Value::Map(entries)) if *position < entries.len() => {
            drop(entries.remove(*position));
        }
        (PathSegment::Item(position), Value::List(items)) if *position < items.len() => {
            drop(items.remove(*position));
        }
        _ => return None,
    }

    Some(place)
}

/// A value together with its place, for errors that only show when several values are compared. In
/// the file it is written like the value alone.
#[derive(Clone, Debug)]
pub struct Placed<T> {
    /// The value.
    pub value: T,
    /// Where the value is in the file.
    pub place: SourceSpan,
}

impl<T> std::ops::Deref for Placed<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.value
    }
}

/// A mapping from names to things of one kind, in the order of the file.
#[derive(Clone, Debug)]
pub struct Entries<T>(pub Vec<(Placed<String>, T)>);

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Entries<T> {
    /// Names and things, in order.
    pub fn iter(&self) -> std::slice::Iter<'_, (Placed<String>, T)> {
        self.0.iter()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Two types that are read from one mapping: the keys that all things of a kind share, and those of
/// this one's own. Each type takes the keys that it knows; a key that neither knows is an error.
#[derive(Clone, Debug)]
pub struct Beside<S, T> {
    /// What all things of the kind have.
    pub shared: S,
    /// What this one has besides.
    pub own: T,
}

impl<'de, T: de::Deserialize<'de>> de::Deserialize<'de> for Placed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Inner<T>(std::marker::PhantomData<T>);
        impl<'de, T: de::Deserialize<'de>> Visitor<'de> for Inner<T> {
            type Value = Placed<T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a value")
            }
            fn visit_newtype_struct<D: Deserializer<'de>>(
                self,
                deserializer: D,
            ) -> Result<Placed<T>, D::Error> {
                let place = handed::<D::Error>()?.place;
                Ok(Placed {
                    value: T::deserialize(deserializer)?,
                    place,
                })
            }
        }

        deserializer.deserialize_newtype_struct(PLACED, Inner(std::marker::PhantomData))
    }
}

impl<'de> de::Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Whole;
        impl<'de> Visitor<'de> for Whole {
            type Value = Node;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a value")
            }
            fn visit_newtype_struct<D: Deserializer<'de>>(self, _: D) -> Result<Node, D::Error> {
                handed()
            }
        }

        deserializer.deserialize_newtype_struct(NODE, Whole)
    }
}

fn handed<E: de::Error>() -> Result<Node, E> {
    HANDED
        .take()
        .ok_or_else(|| E::custom("places are only known to the configuration reader"))
}

impl<'de, T: de::Deserialize<'de>> de::Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Each<T>(std::marker::PhantomData<T>);
        impl<'de, T: de::Deserialize<'de>> Visitor<'de> for Each<T> {
            type Value = Entries<T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping from names")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Entries<T>, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = access.next_entry()? {
                    entries.push(entry);
                }
                Ok(Entries(entries))
            }
        }

        deserializer.deserialize_map(Each(std::marker::PhantomData))
    }
}

impl<'de, S: de::Deserialize<'de>, T: de::Deserialize<'de>> de::Deserialize<'de> for Beside<S, T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Both<S, T>(std::marker::PhantomData<(S, T)>);
        impl<'de, S: de::Deserialize<'de>, T: de::Deserialize<'de>> Visitor<'de> for Both<S, T> {
            type Value = Beside<S, T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut halves: A) -> Result<Beside<S, T>, A::Error> {
                let lone =
                    || de::Error::custom("halves are only known to the configuration reader");
                let shared = halves.next_element()?.ok_or_else(lone)?;
                let own = halves.next_element()?.ok_or_else(lone)?;
                Ok(Beside { shared, own })
            }
        }

        deserializer.deserialize_tuple_struct(BESIDE, 2, Both(std::marker::PhantomData))
    }
}
