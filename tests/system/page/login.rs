//! Signing in and out, and what each listener and role shows.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use serde_json::json;

use super::chromium::{Browser, NOT_LOOPBACK, PHONE};
use super::operator::{OPERATOR, ask, orders, token};
use crate::api::site::{Client, Site, issue};

#[test]
fn a_link_survives_the_sign_in_and_never_acts() {
    let mut browser = Browser::start("page-login");
    let site = Site::start(
        "page-login",
        &[("alice", OPERATOR), ("blind", "{allow: [dial]}")],
        "",
    );
    let (id, question) = ask(&site);
    let link = format!("#/executions/{id}?question={question}");
    browser.open_api(&site, &link);
    assert!(
        browser.texts("#signin .callout").is_empty(),
        "a first visit is no error"
    );
    browser.shoot("sign-in");
    browser.submit_token("guess");
    browser.wait_for("#signin .callout", "this is not a token");
    browser.submit_token(&token(&site, "blind"));
    browser.wait_for("#signin .callout", "no role that allows read");
    browser.shoot("sign-in-refused");
    assert_eq!(browser.evaluate("sessionStorage.length"), 0);

    browser.sign_in(&site, "alice");
    browser.wait_for(".linked", "Move?");
    browser.shoot("linked-question");
    assert_eq!(
        browser.evaluate("[location.hash, localStorage.length, document.cookie]"),
        json!([link, 0, ""])
    );

    // With a session, the link opens at once.
    browser.open_api(&site, &link);
    assert_eq!(
        browser.texts(".linked .offers button"),
        ["Approve…", "Decline…"]
    );
    let requested = "performance.getEntries().some((entry) => entry.name.includes('v1/orders'))";
    assert_eq!(browser.evaluate(requested), false);
    assert!(browser.texts("dialog").is_empty() && orders(&site).is_empty());

    browser.tap("main a", "Incident report");
    browser.wait_for("main", "Workflow started");
    browser.shoot("report");
    browser.resize(PHONE);
    browser.assert_fits();
    browser.tap("#signout", "Sign out");
    browser.wait_for("h1", "Sign in");
    browser.assert_fits();
    assert_eq!(browser.evaluate("sessionStorage.length"), 0);
    assert!(!browser.texts("body").concat().contains(&id));

    browser.open_api(&site, "#/regions/eu");
    browser.sign_in(&site, "alice");
    browser.tap(".offers button", "Drain eu");
    site.daemon
        .edit("2090-01-01, roles: [alice]", "2020-01-01, roles: [alice]");
    site.daemon.run(&["reload"]);
    browser.wait_for("#signin .callout", "expired at 2020");
    assert!(browser.texts("dialog").is_empty());
    assert_eq!(
        browser.evaluate("[sessionStorage.length, location.hash]"),
        json!([0, "#/regions/eu"])
    );
}

#[test]
fn only_what_the_roles_allow_is_offered() {
    let mut browser = Browser::start("page-roles");
    let roles = [
        ("alice", OPERATOR),
        ("reader", "{allow: [read]}"),
        ("europe", "{allow: [read, drain, dial], regions: [eu, us]}"),
        ("blogger", "{allow: [read, approve], workflows: [other]}"),
    ];
    let site = Site::start("page-roles", &roles, "");
    let execution = format!("executions/{}", ask(&site).0);
    let offered = |browser: &mut Browser| {
        let pages = [
            execution.as_str(),
            "regions/eu",
            "regions/ap",
            "services/shop",
            "services/blog",
        ];
        let buttons = pages.map(|page| {
            browser.evaluate(&format!("location.hash = '#/{page}'"));
            browser.wait_for("h1", &format!("{} ", page.split_once('/').unwrap().1));

            // The question is also shown with its regions and its service.
            browser
                .texts(if page == execution {
                    ".offers button"
                } else {
                    ".heading button"
                })
                .concat()
        });
        buttons.concat()
    };

    browser.open_api(&site, "");
    for (credential, expected) in [
        (
            "alice",
            "Approve…Decline…Drain eu…Drain ap…Dial shop…Dial blog…",
        ),
        ("europe", "Drain eu…Dial shop…"),
        ("reader", ""),
        ("blogger", ""),
    ] {
        browser.sign_in(&site, credential);
        assert_eq!(offered(&mut browser), expected, "{credential}");
    }

    browser.open_url(&format!("http://{}/", site.http));
    assert_eq!(offered(&mut browser), "");
    browser.wait_for("body > footer", "read-only");
}

#[test]
fn the_http_listener_stays_read_only_and_gets_no_token_in_the_clear() {
    let mut browser = Browser::start("page-plain");
    let mut site = Site::prepare(
        "page-plain",
        &[("alice", OPERATOR)],
        "http: {require_login: true}",
    );
    site.daemon.start();
    browser.open_url(&format!("http://{}/#/regions/eu", site.http));
    browser.sign_in(&site, "alice");
    browser.wait_for("body > footer", "read-only");
    assert!(browser.texts(".offers").is_empty());

    let remote = format!("http://{}/", site.http.replace("127.0.0.1", NOT_LOOPBACK));
    browser.open_url(&remote);
    assert!(browser.texts("#token").is_empty());
    browser.shoot("needs-https");
    assert_eq!(browser.texts("h1"), ["Sign-in needs HTTPS"]);
}

/// A headless browser cannot choose a certificate, so a relay presents it.
#[test]
fn a_client_certificate_signs_in_without_a_form() {
    let mut browser = Browser::start("page-certificate");
    let site = Site::start("page-certificate", &[("alice", OPERATOR)], "");
    site.add_credential("card: {person: carol, certificate_name: carol.test, roles: [alice]}");
    site.daemon.run(&["reload"]);
    let pem = issue(&site.ca, &["carol.test"], 2090);
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    relay.set_nonblocking(true).unwrap();
    let url = format!("http://{}/#/regions/eu", relay.local_addr().unwrap());
    let visit = std::thread::spawn(move || {
        browser.open_url(&url);
        browser.wait_for("body > footer", "carol (credential card)");
        assert_eq!(browser.texts(".offers button, #signout"), ["Drain eu…"]);
    });
    while !visit.is_finished() {
        if let Ok((stream, _)) = relay.accept() {
            let client = site.connect_to(&site.api, Some(&pem));
            std::thread::spawn(move || pass_on(&stream, client));
        }
        std::thread::sleep(Duration::from_millis(5));
    }

    visit.join().unwrap();
}

/// Relays requests that have no body, until one side closes its connection.
fn pass_on(mut stream: &TcpStream, mut client: Client) -> Option<()> {
    let mut requests = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            requests
                .read_line(&mut head)
                .ok()
                .filter(|length| *length > 0)?;
        }

        // The client reads only text.
        client
            .0
            .get_mut()
            .write_all(head.replace("gzip", "identity").as_bytes())
            .ok()?;
        let answer = client.answer()?;
        stream
            .write_all((answer.head + &answer.body).as_bytes())
            .ok()?;
    }
}
