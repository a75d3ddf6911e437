//! Hands a tree of YAML to serde, value by value.

use std::cell::RefCell;

use pointsman_base::SourceSpan;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::fault::{Fault, PathSegment, choices, unknown_key};
use crate::short;
use crate::yaml::{Key, Node, Value};

thread_local! {
    /// Carries the place of a [`Placed`], or a whole [`Node`], past serde, which knows neither: the
    /// reader puts it here right before their `Deserialize` picks it up.
    pub(super) static HANDED: RefCell<Option<Node>> = const { RefCell::new(None) };
}

pub(super) const PLACED: &str = "$pointsman::Placed";
pub(super) const NODE: &str = "$pointsman::Node";
pub(super) const BESIDE: &str = "$pointsman::Beside";

/// Reads a number in quotes as a number, too.
macro_rules! numbers {
    ($($name:ident)*) => {$(
        fn $name<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
            let Value::Text(text) = &self.node.value else { return self.deserialize_any(visitor) };
            match (text.parse::<u64>(), text.parse::<f64>()) {
                (Ok(number), _) => visitor.visit_u64(number),
                (_, Ok(number)) if number.is_finite() => visitor.visit_f64(number),
                _ => return self.deserialize_any(visitor),
            }
            .map_err(|fault: Fault| fault.at(&self.node.place))
        }
    )*};
}
#[derive(Clone, Copy)]
pub(super) struct At<'a> {
    pub node: &'a Node,
}

impl<'de> Deserializer<'de> for At<'_> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        let place = &self.node.place;
        match &self.node.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Int(value) => match u64::try_from(*value) {
                Ok(value) => visitor.visit_u64(value),
                Err(_) => visitor.visit_i64(*value),
            },
            Value::Float(value) => visitor.visit_f64(*value),
            Value::Text(text) => visitor.visit_str(text),
            Value::List(items) => visitor.visit_seq(Items {
                items,
                position: 0,
                lone: false,
            }),
            Value::Map(entries) => visitor.visit_map(Pairs {
                entries,
                position: 0,
                pass: &|_| true,
            }),
        }
        .map_err(|fault| fault.at(place))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    /// A mapping that is left empty (`checks:` and nothing after it) is an empty mapping.
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node.value {
            Value::Null => visitor.visit_map(Pairs {
                entries: &[],
                position: 0,
                pass: &|_| true,
            }),
            _ => self.deserialize_any(visitor),
        }
        .map_err(|fault| fault.at(&self.node.place))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        if matches!(self.node.value, Value::Map(_) | Value::Null) {
            return self.deserialize_map(visitor);
        }

        let place = &self.node.place;
        match short::mapping(name, self.node) {
            Some(entries) => visitor.visit_map(Pairs {
                entries: &entries,
                position: 0,
                pass: &|_| true,
            }),
            None => Err(no_mapping(self.node, fields)),
        }
        .map_err(|fault| fault.whole(place))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match self.node.value {
            Value::Null => visitor.visit_seq(Items {
                items: &[],
                position: 0,
                lone: false,
            }),
            ref value if short::is_list_of_one(value) => visitor.visit_seq(Items {
                items: std::slice::from_ref(self.node),
                position: 0,
                lone: true,
            }),
            _ => self.deserialize_any(visitor),
        }
        .map_err(|fault| fault.at(&self.node.place))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        if name == PLACED || name == NODE {
            HANDED.set(Some(if name == NODE {
                self.node.clone()
            } else {
                Node {
                    place: self.node.place.clone(),
                    value: Value::Null,
                }
            }));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let place = &self.node.place;
        match &self.node.value {
            _ if name == "SecretRef"
                && !self
                    .node
                    .keys()
                    .any(|key| variants.contains(&key.text.as_str())) =>
            {
                Err(Fault::inline_secret().at(place))
            }
            Value::Text(variant) => visitor
                .visit_enum(Variant {
                    name: variant,
                    place,
                    body: None,
                })
                .map_err(|fault| fault.at(place)),
            Value::Map(entries) => match entries.as_slice() {
                [(key, body)] => visitor.visit_enum(Variant {
                    name: &key.text,
                    place: &key.place,
                    body: Some(body),
                }),
                _ => {
                    let mut fault = Fault::new(format!(
                        "expected exactly one kind, found {} keys",
                        entries.len()
                    ));
                    fault.help = Some(format!("one of {}", choices(variants)));
                    fault.missing = entries.is_empty();
                    Err(fault.at(place))
                }
            },
            other => {
                let mut fault = Fault::new(format!("expected a kind, found {}", other.kind()));
                fault.help = Some(format!("one of {}", choices(variants)));
                Err(fault.at(place))
            }
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _len: usize,
        visitor: V,
    ) -> Result<V::Value, Fault> {
        match name {
            BESIDE => visitor.visit_seq(Halves {
                node: self.node,
                shared: None,
            }),
            _ => self.deserialize_any(visitor),
        }
    }

    numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_u8 deserialize_u16 deserialize_u32
        deserialize_u64 deserialize_f32 deserialize_f64
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.node.value {
            Value::Text(text) if text == "true" || text == "false" => {
                visitor.visit_bool(text == "true")
            }
            _ => self.deserialize_any(visitor),
        }
    }

    /// Where a text is expected, takes a number as it was written.
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        match &self.node.value {
            // The number is the value of a workflow's parameter.
            Value::Int(number) if self.node.place.text().contains("${") => {
                visitor.visit_str(&number.to_string())
            }
            Value::Float(number) if self.node.place.text().contains("${") => {
                visitor.visit_str(&number.to_string())
            }
            Value::Int(_) | Value::Float(_) if !self.node.place.text().is_empty() => visitor
                .visit_str(self.node.place.text())
                .map_err(|fault: Fault| fault.at(&self.node.place)),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        self.deserialize_str(visitor)
    }

    forward_to_deserialize_any! {
        char bytes byte_buf unit unit_struct tuple identifier ignored_any
    }
}

