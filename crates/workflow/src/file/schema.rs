//! The JSON Schema of workflow files, derived from the types in `shape`.

use pointsman_config::read::keys_of;
use pointsman_config::schema::{self, Definitions, Shape, common_definitions, shape_of};
use serde::Deserialize as _;
use serde::de::value::{Error, StrDeserializer};
use serde_json::{Value, json};

use super::parameters::Declared;
use super::shape::{self, Agent};

/// The schema of a workflow file. `reference`: the text of `config/workflows/reference.yaml`.
pub fn schema(reference: &str) -> Value {
    let only = |keys: &[&str]| {
        let keys: Value = keys.iter().map(|key| (*key, json!({}))).collect();
        json!({"properties": keys, "additionalProperties": false})
    };
    let stage = keys_of::<shape::ArticleStage>();
    let stages = json!({"additionalProperties": only(stage), "items": only(&[stage, &["name"]].concat())});
    let mut short_form = only(keys_of::<shape::Article>());
    short_form["properties"]["stages"] = stages;
    let mut file = shape_of::<shape::File>(forms);
    for field in file.fields_mut() {
        field.required &= field.key != "version";
    }
    let file = Shape::With(Box::new(file), json!({"if": {"required": ["version"]}, "else": short_form}));
    schema::schema("Pointsman workflow", &file, &definitions(), reference)
}

fn definitions() -> Definitions {
    let mut in_stages = Definitions::from([("stage", shape_of::<shape::Stage>(forms))]);
    in_stages.extend(specs());
    // Parameters are filled in before a stage is read, so they can stand for any scalar.
    for shape in in_stages.values_mut() {
        shape.allow_for_scalars(&Shape::Named("parameter"));
    }
    let parameter =
        Shape::matching(r"\$\{[^}]+\}", "a value of this key's type, or a parameter such as ${name}");
    common_definitions().into_iter().chain(in_stages).chain([("parameter", parameter)]).collect()
}

/// The `spec` of each agent, by the agent's name.
fn specs() -> Vec<(&'static str, Shape)> {
    let Shape::Kinds(agents) = shape_of::<Agent>(forms) else { return Vec::new() };
    let spec = |name: &'static str| {
        let spec = match Agent::deserialize(StrDeserializer::<Error>::new(name)).ok()? {
            Agent::Approval => shape_of::<shape::Approval>,
            Agent::Capacity => shape_of::<shape::Capacity>,
            Agent::Database => shape_of::<shape::Database>,
            Agent::Dial => shape_of::<shape::Dial>,
            Agent::Exec => shape_of::<shape::Exec>,
            Agent::Http => shape_of::<shape::Http>,
            Agent::Notify => shape_of::<shape::Notify>,
            Agent::Update => shape_of::<shape::Update>,
            Agent::Wait => shape_of::<shape::Wait>,
        };
        Some((name, spec(forms)))
    };
    agents.iter().filter_map(|agent| spec(agent.key)).collect()
}

/// The forms of the values that the parser reads from a plain `Node`.
fn forms(owner: &str, key: &str) -> Option<Shape> {
    let stage = |keywords| Box::new(Shape::With(Box::new(Shape::Named("stage")), keywords));
    Some(match (owner, key) {
        ("File", "parameters") => {
            Shape::Map(Box::new(Shape::Either(vec![Shape::any_scalar(), shape_of::<Declared>(forms)])))
        }
        ("File", "stages" | "finally") => Shape::NotEmpty(Box::new(Shape::Either(vec![
            Shape::Map(stage(json!({"not": {"required": ["name"]}}))),
            Shape::List(stage(json!({"required": ["name"]}))),
        ]))),
        ("Stage" | "Rollback", "spec") => {
            let case = |(agent, spec): (&'static str, Shape)| {
                let named = Shape::Named(agent);
                (agent, if spec.may_be_empty() { Shape::Optional(Box::new(named)) } else { named })
            };
            Shape::Depends("agent", specs().into_iter().map(case).collect())
        }
        ("Stage", "verify") | ("Steps", "wait") => Shape::Named("wait"),
        ("Declared", "default") => Shape::any_scalar(),
        ("When", "parameters") => Shape::Map(Box::new(Shape::any_scalar())),
        ("Capacity", "percent") => Shape::Either(vec![
            shape_of::<u32>(forms),
            Shape::matching("^forecast$", "a number, or `forecast`"),
        ]),
        ("Dial", "steps") => shape_of::<shape::Steps>(forms),
        ("Hook" | "Http", "headers") | ("Exec", "env") => Shape::plain_or_secret(Shape::any_scalar()),
        ("Http", "expect") | ("UntilHttp", "status") => Shape::status(),
        _ => return None,
    })
}
