//! Whoever controls a member of etcd can read all of it, so it must hold no secret in clear text.

use std::fs;

use super::rollover::{sign, until_keys_are_in_force};
use super::trio::{Trio, ZONE};
use super::world::PATIENCE;
use crate::common::{ports, until};
use crate::transfer::world::SECRET;

/// Each secret of this test has this text, except the TSIG key and the keys of DNSSEC.
const MARK: &str = "n0t-for-etcd";

/// Gives the sites secrets of each kind whose use leaves a text in etcd: in the reason of a check,
/// in the journal of a stage, or in the fault of a channel.
fn add_secrets(trio: &Trio) {
    let closed = format!("http://127.0.0.1:{}", ports::free());
    let channels = format!(
        "channels:\n  \
           written-url: {{slack: {{url: '{closed}/services/{MARK}'}}}}\n  \
           url-in-file: {{webhook: {{url: {{file: url}}}}}}\n\
         regions:\n"
    );
    trio.edit_all("regions:\n", &channels);
    trio.edit_all(
        "/healthz\"}",
        "/healthz\", headers: {X-Key: {file: token}}}",
    );

    let stages = format!(
        "stages:
  program:
    agent: exec
    spec: {{command: [/bin/sh, -c, 'echo \"echoed $TOKEN\"'], env: {{TOKEN: {{file: token}}}}}}
  request:
    agent: http
    spec: {{url: '{closed}/refused', headers: {{Authorization: {{file: token}}}}}}
"
    );
    for site in &trio.sites {
        site.write("move.yaml", &stages);
        site.write("token", &format!("token-{MARK}"));
        site.write("url", &format!("{closed}/hook/{MARK}"));
        site.write("secret", &format!("a secret of all sites, {MARK}"));
    }
}

/// The lines of the zone's private keys, as their files have them.
fn private_keys(trio: &Trio) -> Vec<String> {
    let directory = trio.sites[0].directory().join(format!("state/keys/{ZONE}"));
    let mut lines = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|it| it == "pem") {
            let text = fs::read_to_string(path).unwrap();
            lines.extend(text.lines().filter(|it| it.len() == 64).map(str::to_owned));
        }
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn no_revision_of_etcd_has_a_secret() {
    let mut trio = Trio::prepare();
    sign(&trio);
    add_secrets(&trio);
    trio.start_all();
    until_keys_are_in_force(&trio);

    trio.add(1, "updated");
    trio.eu.set_healthy(false);

    // A snapshot has every value since the start.
    let history = || String::from_utf8_lossy(&fs::read(trio.etcd.snapshot()).unwrap()).into_owned();
    for trace in [
        "state/keys/",
        "updated",
        "echoed",
        "/refused",
        "written-url",
        "url-in-file",
    ] {
        until(&format!("`{trace}` in etcd"), PATIENCE, || {
            history().contains(trace)
        });
    }

    let mut secrets = private_keys(&trio);
    assert!(!secrets.is_empty());
    secrets.extend([MARK, SECRET].map(str::to_owned));
    let history = history();
    for secret in secrets {
        let found = history.split('\0').find(|it| it.contains(&secret));
        assert_eq!(found, None, "{secret}");
    }
}
