//! Why a value does not fit the type that it is read into.

use std::fmt;

use pointsman_base::{SourceSpan, nearest};
use serde::de::{self, Expected, Unexpected};

use crate::short;

/// One segment of the path from a value to a nested value.
#[derive(Clone, Copy, Debug)]
pub(super) enum PathSegment {
    Key(usize),
    Item(usize),
}

/// Why a value did not fit. `path` is collected on the way out, so that the innermost segment comes
/// first.
#[derive(Debug)]
pub(super) struct Fault {
    pub message: String,
    pub help: Option<String>,
    pub place: Option<SourceSpan>,
    pub path: Vec<PathSegment>,
    pub missing: bool,
    /// The value is a secret.
    pub secret: bool,
}

impl Fault {
    pub fn new(message: String) -> Self {
        Self {
            message,
            help: None,
            place: None,
            path: Vec::new(),
            missing: false,
            secret: false,
        }
    }

    /// A reference to a secret was expected. The value found may be the secret itself, so it is not
    /// quoted.
    pub fn inline_secret() -> Self {
        let help = "keep the secret elsewhere, and write `{file: PATH}`, `{env: NAME}` or \
                    `{credential: NAME}`";
        Self {
            help: Some(help.to_owned()),
            secret: true,
            ..Self::new("expected a reference to a secret".to_owned())
        }
    }

    pub fn inside(mut self, segment: PathSegment, place: &SourceSpan) -> Self {
        self.path.push(segment);
        self.at(place)
    }

    /// Blames a short form as a whole: the keys of the mapping that it was read as are not in the
    /// file.
    pub fn whole(mut self, place: &SourceSpan) -> Self {
        self.path.clear();
        self.at(place)
    }

    pub fn at(mut self, place: &SourceSpan) -> Self {
        self.place.get_or_insert_with(|| place.clone());
        self
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Fault {}

pub(super) fn choices(expected: &[&str]) -> String {
    expected
        .iter()
        .map(|name| format!("`{name}`"))
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn suggestion(written: &str, expected: &[&str]) -> String {
    match nearest(written, expected.iter().copied()) {
        Some(name) => format!("did you mean `{name}`?"),
        None => format!("one of {}", choices(expected)),
    }
}

pub(super) fn unknown_key(key: &str, expected: &[&str]) -> Fault {
    let mut fault = Fault::new(format!("unknown key `{key}`"));
    fault.help = Some(suggestion(key, expected));
    fault
}

impl de::Error for Fault {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::new(message.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let found = match found {
            Unexpected::Unit | Unexpected::Option => "nothing".to_owned(),
            Unexpected::Map | Unexpected::StructVariant => "a mapping".to_owned(),
            Unexpected::Seq | Unexpected::TupleVariant => "a list".to_owned(),
            Unexpected::Str(text) => format!("the text `{text}`"),
            Unexpected::Unsigned(number) => format!("the number {number}"),
            Unexpected::Signed(number) => format!("the number {number}"),
            Unexpected::Float(number) => format!("the number {number}"),
            Unexpected::Bool(value) => format!("`{value}`"),
            other => other.to_string(),
        };
        Self::new(format!(
            "expected {}, found {found}",
            short::plain(&expected.to_string())
        ))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::invalid_type(found, expected)
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        unknown_key(field, expected)
    }

    fn unknown_variant(variant: &str, expected: &'static [&'static str]) -> Self {
        let mut fault = Self::new(format!("unknown kind `{variant}`"));
        fault.help = Some(suggestion(variant, expected));
        fault
    }

    fn missing_field(field: &'static str) -> Self {
        let mut fault = Self::new(format!("`{field}` is missing"));
        fault.missing = true;
        fault
    }
}
