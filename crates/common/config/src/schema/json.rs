//! Writes a [`Shape`] as a JSON Schema.

use serde_json::{Map, Value, json};

use super::comments::{Descriptions, below};
use super::shape::{Definitions, Field, Record, Shape};

const DEFINITIONS: &str = "#/definitions/";

/// The schema of files with the shape `root`. `reference`: such a file, whose comments describe its
/// keys.
pub fn schema(title: &str, root: &Shape, definitions: &Definitions, reference: &str) -> Value {
    Writer {
        descriptions: Descriptions::read(reference, root, definitions),
    }
    .document(title, root, definitions)
}

pub(super) struct Writer {
    pub descriptions: Descriptions,
}

impl Writer {
    pub fn document(&self, title: &str, root: &Shape, definitions: &Definitions) -> Value {
        let root = self.value(root, "");
        let mut used = Map::new();
        let mut pending = references(&root);
        while let Some(name) = pending.pop() {
            if !used.contains_key(&name) {
                let definition = self.present(&definitions[name.as_str()], &name);
                pending.extend(references(&definition));
                used.insert(name, definition);
            }
        }

        used.sort_keys();

        // Editors would show a `title` above every description.
        let head = json!({"$schema": "http://json-schema.org/draft-07/schema#", "$comment": title});
        with(with(head, root), json!({"definitions": used}))
    }

    /// The schema of a value, which may be empty if its shape allows that.
    fn value(&self, shape: &Shape, location: &str) -> Value {
        let mut schema = self.present(shape, location);
        if !shape.may_be_empty() || matches!(shape, Shape::Null) {
            return schema;
        }

        // One schema with several types gives clearer errors than alternatives do.
        let kinds = if schema.get("enum").is_none() {
            schema.get("type")
        } else {
            None
        };
        match kinds.cloned() {
            Some(Value::Array(kinds)) => {
                schema["type"] = [kinds, vec![json!("null")]].concat().into();
            }
            Some(kind) => schema["type"] = json!([kind, "null"]),
            None => return any_of(vec![schema, json!({"type": "null"})]),
        }

        schema
    }

    /// The schema of a value that is not empty.
    fn present(&self, shape: &Shape, location: &str) -> Value {
        match shape {
            Shape::Text => json!({"type": ["string", "number"]}),
            Shape::Scalar(schema) => schema.clone(),
            Shape::Null => json!({"type": "null"}),
            Shape::Optional(shape) | Shape::NotEmpty(shape) => self.present(shape, location),
            Shape::List(item) => json!({"type": "array", "items": self.value(item, location)}),
            Shape::OneOrMore(item) if matches!(**item, Shape::Text) => json!({
                "type": ["array", "string", "number"],
                "items": self.value(item, location),
                "pattern": r"^\S+$",
                "patternErrorMessage": "Expected a list: write the text in [ ].",
            }),
            Shape::OneOrMore(item) => any_of(vec![
                json!({"type": "array", "items": self.value(item, location)}),
                self.present(item, location),
            ]),
            Shape::Map(value) => {
                json!({"type": "object", "additionalProperties": self.value(value, location)})
            }
            Shape::Record(record) => self.record(record, location),
            Shape::Kinds(kinds) => self.kinds(kinds, location),
            Shape::Either(shapes) => any_of(
                shapes
                    .iter()
                    .map(|shape| self.present(shape, location))
                    .collect(),
            ),
            // The record states the cases.
            Shape::Depends(..) => json!({}),
            Shape::With(shape, keywords) => with(self.present(shape, location), keywords.clone()),
            Shape::Named(name) => json!({"$ref": format!("{DEFINITIONS}{name}")}),
        }
    }

