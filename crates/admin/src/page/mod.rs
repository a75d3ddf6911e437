//! The status page that a browser gets at the daemon's address, and the report on an execution as HTML.
//!
//! `web` has the page itself: plain ES modules that need no build step and load nothing from elsewhere. `data` has the
//! routes that it reads.

mod data;
mod files;
pub mod report;

use axum::Router;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use pointsman_base::base64;
use pointsman_control::Handle;
use pointsman_decide::Report;
use ring::digest::{SHA256, digest};

/// Only this server's own files, and no other page may frame them. Trusted Types make the browser refuse every attempt
/// to turn a text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";
const HTML: &str = "text/html; charset=utf-8";

/// The routes of the page's files and data.
pub(super) fn routes<S: Clone + Send + Sync + 'static>(handle: Handle) -> Router<S> {
    files::FILES.iter().fold(data::routes(handle), |router, &(path, text)| {
        let kind =
            if path.ends_with(".css") { "text/css; charset=utf-8" } else { "text/javascript; charset=utf-8" };
        router.route(path, get(move || async move { answer(kind, POLICY, text) }))
    })
}

/// Whether the client is a browser, which asks for HTML before anything else.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/html"))
}

pub(super) fn html() -> Response {
    answer(HTML, POLICY, include_str!("web/page.html"))
}

/// The report on an execution, as a self-contained page with an inline style sheet.
pub(super) fn of_report(report: &Report) -> Response {
    let digest = base64(digest(&SHA256, report::STYLE.as_bytes()));
    let policy = format!(
        "default-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; style-src 'sha256-{digest}'"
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
