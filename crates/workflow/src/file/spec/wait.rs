//! The `spec` of a `wait` stage.

use std::time::Duration;

use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::Node;
use pointsman_config::{parse_host_port, parse_url};

use super::Reader;
use crate::file::{shape, template};
use crate::{Op, Spec, Until, WaitOp};

const CONSECUTIVE_MAX: u32 = 1000;
/// How many checks in a row must fail until `while` has failed.
const FAILURES: u32 = 3;
const INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(3600);

impl Reader<'_> {
    pub(super) fn wait(&mut self, node: &Node) -> Option<Spec> {
        let spec: shape::Wait = read(node, self.diagnostics)?;
        let interval = spec.interval.as_ref().map_or(INTERVAL, |interval| interval.value.0);
        let usual = if spec.holds.is_some() { FAILURES } else { 1 };
        let consecutive = spec.consecutive.as_ref().map_or(usual, |count| count.value);
        let holds = match (spec.holds, &spec.span) {
            (Some(holds), Some(_)) => Some(Box::new(self.until(holds)?)),
            (Some(_), None) => {
                let place = node.get("while").map_or(&node.place, |holds| &holds.place);
                self.diagnostics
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
                    ("interval", spec.interval.as_ref().map(|interval| &interval.place)),
                    ("consecutive", spec.consecutive.as_ref().map(|count| &count.place)),
                ];
                for (key, place) in idle {
                    if let Some(place) = place {
                        self.diagnostics.error(
                            place,
                            format!("`{key}` requires `until` or `while`; it has no effect with `for` alone"),
                        );
                    }
                }
                Until::Elapsed(span.value.0)
            }
            (None, Some(until)) => self.until(until)?,
            (Some(span), Some(_)) => {
                self.diagnostics.error(&span.place, "`for` and `until` cannot be used together");
                return None;
            }
            (None, None) => {
                if node.get("for").or(node.get("until")).is_none() {
                    self.diagnostics.error(&node.place, "nothing to wait for").help(
                        "write `for: 30s`, or `until: {http: {url: …}}`, or `until: {tcp: {address: …}}`",
                    );
                }
                return None;
            }
        };
        if !(INTERVAL_MIN..=INTERVAL_MAX).contains(&interval)
            && let Some(written) = &spec.interval
        {
            self.diagnostics.error(&written.place, "an interval is between 100ms and 1h");
        }
        if let Some(written) = &spec.consecutive
            && !(1..=CONSECUTIVE_MAX).contains(&consecutive)
        {
            self.diagnostics
                .error(&written.place, format!("{consecutive} is not between 1 and {CONSECUTIVE_MAX}"));
        }
        Some(Spec::Fixed(Op::Wait(WaitOp { until, holds, interval, consecutive, step: false })))
    }

    /// The URL that a wait polls. A URL with `${…}` is validated after that is filled in.
    fn awaited(&mut self, url: &Placed<String>) -> Option<String> {
        match template::fault(&url.value) {
            None if url.value.contains("${") => return Some(url.value.clone()),
            None => {}
            // Only a warning, because files that earlier releases accepted must still load.
            Some(fault) => drop(self.diagnostics.warn(&url.place, fault).help("the text is sent unchanged")),
        }
        Some(self.value(url, parse_url)?.to_string())
    }

    fn until(&mut self, until: shape::Until) -> Option<Until> {
        Some(match until {
            shape::Until::Http(http) => {
                let status = self.statuses(http.status.as_deref());
                Until::Http { url: self.awaited(&http.url)?, status }
            }
            shape::Until::Tcp(tcp) => Until::Tcp { address: self.value(&tcp.address, parse_host_port)? },
            shape::Until::Prometheus(prometheus) => {
                let url = self.awaited(&prometheus.url)?;
                Until::Prometheus { url, query: prometheus.query.value }
            }
        })
    }
}
