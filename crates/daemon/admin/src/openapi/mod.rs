//! Builds the OpenAPI document from the route table.

mod orders;

use pointsman_config::schema::{Field, Shape};
use serde_json::{Map, Value, json};

use super::access::Permission;
use super::route::{Content, Route};

pub(super) fn document(routes: &[Route]) -> Value {
    let mut paths = json!({});
    for route in routes {
        paths[route.path][route.method] = operation(route);
    }

    let mut schemas = orders::schemas();
    schemas.extend(answers());
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Pointsman",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The API at `listen.api`. A client certificate can take the place of \
                            the token. `x-permission` names the action that a role must allow.",
        },
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

fn operation(route: &Route) -> Value {
    let description = route.path.split(|char: char| !char.is_ascii_alphanumeric());
    let description: Vec<_> = description
        .filter(|word| !word.is_empty() && *word != "v1")
        .collect();
    let name = if description.is_empty() {
        "index".to_owned()
    } else {
        description.join("_")
    };
    let problem = json!({"application/problem+json": {"schema": reference("Problem")}});
    let mut operation = json!({
        "operationId": format!("{}_{name}", route.method),
        "summary": route.summary,
        "x-permission": route.permission.as_str(),
        "security": if route.permission == Permission::Public { json!([]) } else { json!([{"token": []}]) },
        "parameters": parameters(route),
        "responses": {
            "200": {"description": "Success", "content": content(route.returns)},
            "default": {"description": "The request was refused or has failed", "content": problem},
        },
    });
    if let Some(body) = route.takes {
        operation["requestBody"] = json!({"required": true, "content": content(body)});
    }

    operation
}

fn parameters(route: &Route) -> Vec<Value> {
    let parameter = |name: &str, place: &str, required: bool, kind: &str| json!({"name": name, "in": place, "required": required, "schema": {"type": kind}});
    let in_path = route
        .path
        .split('/')
        .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut all: Vec<_> = in_path
        .map(|name| parameter(name, "path", true, "string"))
        .collect();
    if let Some(Shape::Record(query)) = route.query.map(|shape| shape()) {
        let each =
            |field: &Field| parameter(field.key, "query", field.required, type_of(&field.shape));
        all.extend(query.fields.iter().map(each));
    }

    if route.permission == Permission::OfOrder {
        all.push(parameter("Idempotency-Key", "header", false, "string"));
    }

    all
}

fn type_of(shape: &Shape) -> &str {
    match shape {
        Shape::Optional(inner) => type_of(inner),
        Shape::Scalar(schema) => schema["type"][0].as_str().unwrap_or("string"),
        _ => "string",
    }
}

fn content(content: Content) -> Value {
    match content {
        Content::Text(kind) => json!({kind: {"schema": {"type": "string"}}}),
        Content::Json => json!({"application/json": {"schema": {}}}),
        Content::Schema(name) => json!({"application/json": {"schema": reference(name)}}),
    }
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// The schemas of responses.
fn answers() -> Map<String, Value> {
    let text = json!({"type": "string"});
    let scope =
        json!({"type": ["array", "null"], "items": text, "description": "`null` means all"});
    let actions = orders::enumeration::<pointsman_config::Action>();
    let all = [
        ("Answer", json!({"said": text})),
        (
            "Problem",
            json!({"title": text, "status": {"type": "integer"}, "detail": text}),
        ),
        (
            "Role",
            json!({
                "allow": {"type": "array", "items": actions},
                "services": scope, "regions": scope, "workflows": scope,
            }),
        ),
        (
            "Whoami",
            json!({
                "name": text, "is_program": {"type": "boolean"}, "credential": text, "owner": text,
                "expires": {"type": ["string", "null"], "format": "date-time"},
                "roles": {"type": "object", "additionalProperties": reference("Role")},
            }),
        ),
    ];
    let mut all: Map<String, Value> = all
        .into_iter()
        .map(|(name, properties)| (name.to_owned(), orders::record(&properties)))
        .collect();
    all["Answer"]["properties"]["kind"] = json!({"type": "string", "description": "Where an order is stored: `stored`, `local` or `not_stored`."});
    all["Role"]["properties"]["team"] = json!({
        "type": "string",
        "description": "Present if the role covers what belongs to one team.",
    });
    all["Problem"]["properties"]["kind"] = json!({
        "type": "string",
        "description": "Why an order was refused. After `outcome_unknown` it may be in force.",
    });
    all["Answer"]["properties"]["repeated"] = json!({
        "type": "boolean",
        "description": "Present if the order was given before with the same idempotency key. \
                        Nothing was done, and `said` is the first answer.",
    });
    all
}
