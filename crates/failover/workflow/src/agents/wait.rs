//! The `wait` agent: waits for a time, or until a condition holds.

use std::time::Duration;

use pointsman_base::show_span;
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::Node;
use pointsman_config::{Carried, HostPort, Span, parse_host_port, parse_url};
use serde::{Deserialize, Serialize};

use super::definition::{Definition, Directed, Operation, Recovery};
use super::reader::Reader;
use super::text::{check_url, without_query};
use super::{Op, Spec};
use crate::template;
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Wait>(forms),
    unquoted_keys: &["address"],
    remote: Some(Carried::Wait),
    may_clean_up: true,
};

const CONSECUTIVE_MAX: u32 = 1000;
/// How many checks in a row must fail until `while` has failed.
const FAILURES: u32 = 3;
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Wait {
    #[serde(rename = "for")]
    span: Option<Placed<Span>>,
    #[serde(rename = "while")]
    holds: Option<UntilKeys>,
    until: Option<UntilKeys>,
    interval: Option<Placed<Span>>,
    consecutive: Option<Placed<u32>>,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
enum UntilKeys {
    Http(UntilHttp),
    Tcp(UntilTcp),
    Prometheus(UntilPrometheus),
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct UntilPrometheus {
    url: Placed<String>,
    query: Placed<String>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct UntilHttp {
    url: Placed<String>,
    status: Option<Vec<Node>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct UntilTcp {
    address: Placed<String>,
}

fn forms(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("UntilHttp", "status") => Some(Shape::status()),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Wait = read(node, reader.diagnostics)?;
    let interval = spec
        .interval
        .as_ref()
        .map_or(INTERVAL, |interval| interval.value.0);
    let usual = if spec.holds.is_some() { FAILURES } else { 1 };
    let consecutive = spec.consecutive.as_ref().map_or(usual, |count| count.value);
    let holds = match (spec.holds, &spec.span) {
        (Some(holds), Some(_)) => Some(Box::new(condition(reader, holds)?)),
        (Some(_), None) => {
            let place = node.get("while").map_or(&node.place, |holds| &holds.place);
            reader
                .diagnostics
                .error(place, "`while` requires `for`")
                .help("write how long the condition must hold: `for: 5m`");
            return None;
        }
        (None, _) => None,
    };

    let until = match (spec.span, spec.until) {
        (Some(span), None) if holds.is_some() => Until::Elapsed(span.value.0),
        (Some(span), None) => {
            let idle = [
                (
                    "interval",
                    spec.interval.as_ref().map(|interval| &interval.place),
                ),
                (
                    "consecutive",
                    spec.consecutive.as_ref().map(|count| &count.place),
                ),
            ];
            for (key, place) in idle {
                if let Some(place) = place {
                    reader.diagnostics.error(
                        place,
                        format!(
                            "`{key}` requires `until` or `while`; it has no effect with `for` \
                             alone"
                        ),
                    );
                }
            }

            Until::Elapsed(span.value.0)
        }
        (None, Some(until)) => condition(reader, until)?,
        (Some(span), Some(_)) => {
            reader
                .diagnostics
                .error(&span.place, "`for` and `until` cannot be used together");
            return None;
        }
        (None, None) => {
            if node.get("for").or(node.get("until")).is_none() {
                reader
                    .diagnostics
                    .error(&node.place, "nothing to wait for")
                    .help(
                        "write `for: 30s`, or `until: {http: {url: …}}`, or `until: {tcp: \
                         {address: …}}`",
                    );
            }
            return None;
        }
    };

    if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval)
        && let Some(written) = &spec.interval
    {
        reader
            .diagnostics
            .error(&written.place, "an interval is between 100ms and 1h");
    }

    if let Some(written) = &spec.consecutive
        && !(1..=CONSECUTIVE_MAX).contains(&consecutive)
    {
        reader.diagnostics.error(
            &written.place,
            format!("{consecutive} is not between 1 and {CONSECUTIVE_MAX}"),
        );
    }

    Some(Spec::Fixed(Op::Wait(WaitOp {
        until,
        holds,
        interval,
        consecutive,
        step: false,
    })))
}

/// The URL that a wait polls. A URL with `${…}` is validated after that is filled in.
fn awaited(reader: &mut Reader<'_>, url: &Placed<String>) -> Option<String> {
    match template::fault(&url.value) {
        None if url.value.contains("${") => return Some(url.value.clone()),
        None => {}
        // Only a warning, because files that earlier releases accepted must still load.
        Some(fault) => drop(
            reader
                .diagnostics
                .warn(&url.place, fault)
                .help("the text is sent unchanged"),
        ),
    }
    Some(reader.value(url, parse_url)?.to_string())
}

fn condition(reader: &mut Reader<'_>, until: UntilKeys) -> Option<Until> {
    Some(match until {
        UntilKeys::Http(http) => {
            let status = reader.statuses(http.status.as_deref());
            Until::Http {
                url: awaited(reader, &http.url)?,
                status,
            }
        }
        UntilKeys::Tcp(tcp) => Until::Tcp {
            address: reader.value(&tcp.address, parse_host_port)?,
        },
        UntilKeys::Prometheus(prometheus) => {
            let url = awaited(reader, &prometheus.url)?;
            Until::Prometheus {
                url,
                query: prometheus.query.value,
            }
        }
    })
}

/// Waits for a time, or until a condition holds.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WaitOp {
    /// What to wait for.
    pub until: Until,
    /// A condition that must hold throughout a timed wait. Otherwise the wait fails.
    #[serde(default, rename = "while", skip_serializing_if = "Option::is_none")]
    pub holds: Option<Box<Until>>,
    /// Time between two checks.
    pub interval: Duration,
    /// The number of consecutive checks in which `until` must hold, or in which `holds` must fail
    /// for the wait to fail.
    pub consecutive: u32,
    /// Whether the wait belongs to a step of a dial, which is the preceding stage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub step: bool,
}

/// What to wait for.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Until {
    /// Until this much time has passed.
    Elapsed(Duration),
    /// Until a `GET` answers with one of these status codes, given as inclusive ranges.
    Http {
        /// URL of the request.
        url: String,
        /// The status codes.
        status: Vec<(u16, u16)>,
    },
    /// Until a port accepts connections.
    Tcp {
        /// Host and port.
        address: HostPort,
    },
    /// Until a query has a result, as the expression of an alert has while the alert is active.
    Prometheus {
        /// Base URL of the server.
        url: String,
        /// The query, in PromQL.
        query: String,
    },
}

impl Until {
    /// Describes the condition, as in "ADDRESS accepts connections".
    fn describe(&self) -> String {
        match self {
            Self::Elapsed(span) => format!("{} have passed", show_span(*span)),
            Self::Http { url, .. } => format!("{} returns an expected status", without_query(url)),
            Self::Tcp { address } => format!("{address} accepts connections"),
            Self::Prometheus { query, .. } => format!("`{query}` has a result"),
        }
    }
}

impl Operation for WaitOp {
    fn agent(&self) -> &'static str {
        "wait"
    }

    fn describe(&self) -> String {
        match (&self.until, &self.holds) {
            (Until::Elapsed(span), None) => format!("waits for {}", show_span(*span)),
            (Until::Elapsed(span), Some(holds)) => {
                format!("checks for {} that {}", show_span(*span), holds.describe())
            }
            (until, _) => format!("waits until {}", until.describe()),
        }
    }

    fn each_text(&mut self, visit: &mut dyn FnMut(&mut String)) {
        for until in std::iter::once(&mut self.until).chain(self.holds.as_deref_mut()) {
            match until {
                Until::Http { url, .. } => visit(url),
                Until::Prometheus { url, query } => [url, query].into_iter().for_each(&mut *visit),
                Until::Elapsed(_) | Until::Tcp { .. } => {}
            }
        }
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        std::iter::once(&self.until)
            .chain(self.holds.as_deref())
            .try_for_each(|until| match until {
                Until::Http { url, .. } | Until::Prometheus { url, .. } => check_url(url),
                Until::Elapsed(_) | Until::Tcp { .. } => Ok(()),
            })
    }

    fn recovery(&self) -> Recovery {
        // A wait changes nothing.
        Recovery::Redo
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn resource(&self) -> Option<&str> {
        None
    }

    fn undone(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
