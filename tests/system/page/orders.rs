//! Orders from the console.

use serde_json::json;

use super::chromium::{Browser, PHONE};
use super::hostile::{DAMAGE, MARKUP, poison};
use super::operator::{OPERATOR, ask, orders};
use super::world::PATIENCE;
use crate::api::site::{SHOP, Site};
use crate::common::until;

const CHIEF: &str = "{allow: [read, drain, release, dial, approve, override_guards]}";

/// Notes the body of each order, and loses the reply to the first one.
const LOSE_FIRST_REPLY: &str = "
    const send = fetch;
    window.sent = [];
    window.fetch = async (url, options) => {
        const response = await send(url, options);
        if (url === 'v1/orders' && sent.push(options.body) === 1) throw new TypeError();
        return response;
    };";

#[track_caller]
fn run(site: &Site, command: &str) {
    let output = site.daemon.cli(
        &command
            .split(' ')
            .chain(["--reason", "meanwhile"])
            .collect::<Vec<_>>(),
    );
    assert!(output.succeeded(), "{output}");
}

#[track_caller]
fn wait_for_shop(site: &Site, address: &str) {
    until(address, PATIENCE, || {
        site.daemon.addresses(SHOP) == [address]
    });
}

#[test]
#[ignore = "long"]
fn two_persons_approve_and_two_credentials_of_one_count_once() {
    let mut browser = Browser::start("page-two");
    let site = Site::start(
        "page-two",
        &[("alice", OPERATOR), ("phone", OPERATOR), ("bob", OPERATOR)],
        "",
    );
    site.daemon.edit("person: phone", "person: alice");
    site.daemon.run(&["reload"]);
    ask(&site);
    browser.open_api(&site, "");
    browser.sign_in(&site, "alice");
    browser.wait_for(".offers", "Approve");
    browser.shoot("overview");
    assert_eq!(browser.texts(".waits h3").len(), 1);
    browser.wait_for(".waits h3", "The workflow move from eu to us is waiting");
    browser.wait_for(".waits", "Move?");
    let mut background = |it| {
        browser.evaluate(&format!(
            "getComputedStyle(document.querySelector('.waits {it}')).backgroundColor"
        ))
    };
    assert_ne!(
        background(".offers button"),
        background(".offers button:last-child")
    );
    browser.tap(".offers button", "Approve");
    browser.wait_for("dialog .notes", "1 more must approve");
    assert_eq!(browser.texts("dialog .chip"), ["eu", "us"]);
    assert!(!browser.can_confirm(), "it needs a reason");
    browser.fill("#reason", "eu is on fire");
    browser.type_keys("\r");
    browser.shoot("approve");
    assert!(
        browser.can_confirm() && orders(&site).is_empty(),
        "Enter gives no order"
    );
    browser.tap("#confirm", "Approve");
    browser.close_accepted();

    browser.sign_in(&site, "phone");
    browser.wait_for(".waits", "Approved by alice");
    assert_eq!(browser.texts(".waits .offers button"), ["Decline…"]);
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);

    browser.sign_in(&site, "bob");
    browser.tap(".offers button", "Approve");
    browser.confirm("Approve", "agreed");
    browser.close_accepted();
    wait_for_shop(&site, "192.0.2.2");
    assert_eq!(
        orders(&site)[..2],
        [
            "alice (credential alice): eu is on fire",
            "bob (credential bob): agreed"
        ]
    );
}

