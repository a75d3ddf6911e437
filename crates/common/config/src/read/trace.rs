//! Asks a type what it would read, by running its `Deserialize` without a file.
//!
//! Each run follows a path of positions into the type, puts one question to the part that it
//! arrives at, and returns the answer as its error.

use std::any::type_name;
use std::fmt;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde::forward_to_deserialize_any;

use super::tree::{BESIDE, HANDED, NODE, PLACED};
use crate::yaml::{Node, Value};

/// What to find out about a part of a type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Question {
    /// What it reads.
    Kind,
    /// Whether a struct can be read without this key.
    Without(&'static str),
    /// Whether a struct can be read with a key that it does not know.
    UnknownKey,
    /// Whether an option can be read from an empty value.
    Null,
    /// Nothing: it gets a value that it accepts.
    Sample,
}

#[derive(Debug)]
pub(crate) enum Answer {
    Kind(Kind),
    Accepted,
    Refused,
}

/// What a part of a type reads. Positions number the keys of a struct, the variants of an enum and
/// the halves of a [`Beside`](super::Beside). The content of an option, list or map is at position
/// 0.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Bool,
    /// A whole number up to this one.
    Whole(u64),
    Number,
    /// A text, with the name of the Rust type that it becomes.
    Text(&'static str),
    /// Anything, with the name of the Rust type that it becomes.
    Any(&'static str),
    Unit,
    Option,
    List,
    Map,
    Struct(&'static str, &'static [&'static str]),
    Enum(&'static str, &'static [&'static str]),
    Beside,
}

/// Puts a question to the part of `T` at `path`.
pub(crate) fn ask<T: DeserializeOwned>(path: &[usize], question: Question) -> Answer {
    T::deserialize(Tracer { path, question })
        .err()
        .unwrap_or(Answer::Accepted)
}

/// The keys of a struct. Other types have none.
pub fn keys_of<T: DeserializeOwned>() -> &'static [&'static str] {
    match ask::<T>(&[], Question::Kind) {
        Answer::Kind(Kind::Struct(_, keys)) => keys,
        _ => &[],
    }
}

#[derive(Clone, Copy)]
struct Tracer<'a> {
    path: &'a [usize],
    question: Question,
}

const SAMPLE: Tracer<'static> = Tracer {
    path: &[],
    question: Question::Sample,
};

impl Tracer<'_> {
    /// Ends the run if this is the part whose kind is asked for.
    fn is(self, kind: Kind) -> Result<(), Answer> {
        if self.path.is_empty() && self.question == Question::Kind {
            Err(Answer::Kind(kind))
        } else {
            Ok(())
        }
    }

    /// The next position on the path, and the tracer for the part there.
    fn next(self) -> Option<(usize, Self)> {
        self.path
            .split_first()
            .map(|(position, path)| (*position, Self { path, ..self }))
    }

    /// Ends the run if this part was asked whether it accepts something.
    fn answer<T>(self, read: Result<T, Answer>) -> Result<T, Answer> {
        let value = read?;
        if self.question == Question::Sample {
            Ok(value)
        } else {
            Err(Answer::Accepted)
        }
    }
}

type Pairs<'de, 'a> = MapDeserializer<'de, std::vec::IntoIter<(&'static str, Tracer<'a>)>, Answer>;

macro_rules! whole_numbers {
    ($($name:ident $max:expr;)*) => {$(
        fn $name<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
            self.is(Kind::Whole($max.into()))?;
            visitor.visit_u64(1)
        }
    )*};
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Answer;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Any(type_name::<V::Value>()))?;
        visitor.visit_u64(1)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Bool)?;
        visitor.visit_bool(true)
    }

    whole_numbers! {
        deserialize_u8 u8::MAX; deserialize_u16 u16::MAX; deserialize_u32 u32::MAX; deserialize_u64 u64::MAX;
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Number)?;
        visitor.visit_f64(1.0)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Text(type_name::<V::Value>()))?;
        // Valid as a duration, a path and a domain name.
        visitor.visit_str("1s")
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Unit)?;
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Option)?;
        if self.path.is_empty() && self.question == Question::Null {
            return self.answer(visitor.visit_none());
        }
        visitor.visit_some(self.next().map_or(SAMPLE, |(_, inner)| inner))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Answer> {
        if name == NODE {
            self.is(Kind::Any(type_name::<Node>()))?;
        }
        if name == NODE || name == PLACED {
            HANDED.set(Some(Node::nowhere(Value::Null)));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::List)?;
        visitor.visit_seq(SeqDeserializer::new(
            self.next().map(|(_, item)| item).into_iter(),
        ))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Answer> {
        self.is(Kind::Map)?;
        visitor.visit_map(MapDeserializer::new(
            self.next().map(|(_, value)| (SAMPLE, value)).into_iter(),
        ))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, Answer> {
        if name != BESIDE {
            return self.deserialize_any(visitor);
        }

        self.is(Kind::Beside)?;
        let mut halves = [SAMPLE; 2];
        if let Some((position, half)) = self.next() {
            halves[position] = half;
        }

        visitor.visit_seq(SeqDeserializer::new(halves.into_iter()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Answer> {
        self.is(Kind::Struct(name, keys))?;
        self.answer(visitor.visit_map(pairs(self, keys)))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Answer> {
        self.is(Kind::Enum(name, variants))?;
        let (position, body) = self.next().unwrap_or((0, SAMPLE));
        let variant = Pairs::new(vec![(variants[position], body)].into_iter());
        visitor.visit_enum(MapAccessDeserializer::new(variant))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 f32 char bytes byte_buf unit_struct tuple identifier ignored_any
    }
}

/// The mapping that a struct with these keys gets.
fn pairs<'de, 'a>(tracer: Tracer<'a>, keys: &[&'static str]) -> Pairs<'de, 'a> {
    let pairs = if let Some((position, value)) = tracer.next() {
        vec![(keys[position], value)]
    } else {
        let given = keys
            .iter()
            .copied()
            .filter(|key| tracer.question != Question::Without(key));
        let unknown = (tracer.question == Question::UnknownKey).then_some("?");
        given.chain(unknown).map(|key| (key, SAMPLE)).collect()
    };
    Pairs::new(pairs.into_iter())
}

impl IntoDeserializer<'_, Answer> for Tracer<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl de::Error for Answer {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Refused
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for Answer {}
