//! What a browser trusts once an operator has imported a CA of `init`.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use super::chromium::{Browser, NOT_LOOPBACK};
use crate::common::{Program, Scratch, ports, until};
use crate::first_steps::console_ca::sign_for;
use crate::first_steps::succeed;

const INIT: &str = "pointsman init database --offline --system postgres --name shop.example.com \
     --resolver 127.0.0.1:1 --region eu=192.0.2.10 --region us=198.51.100.10 \
     --database eu=127.0.1.1:5432 --database us=127.0.1.2:5432 \
     --name-server fra1=127.0.0.1@eu --name-server nyc1=127.0.2.2@us --witness lon1=127.0.2.3";

/// The browser's error for a server that sends the chain in `STEM.pem`; `None` if it has none.
fn error_at(browser: &mut Browser, host: &str, stem: &Path) -> Option<String> {
    let port = ports::free();
    let chain = stem.with_extension("pem");
    let mut command = Command::new("openssl");
    command.args(["s_server", "-www", "-accept", &format!("127.0.0.1:{port}")]);
    command
        .arg("-cert")
        .arg(&chain)
        .arg("-cert_chain")
        .arg(&chain);
    command.arg("-key").arg(stem.with_extension("key"));
    let _server = Program::start(&mut command, "s_server", &stem.with_extension("log"));
    until("the server", Duration::from_secs(30), || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });

    let url = format!("https://{host}:{port}/");
    let result = browser.call("Page.navigate", json!({"url": url}));
    result["errorText"].as_str().map(str::to_owned)
}

#[test]
fn the_ca_of_the_console_is_good_for_a_site_and_for_no_other_website() {
    let scratch = Scratch::new("page-ca");
    let at = scratch.path();
    succeed(at, &format!("{INIT} && tar xf hosts/fra1.tar"));
    let site = at.join("files/api");
    let other = at.join("other");

    let mut browser = Browser::trusting("console-ca", &at.join("pointsman-console-ca.pem"));
    assert_eq!(error_at(&mut browser, "127.0.0.1", &site), None);
    for ca in ["console-ca", "hosts-ca"] {
        sign_for(at, ca, &format!("DNS:{NOT_LOOPBACK}"));
        let error = error_at(&mut browser, NOT_LOOPBACK, &other).unwrap_or_default();
        assert!(error.starts_with("net::ERR_CERT_"), "{ca}: {error}");
    }

    // The manual of earlier releases had operators import this one.
    let mut browser = Browser::trusting("hosts-ca", &at.join("pointsman-ca.pem"));
    assert_eq!(error_at(&mut browser, "127.0.0.1", &site), None);
    assert_eq!(error_at(&mut browser, NOT_LOOPBACK, &other), None);
}