fn no_mapping(node: &Node, fields: &[&str]) -> Fault {
    let mut fault = Fault::new(format!("expected a mapping, found {}", node.shown()));
    let first: Vec<_> = fields
        .iter()
        .take(3)
        .map(|field| format!("{field}: …"))
        .collect();
    fault.help = (!first.is_empty()).then(|| format!("write `{{{}}}`", first.join(", ")));
    fault
}

/// Gives the same mapping to both types of a [`Beside`]: first to the shared one, then to the
/// thing's own.
struct Halves<'a> {
    node: &'a Node,
    /// The keys of the shared type, once that has been read.
    shared: Option<&'static [&'static str]>,
}

impl<'de> SeqAccess<'de> for Halves<'_> {
    type Error = Fault;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Fault> {
        let taken = self.shared;
        seed.deserialize(Half {
            node: self.node,
            taken,
            fields: &mut self.shared,
        })
        .map(Some)
    }
}

struct Half<'a> {
    node: &'a Node,
    taken: Option<&'static [&'static str]>,
    fields: &'a mut Option<&'static [&'static str]>,
}

impl<'de> Deserializer<'de> for Half<'_> {
    type Error = Fault;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Fault> {
        At { node: self.node }.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let place = &self.node.place;
        *self.fields = Some(fields);
        let entries = match &self.node.value {
            Value::Map(entries) => entries.as_slice(),
            Value::Null => &[],
            // A short form stands for the thing's own mapping, and has no shared keys.
            _ if self.taken.is_none() => &[],
            _ => return At { node: self.node }.deserialize_struct(name, fields, visitor),
        };

        let Some(taken) = self.taken else {
            let pass = |key: &str| fields.contains(&key);
            return visitor
                .visit_map(Pairs {
                    entries,
                    position: 0,
                    pass: &pass,
                })
                .map_err(|fault| fault.at(place));
        };

        let stranger = |(_, (key, _)): &(usize, &(Key, Node))| {
            !fields.contains(&&*key.text) && !taken.contains(&&*key.text)
        };
        if let Some((position, (key, _))) = entries.iter().enumerate().find(stranger) {
            let fault = unknown_key(&key.text, &[fields, taken].concat());
            return Err(fault.inside(PathSegment::Key(position), &key.place));
        }

        let pass = |key: &str| !taken.contains(&key);
        visitor
            .visit_map(Pairs {
                entries,
                position: 0,
                pass: &pass,
            })
            .map_err(|fault| fault.at(place))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        option newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

struct Items<'a> {
    items: &'a [Node],
    position: usize,
    /// The item is written without a list around it.
    lone: bool,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Fault;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Fault> {
        let Some(node) = self.items.get(self.position) else {
            return Ok(None);
        };

        let segment = PathSegment::Item(self.position);
        self.position += 1;
        seed.deserialize(At { node }).map(Some).map_err(|fault| {
            if self.lone {
                fault.at(&node.place)
            } else {
                fault.inside(segment, &node.place)
            }
        })
    }
}