    fn record(&self, record: &Record, location: &str) -> Value {
        let mut schema =
            json!({"type": "object", "properties": self.properties(&record.fields, location)});
        let required: Vec<_> = record
            .fields
            .iter()
            .filter(|field| field.required)
            .map(|field| field.key)
            .collect();
        if !required.is_empty() {
            schema["required"] = required.into();
        }
        if record.closed {
            schema["additionalProperties"] = false.into();
        }

        let mut conditions = Vec::new();
        for Field { key, shape, .. } in &record.fields {
            let Shape::Depends(other, cases) = shape else {
                continue;
            };
            for (case, shape) in cases {
                let mut then =
                    json!({"properties": {*key: self.value(shape, &below(location, key))}});
                if !shape.may_be_empty() {
                    then["required"] = json!([key]);
                }
                let is_case = json!({"properties": {*other: {"const": case}}, "required": [other]});
                conditions.push(json!({"if": is_case, "then": then}));
            }
        }

        if !conditions.is_empty() {
            schema["allOf"] = conditions.into();
        }

        schema
    }

    fn kinds(&self, kinds: &[Field], location: &str) -> Value {
        let words: Vec<_> = kinds
            .iter()
            .filter(|kind| kind.shape.may_be_empty())
            .map(|kind| kind.key)
            .collect();

        // yaml-language-server suggests no key on an empty line if `maxProperties` is next to
        // `properties`.
        let mut mapping =
            json!({"type": "object", "minProperties": 1, "allOf": [{"maxProperties": 1}]});
        let word = json!({"type": "string", "enum": words});

        // Editors report the errors of the first alternative, so the usual form comes first.
        if kinds.iter().all(|kind| matches!(kind.shape, Shape::Null)) {
            // The reader accepts `{word: }` for a word, but editors should not suggest it.
            mapping["propertyNames"] = json!({"enum": words});
            mapping["additionalProperties"] = json!({"type": "null"});
            return any_of(vec![word, mapping]);
        }

        mapping["properties"] = self.properties(kinds, location);
        mapping["additionalProperties"] = false.into();
        if words.is_empty() {
            mapping
        } else {
            any_of(vec![mapping, word])
        }
    }

    fn properties(&self, fields: &[Field], location: &str) -> Value {
        let property = |field: &Field| {
            let schema = self.value(&field.shape, &below(location, field.key));
            let schema = match self.descriptions.of(location, field) {
                Some(description) => with(schema, json!({"description": description})),
                None => schema,
            };
            (field.key.to_owned(), schema)
        };
        Value::Object(fields.iter().map(property).collect())
    }
}

/// Adds keywords to a schema. Draft 7 ignores keywords next to `$ref`.
fn with(schema: Value, keywords: Value) -> Value {
    let mut schema = if schema.get("$ref").is_some() {
        json!({"allOf": [schema]})
    } else {
        schema
    };
    if let (Value::Object(schema), Value::Object(keywords)) = (&mut schema, keywords) {
        schema.extend(keywords);
    }

    schema
}

/// Alternatives, without nesting.
fn any_of(schemas: Vec<Value>) -> Value {
    let flat = schemas
        .into_iter()
        .flat_map(|schema| match schema.get("anyOf") {
            Some(Value::Array(inner))
                if schema
                    .as_object()
                    .is_some_and(|keywords| keywords.len() == 1) =>
            {
                inner.clone()
            }
            _ => vec![schema],
        });
    match <[Value; 1]>::try_from(flat.collect::<Vec<_>>()) {
        Ok([only]) => only,
        Err(several) => json!({"anyOf": several}),
    }
}

/// The names of the definitions that a schema refers to.
fn references(schema: &Value) -> Vec<String> {
    match schema {
        Value::Array(items) => items.iter().flat_map(references).collect(),
        Value::Object(keywords) => match keywords.get("$ref").and_then(Value::as_str) {
            Some(target) => target
                .strip_prefix(DEFINITIONS)
                .map(str::to_owned)
                .into_iter()
                .collect(),
            None => keywords.values().flat_map(references).collect(),
        },
        _ => Vec::new(),
    }
}
