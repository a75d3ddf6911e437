//! The JSON Schema of workflow files, derived from the types in `shape` and the keys of each agent.

use pointsman_config::read::keys_of;
use pointsman_config::schema::{self, Definitions, Shape, common_definitions, shape_of};
use serde_json::{Value, json};

use super::parameters::Declared;
use super::shape;
use crate::agents::Agent;

/// The schema of a workflow file. `reference`: the text of `config/workflows/reference.yaml`.
pub fn schema(reference: &str) -> Value {
    let only = |keys: &[&str]| {
        let keys: Value = keys.iter().map(|key| (*key, json!({}))).collect();
        json!({"properties": keys, "additionalProperties": false})
    };
    let stage = keys_of::<shape::ArticleStage>();
    let stages =
        json!({"additionalProperties": only(stage), "items": only(&[stage, &["name"]].concat())});
    let mut short_form = only(keys_of::<shape::Article>());
    short_form["properties"]["stages"] = stages;
    let mut file = shape_of::<shape::File>(forms);
    for field in file.fields_mut() {
        field.required &= field.key != "version";
    }

    let file = Shape::With(
        Box::new(file),
        json!({"if": {"required": ["version"]}, "else": short_form}),
    );
    schema::schema("Pointsman workflow", &file, &definitions(), reference)
}

fn definitions() -> Definitions {
    let mut in_stages = Definitions::from([("stage", shape_of::<shape::Stage>(forms))]);
    in_stages.extend(specs());

    // Parameters are filled in before a stage is read, so they can stand for any scalar.
    for shape in in_stages.values_mut() {
        shape.allow_for_scalars(&Shape::Named("parameter"));
    }

    let parameter = Shape::matching(
        r"\$\{[^}]+\}",
        "a value of this key's type, or a parameter such as ${name}",
    );
    common_definitions()
        .into_iter()
        .chain(in_stages)
        .chain([("parameter", parameter)])
        .collect()
}

/// The `spec` of each agent, by the agent's name.
fn specs() -> Vec<(&'static str, Shape)> {
    Agent::all()
        .map(|(name, agent)| (name, (agent.shape)()))
        .collect()
}

/// The forms of the values that the parser reads from a plain `Node`.
fn forms(owner: &str, key: &str) -> Option<Shape> {
    let stage = |keywords| Box::new(Shape::With(Box::new(Shape::Named("stage")), keywords));
    Some(match (owner, key) {
        ("File", "parameters") => Shape::Map(Box::new(Shape::Either(vec![
            Shape::any_scalar(),
            shape_of::<Declared>(forms),
        ]))),
        ("File", "stages" | "finally") => Shape::NotEmpty(Box::new(Shape::Either(vec![
            Shape::Map(stage(json!({"not": {"required": ["name"]}}))),
            Shape::List(stage(json!({"required": ["name"]}))),
        ]))),
        ("Stage" | "Rollback", "spec") => {
            let case = |(agent, spec): (&'static str, Shape)| {
                let named = Shape::Named(agent);
                (
                    agent,
                    if spec.may_be_empty() {
                        Shape::Optional(Box::new(named))
                    } else {
                        named
                    },
                )
            };
            Shape::Depends("agent", specs().into_iter().map(case).collect())
        }
        ("Stage", "verify") => Shape::Named("wait"),
        ("Declared", "default") => Shape::any_scalar(),
        ("When", "parameters") => Shape::Map(Box::new(Shape::any_scalar())),
        _ => return None,
    })
}
