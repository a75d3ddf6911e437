//! Text from targets, operators and links stays text.

use pointsman_base::percent_encoded;
use serde_json::json;

use super::chromium::{Browser, DESKTOP, PHONE};
use super::world::{TWO, report, service, start};
use crate::common::ports;

pub const MARKUP: &str = "\"'></title></code><img src=x onerror=alert(1)>";

/// Appends `HOSTILE` to each string that the daemon returns, except to times and to the values of
/// enumerations.
const POISON: &str = "
    const fixed = /^(at|since|started|began|ended|type|severity|condition|mode|verdict|version)$/;
    const poison = (key, value) => (typeof value === 'string' && !fixed.test(key) ? value + HOSTILE : value);
    Response.prototype.json = async function () { return JSON.parse(await this.text(), poison); };";

/// Everything in the page that a hostile text could have caused.
pub const DAMAGE: &str = r"[
    ...[...document.querySelectorAll('img, body script, [onerror]')].map((element) => element.outerHTML),
    ...[...document.querySelectorAll('a[href]')].map((a) => a.getAttribute('href')).filter((to) => !/^(#\/|v1\/)/.test(to)),
    ...((document.title + document.body.textContent).match(/.{0,20}[\u202e\u001b]/g) ?? []),
]";

/// Applies [`POISON`] to the pages that are opened from now on.
pub fn poison(browser: &mut Browser) {
    let hostile = json!(format!(
        " {MARKUP} javascript:alert(1) \u{202e}\u{1b}[2J {}",
        "W".repeat(200)
    ));
    let script = format!("const HOSTILE = {hostile}; {POISON}");
    browser.call(
        "Page.addScriptToEvaluateOnNewDocument",
        json!({"source": script}),
    );
}

#[test]
fn hostile_text_in_every_field_stays_text() {
    let mut browser = Browser::start("page-hostile");
    let rest = format!(
        "mode: act\n\
         clusters: {{locks: {{etcd: {{inside: {{eu-west: [\"http://127.0.0.1:{}\"]}}}}}}}}\n\
         workflows: [{{file: ask.yaml}}]\nservices:\n{}",
        ports::free(),
        service("www", ["eu-west", "us-east"], "")
    );
    let question = json!(format!("{MARKUP}\u{202e}"));
    let workflow = format!(
        "version: 1\nstages:\n  \
         sure: {{agent: approval, timeout: 10m, spec: {{question: {question}}}}}\n"
    );
    let daemon = start("page-hostile", &TWO, &rest, &[("ask.yaml", &workflow)]);
    for order in [
        &[
            "workflow", "run", "ask", "--from", "eu-west", "--to", "us-east",
        ][..],
        &["dial", "www", "us-east=100", "--expires", "1h"],
        &["region", "drain", "eu-west", "--expires", "1h"],
    ] {
        let output = daemon.cli(&[order, &["--owner", MARKUP, "--reason", MARKUP]].concat());
        assert!(output.succeeded(), "{output}");
    }

    report(&daemon, "eu-west", "fail", MARKUP);
    let id = daemon.executions()[0].id.to_string();
    browser.open(&daemon, "");
    browser.wait_for(".problems", "eu-west is down");

    let mut assert_harmless = |page: &str| {
        browser.open(&daemon, page);
        browser.wait_for("main", MARKUP);
        assert_eq!(browser.evaluate(DAMAGE), json!([]), "{page}");
    };
    let encoded = percent_encoded(MARKUP, b"");
    for page in [
        "",
        "#/services/www",
        "#/timeline",
        &format!("v1/executions/{id}/report"),
    ] {
        assert_harmless(page);
    }

    for page in [
        "#/regions/",
        "#/search?q=",
        "#/services?region=",
        "#/services?only=",
    ] {
        assert_harmless(&format!("{page}{encoded}"));
    }

    poison(&mut browser);
    browser.open(&daemon, "");
    let lists = [
        "problems",
        "regions",
        "services",
        "clusters",
        "workflows",
        "executions",
        "timeline",
        "search?q=s",
    ];
    let items = [
        "regions/eu-west",
        "services/www",
        "clusters/locks",
        &format!("executions/{id}"),
        "",
    ];
    for page in lists.iter().chain(&items) {
        browser.evaluate(&format!(
            "document.querySelector('main').replaceChildren(); location.hash = '#/{page}'"
        ));
        browser.wait_for("main", "\\u{202e}\\u{1b}[2J");
        assert_eq!(browser.evaluate(DAMAGE), json!([]), "{page}");
        browser.resize(PHONE);
        browser.assert_fits();
        browser.resize(DESKTOP);
    }
}