struct Pairs<'a> {
    entries: &'a [(Key, Node)],
    position: usize,
    /// Which keys the visitor gets to see.
    pass: &'a dyn Fn(&str) -> bool,
}

impl<'de> MapAccess<'de> for Pairs<'_> {
    type Error = Fault;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Fault> {
        let rest = self.entries.iter().skip(self.position);
        self.position += rest.take_while(|(key, _)| !(self.pass)(&key.text)).count();
        let Some((key, _)) = self.entries.get(self.position) else {
            return Ok(None);
        };

        let node = Node {
            place: key.place.clone(),
            value: Value::Text(key.text.clone()),
        };
        seed.deserialize(At { node: &node })
            .map(Some)
            .map_err(|fault| fault.inside(PathSegment::Key(self.position), &key.place))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Fault> {
        let (_, node) = &self.entries[self.position];
        let segment = PathSegment::Key(self.position);
        self.position += 1;
        seed.deserialize(At { node })
            .map_err(|fault| fault.inside(segment, &node.place))
    }
}

/// `kind` alone, or `kind: body`.
struct Variant<'a> {
    name: &'a str,
    place: &'a SourceSpan,
    body: Option<&'a Node>,
}

impl<'a, 'de> EnumAccess<'de> for Variant<'a> {
    type Error = Fault;
    type Variant = Body<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Body<'a>), Fault> {
        let node = Node {
            place: self.place.clone(),
            value: Value::Text(self.name.to_owned()),
        };
        let kind = seed
            .deserialize(At { node: &node })
            .map_err(|fault| fault.at(self.place))?;
        Ok((
            kind,
            Body {
                kind: self.name.to_owned(),
                place: self.place.clone(),
                body: self.body,
            },
        ))
    }
}

struct Body<'a> {
    kind: String,
    place: SourceSpan,
    body: Option<&'a Node>,
}

impl Body<'_> {
    fn node(&self) -> Result<&Node, Fault> {
        self.body.ok_or_else(|| {
            Fault::new(format!("`{}` needs settings of its own", self.kind)).at(&self.place)
        })
    }
}

impl<'de> VariantAccess<'de> for Body<'_> {
    type Error = Fault;

    fn unit_variant(self) -> Result<(), Fault> {
        match self.body {
            None
            | Some(Node {
                value: Value::Null, ..
            }) => Ok(()),
            Some(body) => {
                Err(Fault::new(format!("`{}` takes no settings", self.kind)).at(&body.place))
            }
        }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, Fault> {
        if self.body.is_none() {
            // Try an empty mapping: all of its settings may have defaults.
            let empty = Node {
                place: self.place.clone(),
                value: Value::Null,
            };
            return seed.deserialize(At { node: &empty }).map_err(|fault| {
                if fault.missing {
                    let mut needs =
                        Fault::new(format!("`{}` needs settings of its own", self.kind));
                    needs.help = Some(format!(
                        "{}: write `{{{}: {{…}}}}`",
                        fault.message, self.kind
                    ));
                    needs.at(&self.place)
                } else {
                    fault.at(&self.place)
                }
            });
        }

        let node = self.node()?;
        seed.deserialize(At { node })
            .map_err(|fault| fault.inside(PathSegment::Key(0), &node.place))
    }

    fn tuple_variant<V: Visitor<'de>>(self, _len: usize, visitor: V) -> Result<V::Value, Fault> {
        let node = self.node()?;
        At { node }
            .deserialize_seq(visitor)
            .map_err(|fault| fault.inside(PathSegment::Key(0), &node.place))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Fault> {
        let node = self.node()?;
        At { node }
            .deserialize_map(visitor)
            .map_err(|fault| fault.inside(PathSegment::Key(0), &node.place))
    }
}
