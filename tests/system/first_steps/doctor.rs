//! `doctor` without a daemon, and with a website.

use super::{doctor_of, findings, json, run, shell, succeed};
use crate::common::net::Net;
use crate::common::web_server::WebServer;
use crate::common::{PATIENCE, Program, Scratch, until};

const INIT: &str = "pointsman init website --manual -o json --name www.gtm.example.com --region \
     eu=10.77.0.1 --region us=10.77.0.2 --check http://www/ --name-server a=10.77.0.1 \
     --name-server b=10.77.0.2 --witness c --etcd http://127.0.0.1:1 --resolver 127.0.0.1:1";

#[test]
fn what_cannot_be_checked_does_not_pass_and_nothing_is_written() {
    let net = Net::start(2);
    let scratch = Scratch::new("doctor");
    net.host(0).enter();
    let at = scratch.path();
    assert_eq!(
        json(&succeed(at, INIT))["failing_checks"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    let before = succeed(at, "ls -lR --full-time").out;
    for (area, code) in [
        ("configuration", 0),
        ("survival", 0),
        ("daemon", 1),
        ("delegation", 3),
        ("consistency", 3),
        ("dnssec", 3),
        ("clocks", 3),
        ("workflows", 3),
    ] {
        let output = run(
            at,
            &format!("pointsman -c pointsman.yaml {}", doctor_of(area)),
        );
        assert_eq!(output.code, Some(code), "{output}");
    }

    assert_eq!(run(at, "pointsman -c pointsman.yaml doctor").code, Some(1));
    assert_eq!(succeed(at, "ls -lR --full-time").out, before);
    assert_eq!(run(at, "pointsman -c absent.yaml doctor").code, Some(3));

    succeed(
        at,
        "mkdir -p state/lost+found && chown nobody state && mkdir -m 700 closed && mv \
         failover.yaml closed && ln -s closed/failover.yaml .",
    );
    let found = findings(&run(
        at,
        &format!(
            "pointsman -c pointsman.yaml {} --user nobody",
            doctor_of("files")
        ),
    ));
    assert!(
        found.len() == 1 && found[0]["message"].as_str().unwrap().ends_with("/closed"),
        "{found:?}"
    );
}

#[test]
fn the_drill_of_a_website_works_and_random_answers_are_no_finding() {
    let net = Net::start(2);
    let scratch = Scratch::new("doctor");
    let [_eu, _us] = [0, 1].map(|host| WebServer::start(&net.host(host), &[(80, "")], ""));
    net.settle(0, &["10.77.0.9"]);
    net.host(0).enter();
    let at = scratch.path();
    let init = format!(
        "{} --offline --resolver 127.0.0.1:1",
        INIT.split(" --name-server b").next().unwrap()
    );
    let drill = json(&succeed(at, &init))["steps"][3]["command"]
        .as_str()
        .unwrap()
        .to_owned();
    succeed(at, "echo 'a A 10.77.0.9' >> gtm.example.com.zone");
    let _daemon = Program::start(
        &mut shell(at, "exec pointsman -c pointsman.yaml serve"),
        "pointsman",
        &at.join("log"),
    );
    until("no error", PATIENCE, || {
        run(
            at,
            "pointsman -c pointsman.yaml doctor --skip delegation,dnssec",
        )
        .succeeded()
    });
    assert!(
        findings(&run(
            at,
            &format!("pointsman -c pointsman.yaml {}", doctor_of("clocks"))
        ))
        .is_empty()
    );

    succeed(
        at,
        "pointsman -c pointsman.yaml dial www eu=50 us=50 --reason test",
    );
    for _ in 0..8 {
        succeed(
            at,
            &format!("pointsman -c pointsman.yaml {}", doctor_of("consistency")),
        );
    }

    succeed(
        at,
        "pointsman -c pointsman.yaml dial www --release --reason test",
    );
    succeed(at, &drill);
    until("the clients to move", PATIENCE, || {
        run(at, "dig +short @10.77.0.1 www.gtm.example.com").out == "10.77.0.2\n"
    });
}
