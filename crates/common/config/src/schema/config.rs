//! The schemas of the configuration and of included files.

use serde_json::{Map, Value, json};

use super::comments::Descriptions;
use super::derive::{common_definitions, duration, quotable, shape_of};
use super::json::{Writer, schema};
use super::shape::{Definitions, Field, Record, Shape};
use crate::bind::{INCLUDED_KEYS, OF_THE_SITE, REQUIRED, SAME_AT_ALL_SITES};
use crate::read::keys_of;
use crate::spec;

/// The schema of the configuration file. `reference`: the text of `config/reference.yaml`.
pub fn of_config(reference: &str) -> Value {
    schema(
        "Pointsman configuration",
        &file(),
        &definitions(),
        reference,
    )
}

/// The schema of a file in an included directory. `reference`: as for [`of_config`].
pub fn of_included(reference: &str) -> Value {
    let mut file = shape_of::<spec::File>(forms);
    let definitions = definitions();
    let writer = Writer {
        descriptions: Descriptions::read(reference, &file, &definitions),
    };
    let fields = file
        .fields_mut()
        .iter()
        .filter(|field| INCLUDED_KEYS.contains(&field.key));
    let included = Shape::Record(Record {
        fields: fields.cloned().collect(),
        closed: true,
    });
    writer.document("Pointsman included file", &included, &definitions)
}

/// The whole file. A site's entry can supply what a section lacks, so sections must be complete
/// only without such entries. `--site` can supply the site's name.
fn file() -> Shape {
    let mut file = shape_of::<spec::File>(forms);
    let mut sections = Map::new();
    for section in file.fields_mut() {
        section.required = section.key == "version";
        if SAME_AT_ALL_SITES.contains(&section.key) && section.key != "site" {
            continue;
        }

        let mut required = Vec::new();
        for field in section
            .shape
            .fields_mut()
            .iter_mut()
            .filter(|field| field.required)
        {
            field.required = false;
            required.push(field.key);
        }

        if !required.is_empty() && section.key != "site" {
            sections.insert(section.key.to_owned(), json!({"required": required}));
        }
    }

    let required: Vec<_> = REQUIRED
        .iter()
        .map(|(key, _)| *key)
        .filter(|key| !SAME_AT_ALL_SITES.contains(key))
        .collect();
    let has_entries = json!({"properties": {"sites": {"type": "object"}}, "required": ["sites"]});
    Shape::With(
        Box::new(file),
        json!({"if": has_entries, "else": {"required": required, "properties": sections}}),
    )
}

/// A site's entry in `sites`.
fn site() -> Shape {
    let field = |key: &'static str, shape| Field {
        owner: "sites",
        key,
        required: false,
        shape,
    };
    let like = |key: &'static str, within: &str| {
        field(
            key,
            Shape::Scalar(json!({"$ref": format!("#{within}/properties/{key}")})),
        )
    };
    let about =
        json!({"description": "the region that the site is in; the site has no vote on its loss"});
    let mut fields = vec![field("region", Shape::With(Box::new(Shape::Text), about))];
    fields.extend(OF_THE_SITE.map(|key| like(key, "/properties/site")));
    let sections = keys_of::<spec::File>()
        .iter()
        .filter(|key| !SAME_AT_ALL_SITES.contains(key));
    fields.extend(sections.map(|key| like(key, "")));
    Shape::Record(Record {
        fields,
        closed: true,
    })
}

fn definitions() -> Definitions {
    let name = || Shape::Scalar(json!({"type": "string"}));
    let checks = Shape::List(Box::new(Shape::Named("check")));
    let mut definitions = common_definitions();
    definitions.extend([
        (
            "check",
            Shape::Either(vec![shape_of::<spec::Check>(forms), name()]),
        ),
        (
            "layer",
            Shape::Either(vec![checks, shape_of::<spec::Layer>(forms)]),
        ),
        (
            "policy",
            Shape::Either(vec![shape_of::<spec::Policy>(forms), name()]),
        ),
        (
            "match",
            Shape::Either(vec![Shape::any_scalar(), shape_of::<spec::Match>(forms)]),
        ),
    ]);
    definitions
}

