//! Checks over HTTP.

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{HttpApplication, HttpCheck, HttpExpect, HttpMethod, HttpVersion, StatusRange};
use crate::read::Placed;
use crate::spec;
use crate::yaml::{Node, Value};

/// The highest `body_bytes_max`: thousands of checks may run at once.
const BODY_BYTES_MAX: usize = 16 << 20;
/// The highest `redirects`; browsers give up at twenty.
const REDIRECTS_MAX: usize = 10;

impl Binder<'_> {
    pub(super) fn http(&mut self, http: spec::HttpCheck, place: &SourceSpan) -> Option<HttpCheck> {
        let status = match &http.status {
            None => vec![StatusRange {
                first: 200,
                last: 299,
            }],
            Some(nodes) => nodes.iter().filter_map(|node| self.status(node)).collect(),
        };

        if http.status.as_ref().is_some_and(Vec::is_empty) {
            self.diagnostics
                .error(place, "`status` is empty: no answer would ever pass");
        }

        let headers = http
            .headers
            .iter()
            .filter_map(|(name, node)| Some((name.to_ascii_lowercase(), self.header(node)?)))
            .collect();
        let version = http
            .version
            .map_or(HttpVersion::default(), |node| self.http_version(&node));
        let expect = self.http_expect(&http.expect);
        if http.method == HttpMethod::Head && (expect.tests_body() || http.body.is_some()) {
            self.diagnostics
                .error(
                    place,
                    "HEAD has no body, neither in the request nor in the answer",
                )
                .help("use GET, or leave `expect` and `body` out");
        }

        let application = http
            .application
            .map(|it| Box::new(self.application(&it, http.method)));
        let connect = http.connect.as_ref().and_then(|text| self.host_port(text));
        let url = self.url(&http.url);
        let identity = self.client_certificate_for(url.as_ref(), http.cert, http.key);

        let insecure = http.insecure_skip_verify.filter(|it| it.value);
        if let Some(insecure) = &insecure
            && http.ca.is_some()
        {
            self.diagnostics
                .error(&insecure.place, "`ca` has no effect without verification")
                .help("remove `insecure_skip_verify` to verify with that CA, or remove `ca`");
        }

        Some(HttpCheck {
            url: url?,
            version,
            method: http.method,
            body: http
                .body
                .map(|body| body.value.into_bytes())
                .unwrap_or_default(),
            status,
            headers,
            connect,
            ca: http.ca.map(|path| self.path(&path)),
            identity,
            skips_verification: insecure.is_some(),
            proxy_protocol: http.proxy_protocol,
            expect,
            application,
            body_bytes_max: self.within(
                &http.body_bytes_max,
                1..=BODY_BYTES_MAX,
                HttpCheck::BODY_BYTES,
            ),
            redirects: self.within(&http.redirects, 0..=REDIRECTS_MAX, 0),
        })
    }

    fn http_expect(&mut self, spec: &spec::HttpExpect) -> HttpExpect {
        let not_in_body = spec.not_in_body.as_ref().and_then(|node| {
            let test = self.matching(node)?;
            if test.holds(b"") && test.holds(b"any text") {
                self.diagnostics
                    .error(
                        &node.place,
                        "every body contains this, so no answer would pass",
                    )
                    .help("write the text of the error page");
            }
            Some(test)
        });

        let json = spec.json.iter();
        HttpExpect {
            body: spec.body.as_ref().and_then(|node| self.matching(node)),
            not_in_body,
            header: spec.header.as_ref().map(|header| self.header_mark(header)),
            json: json
                .filter_map(|(pointer, node)| self.json_test(pointer, node))
                .collect(),
        }
    }

    fn application(
        &mut self,
        spec: &Placed<spec::HttpApplication>,
        method: HttpMethod,
    ) -> HttpApplication {
        let spec::HttpApplication {
            status,
            header,
            body,
        } = &spec.value;
        if status.is_empty() && header.is_none() && body.is_none() {
            self.diagnostics
                .error(
                    &spec.place,
                    "`application` does not say how to recognise the application",
                )
                .help(
                    "set `status`, `header` or `body`, as in `application: {header: \
                     x-app-version}`",
                );
        }

        if let Some(body) = body.as_ref()
            && method == HttpMethod::Head
        {
            self.diagnostics
                .error(&body.place, "the answer to HEAD has no body")
                .help("use GET, or `header`");
        }

        HttpApplication {
            status: status.iter().filter_map(|node| self.status(node)).collect(),
            header: header.as_ref().map(|header| self.header_mark(header)),
            body: body.as_ref().and_then(|node| self.matching(node)),
        }
    }

    fn header_mark(&mut self, header: &Placed<String>) -> (String, String) {
        let text = header.value.to_ascii_lowercase();
        let (name, part) = text.split_once(':').unwrap_or((&text, ""));

        // RFC 9110 §5.6.2
        let is_token = |it: char| it.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(it);
        if name.is_empty() || !name.chars().all(is_token) {
            self.diagnostics
                .error(
                    &header.place,
                    "`header` does not begin with the name of a header",
                )
                .help(
                    "write a name, such as `x-app-version`, or add a part of the value: `\"server: \
                     uvicorn\"`",
                );
        }

        (name.to_owned(), part.trim().to_owned())
    }

    /// YAML reads `1.1` and `2` as numbers, `"1.1"` as a text.
    fn http_version(&mut self, node: &Node) -> HttpVersion {
        let text = match &node.value {
            Value::Text(text) => text.as_str(),
            Value::Int(_) | Value::Float(_) => node.place.text(),
            _ => "",
        };
        match text {
            "auto" => HttpVersion::Auto,
            "1.1" => HttpVersion::V1_1,
            "2" => HttpVersion::V2,
            _ => {
                self.diagnostics
                    .error(
                        &node.place,
                        format!("`{}` is not a supported HTTP version", node.place.text()),
                    )
                    .help("write auto, 1.1 or 2");
                HttpVersion::default()
            }
        }
    }
}