#[test]
fn a_stale_approval_shows_the_new_question() {
    let mut browser = Browser::start("page-outdated");
    let site = Site::start("page-outdated", &[("alice", OPERATOR)], "");
    let (id, question) = ask(&site);
    browser.open_api(&site, &format!("#/executions/{id}?question={question}"));
    browser.sign_in(&site, "alice");
    browser.tap(".offers button", "Approve");
    browser.wait_for("dialog .notes", "1 more must approve");
    let shown = browser.texts("dialog .question");

    run(&site, "workflow decline");
    browser.wait_for(
        "main .callout",
        "The question in this link is no longer asked",
    );
    assert!(browser.texts(".linked").is_empty());
    assert_eq!(
        browser.texts("dialog .question"),
        shown,
        "a refresh leaves the dialog alone"
    );
    browser.confirm("Approve", "too late");
    browser.wait_for("dialog .callout", "This question is no longer asked");
    browser.wait_for("dialog .effects .question", "declined");
    browser.shoot("stale");
    assert!(browser.texts("#confirm").is_empty());
    assert_eq!(orders(&site).len(), 1);

    browser.tap("dialog .offers button", "Approve");
    browser.wait_for("dialog .question", "declined");
    browser.wait_for("dialog .question", "Its question: Move?");
    browser.shoot("declined");
    assert_eq!(
        browser.evaluate("document.querySelector('#reason').value"),
        ""
    );
    browser.confirm("Approve", "I have read it");
    browser.close_accepted();
    browser.shoot("stale-link");

    // The question changes between the last preview and the order, so only the daemon can notice.
    browser.wait_for(".waits", "Approved by alice");
    browser.evaluate(
        "const send = fetch;
         window.fetch = async (url, options) => {
             if (url === 'v1/orders') await new Promise((resume) => { window.resume = resume; });
             return send(url, options);
         };",
    );
    browser.tap(".offers button", "Decline");
    browser.confirm("Decline", "overtaken");
    browser.wait_until("'resume' in window");
    run(&site, "workflow decline");
    browser.evaluate("resume()");
    browser.wait_for("dialog .callout", "This question is no longer asked");
    assert!(!orders(&site).concat().contains("overtaken"));
}

#[test]
#[ignore = "long"]
fn a_phone_drains_releases_and_dials_after_a_preview() {
    let mut browser = Browser::start("page-phone");
    let site = Site::start("page-phone", &[("alice", OPERATOR)], "");
    browser.resize(PHONE);
    browser.open_api(&site, "#/regions/eu");
    browser.sign_in(&site, "alice");
    browser.shoot("phone-region");
    browser.evaluate(LOSE_FIRST_REPLY);
    browser.tap(".offers button", "Drain eu");
    browser.wait_for("dialog h3", "Answers change for 2 names");
    browser.fill("#reason", "kernel update");
    browser.assert_fits();
    browser.shoot("phone-drain");
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    browser.evaluate("for (const _ of [1, 2]) document.querySelector('#confirm').click()");
    browser.wait_for("dialog .outcome", "may or may not be in force");
    browser.shoot("phone-unsure");
    wait_for_shop(&site, "192.0.2.2");
    run(&site, "region release eu");
    browser.tap("#confirm", "Send again");
    browser.wait_for("dialog .outcome", "Accepted earlier");
    browser.shoot("phone-repeated");
    browser.close_accepted();
    assert_eq!(
        browser.evaluate("[sent.length, new Set(sent).size]"),
        json!([2, 1])
    );
    assert_eq!(
        site.daemon.region("eu")["duty"],
        "active",
        "the repetition has done nothing"
    );

    run(&site, "region drain eu --expires 1h");
    browser.tap(".offers button", "Release eu");
    browser.wait_for("dialog .notes", "ends the override");
    browser.confirm("Release", "done");
    browser.wait_for("dialog .outcome", "Accepted");
    browser.shoot("phone-accepted");
    browser.close_accepted();
    wait_for_shop(&site, "192.0.2.1");

    browser.open_api(&site, "#/services/shop");
    browser.tap(".offers button", "Dial shop");
    browser.fill(".shares label:nth-of-type(1) input", "0");
    browser.wait_for("dialog .callout", "would have no region");
    browser.fill(".shares label:nth-of-type(1) input", "-1");
    browser.wait_for("dialog .callout", "whole number");
    browser.fill(".shares label:nth-of-type(1) input", "75");
    browser.fill(".shares label:nth-of-type(2) input", "25");
    browser.wait_for("dialog .chip", "25 %");
    browser.assert_fits();
    browser.shoot("phone-dial");

    // What the operator has seen is no longer what would happen.
    run(&site, "dial shop us=1");
    browser.confirm("Dial", "canary");
    browser.wait_for("dialog .outcome", "The preview has changed");
    browser.shoot("phone-changed");
    assert!(!orders(&site).concat().contains("canary"));
    browser.tap("#confirm", "Dial");
    browser.close_accepted();
    browser.wait_for("main .share", "75 %");
    browser.tap(".offers button", "Release the dial");
    browser.confirm("Release", "canary is fine");
    browser.close_accepted();
    browser.wait_for("main .share", "100 %");

    // The timeline also has the orders that are no longer in force.
    browser.open_api(&site, "#/timeline?kind=order");
    browser.wait_for(".timeline", "alice (credential alice): kernel update");
    browser.assert_fits();
    browser.shoot("phone-timeline");
    let requests = |route| {
        format!("performance.getEntries().filter((it) => it.name.includes('{route}')).length")
    };
    browser.wait_until(&format!("{} > 2", requests("v1/page/timeline")));
    assert_eq!(
        browser.evaluate(&requests("v1/history")),
        1,
        "the journal is not polled"
    );
}