/// The forms of the values that `bind` reads from a plain `Node`.
fn forms(owner: &str, key: &str) -> Option<Shape> {
    let list = |item| Shape::List(Box::new(item));
    let weights = || {
        Shape::Map(Box::new(quotable(
            "integer",
            r"^\+?\d+\s*%*$",
            "a weight such as 70 or 70%",
        )))
    };

    let share = || shape_of::<spec::Share>(forms);
    Some(match (owner, key) {
        ("File", "sites") => Shape::Either(vec![list(Shape::Text), Shape::Map(Box::new(site()))]),
        ("Layers", _) => Shape::Named("layer"),
        ("Layer", _) | ("SelfCheck", "anchors") | ("Pool", "check") => Shape::Named("check"),
        ("Pool", "addresses") => {
            Shape::Either(vec![Shape::OneOrMore(Box::new(Shape::Text)), weights()])
        }
        ("Zone", "name_servers") => {
            Shape::Optional(Box::new(Shape::OneOrMore(Box::new(Shape::Text))))
        }
        ("Pool", "at_least") => quotable(
            "integer",
            r"^\d+((\.\d+)?\s*%)?$",
            "a count such as 2, or a share such as 50%",
        ),
        ("Schedule" | "Frame", "jitter") => Shape::Either(vec![
            Shape::matching(
                r"^\s*\d+(\.\d)?\s*%\s*$",
                "a share such as 10%, or a duration such as 250ms",
            ),
            duration(),
        ]),
        ("Schedule" | "Frame", "source") => Shape::OneOrMore(Box::new(Shape::Text)),
        ("TcpCheck", "send") => {
            Shape::Either(vec![Shape::any_scalar(), shape_of::<spec::Octets>(forms)])
        }
        ("TcpCheck", "expect")
        | ("HttpExpect", "body" | "not_in_body")
        | ("HttpApplication", "body") => Shape::Named("match"),
        ("HttpExpect", "json") => Shape::Optional(Box::new(Shape::Named("match"))),
        ("TlsCheck", "min_version") => Shape::Scalar(json!({"enum": [1.2, 1.3, "1.2", "1.3"]})),
        ("HttpCheck", "version") => Shape::Scalar(json!({"enum": ["auto", 1.1, 2, "1.1", "2"]})),
        ("HttpCheck" | "HttpApplication" | "RaftHttpQuorum", "status") => Shape::status(),
        ("HttpCheck" | "Webhook" | "ChannelWebhook", "headers")
        | ("ExecCheck" | "CanaryExec", "env")
        | ("Webhook" | "ChannelWebhook" | "Slack", "url")
        | ("Pagerduty", "key") => Shape::plain_or_secret(Shape::Text),
        ("ChannelWebhook", "body") => Shape::Scalar(json!({"type": "object"})),
        ("Service", "policy")
        | ("Policy", "failover" | "all")
        | ("Share" | "GeoRule", "to")
        | ("Several", "of")
        | ("GeoPolicy", "default") => Shape::Named("policy"),
        ("Policy", "weighted") => {
            Shape::NotEmpty(Box::new(Shape::Either(vec![weights(), list(share())])))
        }
        ("Sticky", "among") => {
            let parts = list(Shape::Either(vec![Shape::Named("policy"), share()]));
            Shape::NotEmpty(Box::new(Shape::Either(vec![parts, weights()])))
        }
        ("WorkflowUse", "when") => {
            let triggers = vec![
                shape_of::<spec::Trigger>(forms),
                shape_of::<spec::ReturnTrigger>(forms),
            ];
            Shape::OneOrMore(Box::new(Shape::Either(triggers)))
        }
        ("WorkflowUse", "parameters") => Shape::any_scalar(),
        _ => return None,
    })
}
