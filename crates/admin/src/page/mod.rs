//! The page that a browser gets at the daemon's address. It shows what the API says, and loads nothing from elsewhere.

pub mod report;

use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use pointsman_base::base64;
use pointsman_decide::Report;
use ring::digest::{SHA256, digest};

/// Only this server's own files, and no other page may frame them.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Whether the client is a browser, which asks for HTML before anything else.
pub(super) fn is_wanted(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    accept.is_some_and(|accept| accept.contains("text/html"))
}

pub(super) async fn html() -> Response {
    file("text/html; charset=utf-8", include_str!("page.html"))
}

pub(super) async fn style() -> Response {
    file("text/css; charset=utf-8", include_str!("page.css"))
}

pub(super) async fn script() -> Response {
    file("text/javascript; charset=utf-8", include_str!("page.js"))
}

/// The report on an execution, as a self-contained page with an inline style sheet.
pub(super) fn of_report(report: &Report) -> Response {
    let digest = digest(&SHA256, report::STYLE.as_bytes());
    let digest = base64(digest);
    let policy =
        format!("default-src 'none'; base-uri 'none'; frame-ancestors 'none'; style-src 'sha256-{digest}'");
    answer("text/html; charset=utf-8", &policy, report::page(report))
}

fn file(kind: &'static str, text: &'static str) -> Response {
    answer(kind, POLICY, text.to_owned())
}

fn answer(kind: &str, policy: &str, text: String) -> Response {
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // After an upgrade the page and its script must belong together.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, text).into_response()
}