#[test]
fn overriding_a_guard_is_a_step_and_a_permission_of_its_own() {
    let mut browser = Browser::start("page-guard");
    let site = Site::start("page-guard", &[("alice", OPERATOR), ("chief", CHIEF)], "");
    run(&site, "region drain us --expires 1h");
    browser.open_api(&site, "#/regions/eu");
    for (credential, boxes) in [("alice", 0), ("chief", 1)] {
        browser.evaluate("document.querySelector('dialog')?.close()");
        browser.sign_in(&site, credential);
        browser.tap(".offers button", "Drain eu");
        browser.wait_for("dialog .callout", "A safety check refuses this");
        browser.fill("#reason", "flood");
        browser.shoot(&format!("guard-{credential}"));
        assert!(!browser.can_confirm());
        assert_eq!(browser.texts(".override").len(), boxes);
    }

    browser.tap(".override", "--even-if-empty");
    browser.wait_for("dialog .callout", "You are overriding");
    browser.shoot("guard-overridden");
    browser.tap("#confirm", "Override and drain");
    browser.close_accepted();
    assert_eq!(site.daemon.region("eu")["duty"], "drained");
}

#[test]
fn hostile_text_in_dialogs_stays_text() {
    let mut browser = Browser::start("page-hostile-orders");
    let site = Site::start("page-hostile-orders", &[("alice", CHIEF)], "");
    let (id, _) = ask(&site);
    run(&site, "region drain us --expires 1h");
    browser.resize(PHONE);
    browser.open_api(&site, &format!("#/executions/{id}?question=<img src=x>"));
    browser.sign_in(&site, "alice");
    browser.tap(".offers button", "Decline");
    browser.confirm("Decline", MARKUP);
    browser.close_accepted();
    for page in ["#/timeline".to_owned(), format!("#/reports/{id}")] {
        browser.open_api(&site, &page);
        browser.wait_for("main", MARKUP);
        assert_eq!(browser.evaluate(DAMAGE), json!([]), "{page}");
    }

    poison(&mut browser);
    let assert_harmless = |browser: &mut Browser, selector: &str| {
        browser.wait_for(selector, "\\u{202e}\\u{1b}[2J");
        assert_eq!(browser.evaluate(DAMAGE), json!([]), "{selector}");
        browser.assert_fits();
    };

    // Poisoned names do not exist, so the requests get the real ones back.
    let heal = "const send = fetch, tail = JSON.stringify(HOSTILE).slice(1, -1);
        window.fetch = (url, options) => send(url, {...options, body: options.body?.replaceAll(tail, '')});";
    browser.call(
        "Page.addScriptToEvaluateOnNewDocument",
        json!({"source": heal}),
    );
    for (page, button, shown) in [
        ("regions/eu", "Drain", "dialog .callout"),
        ("regions/us", "Release", "dialog .notes"),
        ("regions/eu", "Drain", "dialog .changes"),
        (&format!("executions/{id}"), "", "dialog .question"),
    ] {
        browser.open_api(&site, &format!("#/{page}"));
        browser.tap(
            if button == "Drain" {
                ".heading button"
            } else {
                ".offers button"
            },
            button,
        );
        assert_harmless(&mut browser, shown);
    }

    browser.open_api(&site, &format!("#/reports/{id}"));
    assert_harmless(&mut browser, ".facts");
    browser.tap("#signout", "Sign out");
    browser.submit_token("guess");
    assert_harmless(&mut browser, "#signin .callout");
}
