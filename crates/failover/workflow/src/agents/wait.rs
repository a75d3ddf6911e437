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
    shape: || shape_of::<Wait>(node_shape),
    unquoted_keys: &["address"],
    remote: Some(Carried::Wait),
    may_clean_up: true,
};

const CONSECUTIVE_MAX: u32 = 1000;
/// How many consecutive checks of a `while` condition must fail by default before the wait fails.
const DEFAULT_FAILURES: u32 = 3;
const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);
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

fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("UntilHttp", "status") => Some(Shape::status()),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Wait = read(node, reader.diagnostics)?;
    let holds = match &spec.holds {
        Some(keys) => Some(Box::new(bind_while(reader, keys, &spec, node)?)),
        None => None,
    };

    Some(Spec::Fixed(Op::Wait(WaitOp {
        until: bind_end(reader, &spec, node)?,
        holds,
        interval: bind_interval(reader, &spec),
        consecutive: bind_consecutive(reader, &spec),
        step: false,
    })))
}

/// Reads the condition that must hold throughout a timed wait.
fn bind_while(
    reader: &mut Reader<'_>,
    keys: &UntilKeys,
    spec: &Wait,
    node: &Node,
) -> Option<Until> {
    if spec.span.is_none() {
        let place = &node.get("while").unwrap_or(node).place;
        reader
            .diagnostics
            .error(place, "`while` requires `for`")
            .help("write how long the condition must hold: `for: 5m`");
        return None;
    }

    bind_condition(reader, keys)
}

/// Reads what ends the wait: either `for` or `until`.
fn bind_end(reader: &mut Reader<'_>, spec: &Wait, node: &Node) -> Option<Until> {
    match (&spec.span, &spec.until) {
        (Some(span), None) => {
            if spec.holds.is_none() {
                report_unused_polling_keys(reader, spec);
            }
            Some(Until::Elapsed(span.value.0))
        }
        (None, Some(until)) => bind_condition(reader, until),
        (Some(span), Some(_)) => {
            reader
                .diagnostics
                .error(&span.place, "`for` and `until` cannot be used together");
            None
        }
        (None, None) => {
            // A key that is present but invalid was reported already.
            if node.get("for").is_none() && node.get("until").is_none() {
                reader
                    .diagnostics
                    .error(&node.place, "nothing to wait for")
                    .help(
                        "write `for: 30s`, or `until: {http: {url: …}}`, or `until: {tcp: \
                         {address: …}}`",
                    );
            }
            None
        }
    }
}

/// Reports `interval` and `consecutive` in a wait that has no condition to poll.
fn report_unused_polling_keys(reader: &mut Reader<'_>, spec: &Wait) {
    let message = |key: &str| {
        format!("`{key}` requires `until` or `while`; it has no effect with `for` alone")
    };

    if let Some(interval) = &spec.interval {
        reader
            .diagnostics
            .error(&interval.place, message("interval"));
    }
    if let Some(count) = &spec.consecutive {
        reader
            .diagnostics
            .error(&count.place, message("consecutive"));
    }
}

fn bind_interval(reader: &mut Reader<'_>, spec: &Wait) -> Duration {
    let Some(written) = &spec.interval else {
        return DEFAULT_INTERVAL;
    };

    let interval = written.value.0;
    if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval) {
        reader
            .diagnostics
            .error(&written.place, "an interval is between 100ms and 1h");
    }

    interval
}

fn bind_consecutive(reader: &mut Reader<'_>, spec: &Wait) -> u32 {
    let Some(written) = &spec.consecutive else {
        return if spec.holds.is_some() {
            DEFAULT_FAILURES
        } else {
            1
        };
    };

    let consecutive = written.value;
    if !(1..=CONSECUTIVE_MAX).contains(&consecutive) {
        reader.diagnostics.error(
            &written.place,
            format!("{consecutive} is not between 1 and {CONSECUTIVE_MAX}"),
        );
    }

    consecutive
}

/// Reads the URL that a wait polls.
fn bind_url(reader: &mut Reader<'_>, url: &Placed<String>) -> Option<String> {
    if let Some(error) = template::find_error(&url.value) {
        // Only a warning, because files that earlier releases accepted must still load.
        reader
            .diagnostics
            .warn(&url.place, error)
            .help("the text is sent unchanged");
    } else if url.value.contains("${") {
        // `check_filled` validates the URL once its placeholders are filled in.
        return Some(url.value.clone());
    }

    Some(reader.parse_value(url, parse_url)?.to_string())
}

/// Reads the value of `until` or `while`.
fn bind_condition(reader: &mut Reader<'_>, keys: &UntilKeys) -> Option<Until> {
    match keys {
        UntilKeys::Http(http) => {
            let status = reader.statuses(http.status.as_deref());
            let url = bind_url(reader, &http.url)?;
            Some(Until::Http { url, status })
        }
        UntilKeys::Tcp(tcp) => {
            let address = reader.parse_value(&tcp.address, parse_host_port)?;
            Some(Until::Tcp { address })
        }
        UntilKeys::Prometheus(prometheus) => {
            let url = bind_url(reader, &prometheus.url)?;
            let query = prometheus.query.value.clone();
            Some(Until::Prometheus { url, query })
        }
    }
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

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        for until in std::iter::once(&mut self.until).chain(self.holds.as_deref_mut()) {
            match until {
                Until::Http { url, .. } => visit(url),
                Until::Prometheus { url, query } => {
                    visit(url);
                    visit(query);
                }
                Until::Elapsed(_) | Until::Tcp { .. } => {}
            }
        }
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        for until in std::iter::once(&self.until).chain(self.holds.as_deref()) {
            match until {
                Until::Http { url, .. } | Until::Prometheus { url, .. } => check_url(url)?,
                Until::Elapsed(_) | Until::Tcp { .. } => {}
            }
        }

        Ok(())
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

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
