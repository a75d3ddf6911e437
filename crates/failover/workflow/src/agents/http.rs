//! The `http` agent: sends an HTTP request.

use std::collections::BTreeMap;

use pointsman_config::Carried;
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::Node;
use serde::{Deserialize, Serialize};

use super::definition::{Definition, Directed, Operation, Recovery};
use super::reader::Reader;
use super::text::{Text, check_url, without_query};
use super::{Op, Spec};
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Http>(node_shape),
    unquoted_keys: &[],
    remote: Some(Carried::Http),
    may_clean_up: true,
};

const METHODS: [&str; 6] = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE"];

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Http {
    url: Placed<String>,
    method: Option<Placed<String>>,
    body: Option<Placed<String>>,
    #[serde(default)]
    headers: BTreeMap<String, Node>,
    expect: Option<Vec<Node>>,
    observe: Option<Observe>,
    idempotent: Option<bool>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Observe {
    url: Placed<String>,
    applied: Option<Placed<u16>>,
    not_applied: Option<Placed<u16>>,
}

fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Http", "headers") => Some(Shape::plain_or_secret(Shape::any_scalar())),
        ("Http", "expect") => Some(Shape::status()),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Http = read(node, reader.diagnostics)?;
    reader.check_template(&spec.url);
    let method = bind_method(reader, spec.method.as_ref());

    if let Some(body) = &spec.body {
        reader.check_template(body);
        if matches!(method, "GET" | "HEAD") {
            reader.diagnostics.error(
                &body.place,
                format!("{method} carries no body (RFC 9110 §9.3.1)"),
            );
        }
    }

    let headers = reader.headers(&spec.headers);
    let expect = reader.statuses(spec.expect.as_deref());
    let observe = spec.observe.map(|observe| bind_observe(reader, observe));

    // RFC 9110 §9.2.2 defines these methods as idempotent.
    let has_idempotent_method = matches!(method, "GET" | "HEAD" | "PUT" | "DELETE");
    Some(Spec::Fixed(Op::Http(HttpOp {
        method: method.to_owned(),
        url: spec.url.value,
        headers,
        body: spec.body.map(|body| body.value),
        expect,
        observe,
        idempotent: spec.idempotent.unwrap_or(has_idempotent_method),
    })))
}

fn bind_method<'a>(reader: &mut Reader<'_>, written: Option<&'a Placed<String>>) -> &'a str {
    let Some(written) = written else {
        return "POST";
    };

    let method = written.value.as_str();
    if !METHODS.contains(&method) {
        reader
            .diagnostics
            .error(
                &written.place,
                format!("`{method}` is not a supported HTTP method"),
            )
            .help(format!("one of {}", METHODS.join(", ")));
    }

    method
}

fn bind_observe(reader: &mut Reader<'_>, observe: Observe) -> HttpObserve {
    reader.check_template(&observe.url);

    let applied = bind_status_code(reader, observe.applied).unwrap_or(200);
    let not_applied = bind_status_code(reader, observe.not_applied).unwrap_or(404);
    if applied == not_applied {
        reader.diagnostics.error(
            &observe.url.place,
            format!("{applied} cannot be the status code of both `applied` and `not_applied`"),
        );
    }

    HttpObserve {
        url: observe.url.value,
        applied,
        not_applied,
    }
}

/// `None` if the code is missing or invalid.
fn bind_status_code(reader: &mut Reader<'_>, written: Option<Placed<u16>>) -> Option<u16> {
    let code = written?;
    if !(100..=599).contains(&code.value) {
        reader.diagnostics.error(
            &code.place,
            format!("`{}` is not a status code", code.value),
        );
        return None;
    }

    Some(code.value)
}

/// Sends an HTTP request.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HttpOp {
    /// `GET`, `HEAD`, `PUT`, `POST`, `PATCH`, `DELETE`.
    pub method: String,
    /// URL of the request.
    pub url: String,
    /// Further headers of the request.
    pub headers: BTreeMap<String, Text>,
    /// Body of the request.
    pub body: Option<String>,
    /// Status codes that mean it was applied, as inclusive ranges.
    pub expect: Vec<(u16, u16)>,
    /// A request that checks whether the operation took effect.
    pub observe: Option<HttpObserve>,
    /// Sending it twice does no harm: by its method (RFC 9110 §9.2.2), or because the target
    /// honours `Idempotency-Key`.
    pub idempotent: bool,
}

/// A `GET` that checks whether a request took effect.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct HttpObserve {
    /// URL of the request.
    pub url: String,
    /// The status code that means that the request took effect.
    pub applied: u16,
    /// The status code that means that the request did not take effect.
    pub not_applied: u16,
}

impl Operation for HttpOp {
    fn agent(&self) -> &'static str {
        "http"
    }

    fn describe(&self) -> String {
        format!("sends {} to {}", self.method, without_query(&self.url))
    }

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        visit(&mut self.url);
        for value in self.headers.values_mut() {
            value.visit_plain(visit);
        }
        if let Some(body) = &mut self.body {
            visit(body);
        }
        if let Some(observe) = &mut self.observe {
            visit(&mut observe.url);
        }
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        check_url(&self.url)?;
        if let Some(observe) = &self.observe {
            check_url(&observe.url)?;
        }

        Ok(())
    }

    fn recovery(&self) -> Recovery {
        Recovery::declared(self.observe.is_some(), self.idempotent)
    }

    fn refuses_old_tokens(&self) -> bool {
        false
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        Some(&self.url)
    }

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
