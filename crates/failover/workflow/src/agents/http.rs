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
    shape: || shape_of::<Http>(forms),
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

fn forms(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Http", "headers") => Some(Shape::plain_or_secret(Shape::any_scalar())),
        ("Http", "expect") => Some(Shape::status()),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Http = read(node, reader.diagnostics)?;
    reader.template(&spec.url);
    let method = spec
        .method
        .as_ref()
        .map_or("POST", |method| method.value.as_str());
    if let Some(written) = &spec.method
        && !METHODS.contains(&method)
    {
        reader
            .diagnostics
            .error(
                &written.place,
                format!("`{method}` is not a supported HTTP method"),
            )
            .help(format!("one of {}", METHODS.join(", ")));
    }

    if let Some(body) = &spec.body {
        reader.template(body);
        if matches!(method, "GET" | "HEAD") {
            reader.diagnostics.error(
                &body.place,
                format!("{method} carries no body (RFC 9110 §9.3.1)"),
            );
        }
    }

    let headers = reader.headers(&spec.headers);
    let expect = reader.statuses(spec.expect.as_deref());
    let observe = spec.observe.map(|observe| {
        reader.template(&observe.url);
        let mut code = |written: Option<Placed<u16>>, default| match written {
            Some(code) if !(100..=599).contains(&code.value) => {
                reader.diagnostics.error(
                    &code.place,
                    format!("`{}` is not a status code", code.value),
                );
                default
            }
            Some(code) => code.value,
            None => default,
        };

        let applied = code(observe.applied, 200);
        let not_applied = code(observe.not_applied, 404);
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
    });

    // By default, the methods that RFC 9110 §9.2.2 defines as idempotent.
    let idempotent = spec
        .idempotent
        .unwrap_or(matches!(method, "GET" | "HEAD" | "PUT" | "DELETE"));
    let body = spec.body.map(|body| body.value);
    let method = method.to_owned();
    Some(Spec::Fixed(Op::Http(HttpOp {
        method,
        url: spec.url.value,
        headers,
        body,
        expect,
        observe,
        idempotent,
    })))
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

    fn each_text(&mut self, visit: &mut dyn FnMut(&mut String)) {
        visit(&mut self.url);
        self.headers
            .values_mut()
            .for_each(|text| text.visit_plain(visit));
        self.body.iter_mut().for_each(&mut *visit);
        self.observe
            .iter_mut()
            .for_each(|observe| visit(&mut observe.url));
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        check_url(&self.url)?;
        self.observe
            .iter()
            .try_for_each(|observe| check_url(&observe.url))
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

    fn undone(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
