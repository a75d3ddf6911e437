//! Checks that compare a value from a Prometheus server with a bound.

use pointsman_base::{SecretRef, SourceSpan};
use url::Url;

use crate::bind::Binder;
use crate::model::{Access, Beyond, Credential, PrometheusCheck};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(super) fn prometheus(
        &mut self,
        own: spec::PrometheusCheck,
        place: &SourceSpan,
    ) -> Option<PrometheusCheck> {
        let url = self.prometheus_url(&own.url, &own.query);
        let beyond = match (own.above, own.below) {
            (Some(above), None) => Some(Beyond::Above(above.value)),
            (None, Some(below)) => Some(Beyond::Below(below.value)),
            (None, None) | (Some(_), Some(_)) => {
                self.diagnostics
                    .error(place, "exactly one of `above` and `below` is needed")
                    .help("write either `above: N` or `below: N`");
                None
            }
        };

        let access = self.prometheus_access(own.tls, own.bearer, own.basic);
        Some(PrometheusCheck {
            url: url?,
            query: own.query.value,
            beyond: beyond?,
            series: own.series,
            no_data: own.no_data,
            stale_after: own.stale_after.map(|span| span.0),
            access,
        })
    }

    /// Reads the URL of a server, and checks the query for it.
    pub(in crate::bind) fn prometheus_url(
        &mut self,
        text: &Placed<String>,
        query: &Placed<String>,
    ) -> Option<Url> {
        let url = self.url(text);
        if url.as_ref().is_some_and(|url| url.query().is_some()) {
            self.diagnostics.error(
                &text.place,
                "the URL of a Prometheus server must not have a query string",
            );
        }

        if query.value.trim().is_empty() {
            self.diagnostics
                .error(&query.place, "`query` is empty")
                .help("write an expression in PromQL");
        }

        url
    }

    pub(in crate::bind) fn prometheus_access(
        &mut self,
        tls: Option<spec::Tls>,
        bearer: Option<SecretRef>,
        basic: Option<spec::Basic>,
    ) -> Access {
        let mut access = self.access(tls);
        access.credential = match (bearer, basic) {
            (Some(_), Some(basic)) => {
                self.diagnostics
                    .error(&basic.user.place, "`bearer` and `basic` exclude each other")
                    .help("write either `bearer` or `basic`");
                None
            }
            (Some(token), None) => Some(Credential::Bearer(self.secret(token))),
            (None, Some(basic)) => Some(Credential::Basic {
                user: basic.user.value,
                password: self.secret(basic.password),
            }),
            (None, None) => None,
        };
        access
    }
}
