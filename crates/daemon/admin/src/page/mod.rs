//! The status page that a browser gets at the daemon's address, and the report on an execution as
//! HTML.
//!
//! `web` has the page itself: plain ES modules that need no build step and load nothing from
//! elsewhere. `data` has the routes that it reads.

mod data;
mod files;
pub mod report;

use std::io::Write as _;
use std::sync::{Arc, LazyLock};

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use pointsman_base::base64;
use pointsman_report::Report;
use ring::digest::{SHA256, digest};

use super::access::Permission;
use super::route::{Content, Route, get};

/// Only this server's own files, and no other page may frame them. Trusted Types make the browser
/// refuse every attempt to turn a text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'";
const HTML: &str = "text/html; charset=utf-8";

/// The routes of the page's files and data.
pub(super) fn routes() -> impl Iterator<Item = Route> {
    let files = files::FILES.iter().map(|&(path, text)| {
        let kind = if path.ends_with(".css") {
            "text/css"
        } else {
            "text/javascript"
        };
        let packed = Arc::new(LazyLock::new(move || gzip(text)));
        let file = move |headers: HeaderMap| async move {
            let kind = format!("{kind}; charset=utf-8");
            let vary = [(header::VARY, "accept-encoding")];
            if accepts_gzip(&headers) {
                answer(
                    &kind,
                    POLICY,
                    (vary, [(header::CONTENT_ENCODING, "gzip")], packed.to_vec()),
                )
            } else {
                answer(&kind, POLICY, (vary, text))
            }
        };

        get(path, Permission::Public, file, "A file of the status page")
            .returns(Content::Text(kind))
    });
    files.chain(data::routes())
}

/// A phone loads all files for each link that it opens.
fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder
        .write_all(text.as_bytes())
        .and_then(|()| encoder.finish())
        .expect("a vector takes every write")
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers
        .get(header::ACCEPT_ENCODING)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default();
    accepted.split(',').any(|coding| coding.trim() == "gzip")
}

/// Whether the client is a browser, which asks for HTML before anything else.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    let accept = headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/html"))
}

pub(super) fn html() -> Response {
    answer(HTML, POLICY, include_str!("web/page.html"))
}

/// The report on an execution, as a self-contained page with an inline style sheet.
pub(super) fn of_report(report: &Report) -> Response {
    let digest = base64(digest(&SHA256, report::STYLE.as_bytes()));
    let policy = format!(
        "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         style-src 'sha256-{digest}'"
    );
    answer(HTML, &policy, report::page(report))
}

fn answer(kind: &str, policy: &str, body: impl IntoResponse) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade the page and its script must belong together.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, body).into_response()
}
