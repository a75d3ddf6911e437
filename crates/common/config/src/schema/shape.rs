//! The forms that a value may have in a file.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// Shapes that [`Shape::Named`] refers to, by name.
pub type Definitions = BTreeMap<&'static str, Shape>;

/// The forms that a value may have.
#[derive(Clone, Debug)]
pub enum Shape {
    /// A text. A number is taken as it is written.
    Text,
    /// Another scalar, with its schema.
    Scalar(Value),
    /// An empty value.
    Null,
    /// A value that may be empty.
    Optional(Box<Self>),
    /// A value that must not be empty, although its shape would allow that.
    NotEmpty(Box<Self>),
    /// A list.
    List(Box<Self>),
    /// A list, or a single item without a list around it.
    OneOrMore(Box<Self>),
    /// A mapping from names that the user chooses.
    Map(Box<Self>),
    /// A mapping with fixed keys.
    Record(Record),
    /// One of several kinds: `kind: settings`, or only `kind` if the settings may be empty.
    Kinds(Vec<Field>),
    /// Any of several shapes.
    Either(Vec<Self>),
    /// The shape of a record's key that depends on the value of this other key: one shape for each
    /// value.
    Depends(&'static str, Vec<(&'static str, Self)>),
    /// A shape with further keywords of JSON Schema.
    With(Box<Self>, Value),
    /// One of the [`Definitions`].
    Named(&'static str),
}

/// A mapping with fixed keys.
#[derive(Clone, Debug)]
pub struct Record {
    /// The keys.
    pub fields: Vec<Field>,
    /// Whether other keys are errors.
    pub closed: bool,
}

/// A key of a record, or a kind.
#[derive(Clone, Debug)]
pub struct Field {
    /// The name of the type that has the key.
    pub owner: &'static str,
    /// The key.
    pub key: &'static str,
    /// Whether the record must have the key.
    pub required: bool,
    /// The shape of its value.
    pub shape: Shape,
}

impl Shape {
    /// A text, a number or a boolean.
    pub fn any_scalar() -> Self {
        Self::Scalar(json!({"type": ["string", "number", "boolean"]}))
    }

    /// A text that matches a pattern. Editors show `expected` instead of the pattern.
    pub fn matching(pattern: &str, expected: &str) -> Self {
        let message = format!("Expected {expected}.");
        Self::Scalar(json!({"type": "string", "pattern": pattern, "patternErrorMessage": message}))
    }

    /// A plain value, or a reference to a secret.
    pub fn plain_or_secret(plain: Self) -> Self {
        Self::Either(vec![plain, Self::Named("secret")])
    }

    /// An HTTP status code, or a range of them.
    pub fn status() -> Self {
        Self::Either(vec![
            Self::Scalar(json!({"type": "integer", "minimum": 100, "maximum": 599})),
            Self::matching(
                r"^\s*[1-5]\d\d\s*-\s*[1-5]\d\d\s*$",
                "a status code, or a range such as 200-299",
            ),
        ])
    }

    /// Whether the value may be empty, as in `key:` with nothing after it.
    pub fn may_be_empty(&self) -> bool {
        match self {
            Self::Null | Self::Optional(_) | Self::OneOrMore(_) | Self::Map(_) => true,
            Self::Record(record) => record.fields.iter().all(|field| !field.required),
            Self::Either(shapes) => shapes.iter().any(Self::may_be_empty),
            Self::With(shape, _) => shape.may_be_empty(),
            _ => false,
        }
    }

    /// The keys of a record. Other shapes have none.
    pub fn fields_mut(&mut self) -> &mut [Field] {
        match self {
            Self::Record(record) => &mut record.fields,
            Self::Optional(shape) | Self::NotEmpty(shape) => shape.fields_mut(),
            Self::Either(shapes) => shapes.first_mut().map(Self::fields_mut).unwrap_or_default(),
            _ => &mut [],
        }
    }

    /// Allows `other` in place of every scalar and kind in this shape.
    pub fn allow_for_scalars(&mut self, other: &Self) {
        match self {
            Self::Text | Self::Null | Self::Named(_) | Self::Scalar(_) => {}
            Self::Optional(shape)
            | Self::NotEmpty(shape)
            | Self::List(shape)
            | Self::OneOrMore(shape)
            | Self::Map(shape)
            | Self::With(shape, _) => shape.allow_for_scalars(other),
            Self::Record(Record { fields, .. }) | Self::Kinds(fields) => {
                for field in fields {
                    field.shape.allow_for_scalars(other);
                }
            }
            Self::Either(shapes) => {
                for shape in shapes {
                    shape.allow_for_scalars(other);
                }
            }
            Self::Depends(_, cases) => {
                for (_, shape) in cases {
                    shape.allow_for_scalars(other);
                }
            }
        }
        if matches!(self, Self::Scalar(_) | Self::Kinds(_)) {
            *self = Self::Either(vec![self.clone(), other.clone()]);
        }
    }
}
