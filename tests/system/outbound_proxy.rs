//! Channels and stages pass a real proxy, and checks do not. Only the proxy knows the names of the
//! targets.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::process::Command;

use pointsman_workflow::State;

use crate::common::daemon::binary;
use crate::common::deployment::Deployment;
use crate::common::{PATIENCE, Program, find, until};

#[test]
fn channels_and_stages_pass_the_proxy() {
    let mut site = Deployment::new("proxy", &["eu", "us"])
        .with_port("proxy")
        .with_port("tls");
    let directory = site.daemon.directory().to_owned();
    let [proxy, tls] = ["proxy", "tls"].map(|name| site.address(name).port());
    let hook = site.target("eu").address().port();
    site.write("hosts", "127.0.0.1 hooks.invalid\n");
    site.write(
        "proxy.conf",
        &format!("Listen 127.0.0.1\nPort {proxy}\nBasicAuth ada secret\nLogLevel Connect\n"),
    );
    let start = |name: &str, port: u16, script: String| {
        let mut command = Command::new("unshare");
        command
            .current_dir(&directory)
            .args(["--mount", "sh", "-ec", &script]);
        let program = Program::start(&mut command, name, &directory.join(format!("{name}.log")));
        until(name, PATIENCE, || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        program
    };

    let tinyproxy = find("tinyproxy", "tinyproxy-bin", &[]);
    let proxy = start(
        "proxy",
        proxy,
        format!("mount --bind hosts /etc/hosts; exec {tinyproxy:?} -d -c proxy.conf"),
    );
    let script = format!(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=hooks.invalid
         exec openssl s_server -www -accept 127.0.0.1:{tls} -cert cert -key key"
    );
    let _tls = start("tls", tls, script);
    site.write("password", "secret");
    let stage =
        format!("{{agent: http, spec: {{method: GET, url: 'https://hooks.invalid:{tls}/'}}}}");
    site.write(
        "call.yaml",
        &format!("version: 1\nstages:\n  call: {stage}\n"),
    );
    site.configure(&format!(
        "outbound_proxy: {{url: 'http://<proxy>', username: ada, password: {{file: password}}}}
channels: {{chat: {{webhook: {{url: 'http://hooks.invalid:{hook}/told'}}}}}}
workflows: [{{file: call.yaml}}]
regions:
  eu: {{layers: {{service: [{{http: {{url: 'http://checked.invalid/healthz', connect: '<eu>'}}}}]}}}}
  us: {{layers: {{service: [{{http: {{url: 'http://<us>/healthz'}}}}]}}}}
"
    ));
    let mut command = binary();
    command.env("SSL_CERT_FILE", directory.join("cert"));
    site.start_by(command);
    site.daemon.run(&["workflow", "ready"]);
    site.daemon.run(&["channel", "test"]);
    assert_eq!(site.target("eu").messages().len(), 1);
    site.daemon
        .order(&["workflow", "run", "call", "--from", "eu"]);
    site.daemon.until_execution(State::Succeeded);

    let fails_at_the_proxy = |command: &[&str]| {
        let output = site.daemon.cli(command);
        assert!(
            !output.succeeded() && output.to_string().contains("outbound_proxy"),
            "{output}"
        );
    };

    site.write("password", "rotated");
    fails_at_the_proxy(&["workflow", "ready"]);
    drop(proxy);
    fails_at_the_proxy(&["channel", "test"]);
    site.fail("eu");
    site.recover("eu");
}
