//! The audit log, users' text, and the dial that would bypass an approval.

use pointsman_workflow::State;
use serde_json::json;

use super::site::{SHOP, Site};

#[test]
fn only_a_trusted_proxy_names_the_client() {
    let site = Site::start(
        "audit-proxy",
        &[("alice", "{allow: [reload]}")],
        "trusted_proxies: [127.0.0.2]",
    );
    site.daemon.edit("127.0.0.2", "127.0.0.1");
    let headers = site.bearer("alice") + "x-forwarded-for: 192.0.2.66, 192.0.2.7\r\n";
    let page = format!("{headers}x-forwarded-host: gtm.test\r\norigin: https://gtm.test\r\n");
    for (headers, status) in [(&page, 403), (&headers, 200), (&page, 200)] {
        assert_eq!(
            site.connect().ask("POST /v1/reload", headers, "").status,
            status
        );
    }

    site.daemon.run(&["reload", "--owner", "bob"]);
    let logged = |event| {
        json!(Vec::from_iter(
            site.daemon
                .events(event)
                .iter()
                .map(|it| json!([it["person"], it["client"]]))
        ))
    };

    assert_eq!(
        logged("audit.accepted"),
        json!([
            ["alice", "127.0.0.1"],
            ["alice", "192.0.2.7"],
            ["bob", "local"]
        ])
    );
    assert_eq!(
        logged("audit.sign_in"),
        json!([["alice", "127.0.0.1"], ["alice", "192.0.2.7"]])
    );
    assert_eq!(logged("api.denied"), json!([["alice", "127.0.0.1"]]));
}

#[test]
fn no_text_of_a_user_begins_a_line() {
    const TEXT: &str = "x\nFORGED\rFORGED\u{2028}FORGED";
    let site = Site::start("audit-lines", &[("alice", "{allow: [read]}")], "");
    let stages = json!({
        "hook": {"agent": "exec", "on_failure": "continue", "retry": {"max_attempts": 1},
                 "spec": {"command": ["/bin/sh", "-c", "printf 'x\\nFORGED' >&2; exit 1"], "idempotent": true}},
        "ask": {"agent": "approval", "spec": {"question": "Move ${it}?"}},
    });
    site.daemon.write(
        "move.yaml",
        &json!({"version": 1, "parameters": {"it": "a"}, "stages": stages}).to_string(),
    );
    let parameter = format!("it={TEXT}");
    let mut shown = Vec::new();
    for order in [
        &["reload"][..],
        &[
            "workflow", "run", "move", "--from", "eu", "--to", "us", "--set", &parameter,
        ],
        &["region", "drain", "ap", "--expires", "1h"],
        &["dial", "blog", "us=1"],
        &["api", "revoke", "--person", TEXT],
    ] {
        shown.push(
            site.daemon
                .run(&[order, &["--owner", TEXT, "--reason", TEXT]].concat())
                .out,
        );
    }

    site.daemon.until_execution(State::Paused);
    for view in [
        "status",
        "history",
        "explain blog",
        "workflow show move",
        "workflow report move",
        "api revoked",
    ] {
        shown.push(site.daemon.run(&Vec::from_iter(view.split(' '))).out);
        assert!(shown.last().unwrap().contains("FORGED"), "{view}");
    }

    for line in site
        .daemon
        .log()
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
    {
        shown.extend(line["message"].as_str().map(str::to_owned));
    }

    for text in shown {
        assert!(
            !text
                .split(['\n', '\r', '\u{2028}'])
                .any(|line| line.trim().starts_with("FORGED")),
            "{text}"
        );
    }
}

#[test]
fn a_dial_bypasses_an_approval_only_as_an_override() {
    let site = Site::start(
        "audit-bypass",
        &[
            ("alice", "{allow: [dial]}"),
            ("chief", "{allow: [dial, override_guards]}"),
        ],
        "",
    );
    site.daemon
        .order(&["workflow", "run", "move", "--from", "eu", "--to", "us"]);
    let id = site.daemon.until_execution(State::Paused).id.0;
    let dial = |role, service, shares, flag| {
        site.order(
            role,
            &json!({"dial": {"service": service, "shares": shares, "even_if_unapproved": flag}}),
        )
    };
    for (role, shares) in [
        ("alice", json!({"eu": 1, "us": 99})),
        ("chief", json!({"us": 1})),
    ] {
        let refused = dial(role, "shop", shares, false);
        assert!(
            refused.json()["kind"] == "guard" && refused.body.contains(&id),
            "{refused:?}"
        );
    }

    assert_eq!(dial("alice", "shop", json!({"us": 1}), true).status, 403);
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.1"]);
    assert_eq!(dial("alice", "blog", json!({"us": 1}), false).status, 200);
    assert_eq!(dial("chief", "shop", json!({"us": 1}), true).status, 200);
    assert_eq!(site.daemon.addresses(SHOP), ["192.0.2.2"]);
    assert_eq!(dial("alice", "shop", json!({"eu": 1}), false).status, 200);

    // Scripts of earlier releases do not know the flag.
    assert!(
        site.daemon
            .order(&["dial", "shop", "us=1"])
            .out
            .contains(&id)
    );
    assert_eq!(
        site.daemon
            .run(&["history"])
            .out
            .matches("--even-if-unapproved")
            .count(),
        2
    );
}
