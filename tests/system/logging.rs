//! A reader of the log that stalls delays no failover, and gets all lines afterwards.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::{BufRead as _, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use serde_json::{Value, json};

use crate::common::daemon::tested;
use crate::common::deployment::{Deployment, SHOP};
use crate::common::{PATIENCE, client, lacks, until};

/// Their audit events are more than a pipe or a socket holds.
const ORDERS: usize = 150;

/// `script` gets the program and its arguments.
fn fails_over_while_nobody_reads(site: &mut Deployment, mut shell: Command, script: &str) {
    site.configure("");
    shell.args(["-c", script]).arg(tested());
    site.daemon.launch(shell);
    until("the control socket", PATIENCE, || {
        site.daemon.control_request("GET", "/readyz", "").is_some()
    });
    for nth in 0..ORDERS {
        let reason = format!("{nth} {}", "x".repeat(900));
        let order = json!({"owner": "ada", "reason": reason, "what": "automation_on"}).to_string();
        assert!(
            site.daemon
                .control_request("POST", "/v1/orders", &order)
                .is_some()
        );
    }

    site.daemon.until_health("fra", "healthy");
    let before = client::addresses(site.address("dns"), SHOP);
    site.fail("fra");
    assert_ne!(client::addresses(site.address("dns"), SHOP), before);
}

fn assert_all_in_order(reasons: impl Iterator<Item = String>) {
    let numbers = reasons
        .take(ORDERS)
        .map(|reason| reason.split(' ').next().unwrap().parse::<usize>().unwrap());
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(0..ORDERS));
}

#[test]
fn standard_error() {
    let mut site = Deployment::new("log-pipe", &["fra", "ams"]);
    let path = site.daemon.directory().join("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&path)
            .status()
            .unwrap()
            .success()
    );
    let pipe = std::fs::File::options()
        .read(true)
        .write(true)
        .open(&path)
        .unwrap();
    let script = format!(r#"exec "$0" "$@" 2>{}"#, path.display());
    fails_over_while_nobody_reads(&mut site, Command::new("sh"), &script);

    let lines = BufReader::new(pipe)
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(&it.unwrap()).ok());
    let requests = lines.filter(|line| line["event"] == "audit.request");
    assert_all_in_order(requests.map(|line| line["reason"].as_str().unwrap().to_owned()));
}

#[test]
fn journald() {
    if !rustix::process::geteuid().is_root() {
        lacks("root, to replace the socket of journald");
    }

    let mut site = Deployment::new("log-journal", &["fra", "ams"]);
    let path = site.daemon.directory().join("journal");
    let journal = UnixDatagram::bind(&path).unwrap();
    journal.set_read_timeout(Some(PATIENCE)).unwrap();
    let script = format!(
        r#"mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/journal && ln -s {} /run/systemd/journal/socket &&
           exec "$0" serve --log journald --config "$5""#,
        path.display()
    );
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh"]);
    fails_over_while_nobody_reads(&mut site, shell, &script);

    let entries = std::iter::repeat_with(|| {
        let mut entry = vec![0; 1 << 16];
        let length = journal.recv(&mut entry).unwrap();
        fields(&entry[..length])
    });
    let requests = entries.filter(|entry| entry["POINTSMAN_EVENT"] == "audit.request");
    assert_all_in_order(requests.map(|entry| {
        assert_eq!(
            [&entry["PRIORITY"], &entry["SYSLOG_IDENTIFIER"]],
            ["5", "pointsman"]
        );
        assert!(
            entry["MESSAGE"].as_str().unwrap().contains("ada"),
            "{entry}"
        );
        entry["POINTSMAN_REASON"].as_str().unwrap().to_owned()
    }));
}

/// Each field is a name, a line break, a length, a value and a line break.
fn fields(mut entry: &[u8]) -> Value {
    let mut fields = json!({});
    while let Some(end) = entry.iter().position(|byte| *byte == b'\n') {
        let (length, rest) = entry[end + 1..].split_first_chunk().unwrap();
        let (value, rest) = rest.split_at(u64::from_le_bytes(*length) as usize);
        fields[str::from_utf8(&entry[..end]).unwrap()] = json!(str::from_utf8(value).unwrap());
        entry = rest.strip_prefix(b"\n").unwrap();
    }
    fields
}
