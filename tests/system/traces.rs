//! Executions as traces, as a real OpenTelemetry collector receives them.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::common::daemon::{Daemon, complete};
use crate::common::{Program, find_foreign, ports, until};

const PATIENCE: Duration = Duration::from_secs(30);

/// The value after the last space of the first line that contains a word.
fn value<'a>(text: &'a str, word: &str) -> &'a str {
    let line = text
        .lines()
        .find(|line| line.contains(word))
        .unwrap_or_else(|| panic!("no {word}: {text}"));
    line.rsplit([' ', '('])
        .next()
        .unwrap()
        .trim_end_matches(')')
}

/// A daemon that has run a workflow whose second stage failed, and whose collector of traces is not
/// there yet.
fn ran(name: &str, port: u16) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    let text = format!(
        "\
mode: act
site: {{name: fra1}}
regions:
  east: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:9\"}}}}]}}}}
  west: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:9\"}}}}]}}}}
workflows: [{{file: move.yaml}}]
traces: {{url: \"http://127.0.0.1:{port}/v1/traces\"}}
"
    );
    daemon.write("pointsman.yaml", &complete(&text));
    let told = daemon.directory().join("traceparent");
    daemon.write(
        "move.yaml",
        &format!(
            "version: 1\nname: move\nstages:\n  \
             freeze: {{agent: exec, spec: {{idempotent: true, command: [/bin/sh, -c, 'printf %s \
             \"$TRACEPARENT\" > {}']}}}}\n  \
             refused: {{agent: exec, on_failure: abort, spec: {{command: [/bin/sh, -c, 'exit \
             78']}}}}\n",
            told.display()
        ),
    );
    daemon.start();
    let run = [
        "workflow",
        "run",
        "move",
        "--from",
        "east",
        "--even-if-unfit",
        "--reason",
        "a test",
    ];
    assert!(daemon.cli(&run).succeeded(), "{}", daemon.log());
    until("the execution to be over", PATIENCE, || {
        daemon
            .executions()
            .first()
            .is_some_and(|execution| execution.ended.is_some())
    });
    daemon
}

/// The trace context that the first stage received.
fn told(daemon: &Daemon) -> String {
    std::fs::read_to_string(daemon.directory().join("traceparent")).unwrap()
}

#[test]
fn a_collector_that_comes_late_gets_each_execution_once() {
    let port = ports::free();
    let daemon = ran("traces", port);
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let (mut stream, _) = listener.accept().unwrap();
    let mut request = Vec::new();
    let body = loop {
        let mut chunk = [0; 4096];
        let read = stream.read(&mut chunk).unwrap();
        request.extend_from_slice(&chunk[..read]);
        let text = String::from_utf8_lossy(&request);
        let whole = text
            .split_once("\r\n\r\n")
            .and_then(|(_, body)| serde_json::from_str::<Value>(body).ok());
        if let Some(body) = whole {
            break body;
        }
    };

    stream
        .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}")
        .unwrap();
    drop(stream);
    let spans = body["resourceSpans"][0]["scopeSpans"][0]["spans"]
        .as_array()
        .unwrap();
    let [whole, freeze, refused] = spans.as_slice() else {
        panic!("{spans:#?}")
    };

    assert_eq!(
        (&whole["name"], &whole["status"]["code"]),
        (&"move".into(), &2.into())
    );
    assert_eq!(
        (&refused["name"], &refused["status"]["code"]),
        (&"refused".into(), &2.into())
    );
    assert!(
        [freeze, refused]
            .iter()
            .all(|stage| stage["parentSpanId"] == whole["spanId"])
    );
    let context = format!(
        "00-{}-{}-01",
        freeze["traceId"].as_str().unwrap(),
        freeze["spanId"].as_str().unwrap()
    );
    assert_eq!(told(&daemon), context);
    listener.set_nonblocking(true).unwrap();
    std::thread::sleep(Duration::from_secs(3));
    assert!(listener.accept().is_err(), "it is sent once");
}

#[test]
#[ignore = "long: make test-long"]
fn a_real_collector_accepts_the_trace() {
    let otelcol = find_foreign("otelcol", "an OpenTelemetry collector");
    let port = ports::free();
    let daemon = ran("traces-collected", port);
    daemon.write(
        "collector.yaml",
        &format!(
            "receivers: {{otlp: {{protocols: {{http: {{endpoint: \"127.0.0.1:{port}\"}}}}}}}}\n\
             exporters: {{debug: {{verbosity: detailed}}}}\n\
             service: {{telemetry: {{metrics: {{level: none}}}}, pipelines: {{traces: {{receivers: \
             [otlp], exporters: [debug]}}}}}}\n"
        ),
    );
    let log = daemon.directory().join("collector.log");
    let mut command = Command::new(otelcol);
    command
        .arg("--config")
        .arg(daemon.directory().join("collector.yaml"));
    let _collector = Program::start(&mut command, "otelcol", &log);
    let got = || std::fs::read_to_string(&log).unwrap();
    until("the collector to have the trace", PATIENCE, || {
        got().contains("refused")
    });
    std::thread::sleep(Duration::from_secs(2));
    let text = got();
    let spans: Vec<&str> = text.split("Span #").skip(1).collect();
    assert_eq!(
        spans.len(),
        3,
        "the execution and its two stages, once: {text}"
    );
    let [whole, freeze, refused] = [spans[0], spans[1], spans[2]];
    assert!(whole.contains("move") && whole.contains("Error"), "{whole}");
    assert!(refused.contains("Error") && freeze.contains("Ok"), "{text}");
    for stage in [freeze, refused] {
        assert_eq!(
            value(stage, "Parent ID"),
            value(whole, " ID             :"),
            "{text}"
        );
    }

    assert_eq!(
        told(&daemon),
        format!(
            "00-{}-{}-01",
            value(freeze, "Trace ID"),
            value(freeze, " ID             :")
        )
    );
}
