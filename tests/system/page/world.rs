//! Daemons whose regions have the health that a test reports.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::json;

use crate::common::daemon::{Daemon, binary, complete};
use crate::common::{http, ports, until};

pub const TOKEN: &str = "token-of-the-page";
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A name, a latitude and a longitude.
pub type Region = (&'static str, f64, f64);
pub const TWO: [Region; 2] = [("eu-west", 53.3, -6.3), ("us-east", 38.9, -77.4)];

/// Starts a daemon whose regions are healthy. `rest`: further top-level keys. `files`: names and
/// contents.
pub fn start(name: &str, regions: &[Region], rest: &str, files: &[(&str, &str)]) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    let http = ([127, 0, 0, 1], ports::free()).into();
    daemon.http = Some(http);
    let mut config = format!(
        "listen: {{dns: [\"127.0.0.1:0\"], http: \"{http}\", control: control.sock}}\n\
         defaults: {{check: {{rise: 1, fall: 1}}}}\n{rest}regions:\n"
    );
    for (region, latitude, longitude) in regions {
        let check = format!("{{push: {{name: {region}, token: {{file: token}}, ttl: 10m}}}}");
        let location = format!("{{latitude: {latitude}, longitude: {longitude}}}");
        writeln!(
            config,
            "  {region}: {{location: {location}, layers: {{service: [{check}]}}}}"
        )
        .unwrap();
    }

    daemon.write("token", TOKEN);
    daemon.write("pointsman.yaml", &complete(&config));
    files
        .iter()
        .for_each(|(name, text)| daemon.write(name, text));

    // `start` would wait for the first round of checks, which needs the reports.
    daemon.launch(binary());
    regions
        .iter()
        .for_each(|(region, ..)| report(&daemon, region, "pass", "fine"));
    until(
        "DNS to be served, and all regions to be healthy",
        PATIENCE,
        || {
            // While a large configuration is compiled, the daemon may not answer in time.
            let Some((200, overview)) = daemon.request("GET", "/v1/page/overview", "") else {
                return false;
            };
            let overview: serde_json::Value = serde_json::from_str(&overview).unwrap();
            let is_healthy = overview["view"]["regions"]["rows"][0]["severity"].is_null();
            overview["view"]["serving"] == true && is_healthy && daemon.control().exists()
        },
    );
    daemon
}

/// Sends the result of a region's check.
pub fn report(daemon: &Daemon, region: &str, status: &str, reason: &str) {
    let address = daemon.http.unwrap().to_string();
    let path = format!("/v1/push/{region}");
    let header = format!("authorization: Bearer {TOKEN}\r\n");
    let body = json!({"status": status, "reason": reason});
    until("the report to be accepted", PATIENCE, || {
        http::request(&address, "POST", &path, &header, &body.to_string())
            .is_some_and(|(code, _)| code < 300)
    });
}

/// An entry below `services` that fails over between two regions. `more`: further keys, each after
/// a comma.
pub fn service(name: &str, [first, second]: [&str; 2], more: &str) -> String {
    format!(
        "  {name}: {{names: [{name}.gtm.example.com], policy: {{failover: [{first}, {second}]}}, \
         answers: {{{first}: 192.0.2.1, {second}: 192.0.2.2}}{more}}}\n"
    )
}

/// Runs a command that the page shows, without its first word.
#[track_caller]
pub fn paste(daemon: &Daemon, command: &str) {
    let words: Vec<_> = command
        .split(' ')
        .skip(1)
        .map(|word| word.trim_matches('"'))
        .collect();
    let output = daemon.cli(&words);
    assert!(output.succeeded(), "{command}: {output}");
}
