//! The example programs of `promote_with`, with imitations of the vendors' tools. A program may say
//! "certainly not accepted" only if no promotion can be under way, because that lifts the fence of
//! the old writer.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::common::servers::Server;
use crate::common::{Scratch, find};

const ACCEPTED: i32 = 0;
const UNKNOWN: i32 = 1;
const REFUSED_FOR_NOW: i32 = 75;
const REFUSED: i32 = 78;

/// Each tool prints the file `described`, or fails if that is empty. For the promotion, it appends
/// a line to `requests`, and fails with the text of the file `reply` unless that is empty. `aws`
/// repeats a failed request by default.
const TOOL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
case $* in
*promote-read-replica* | *promote-replica* | *patch*)
    echo "$*" >>requests
    [ -s reply ] || exit 0
    case $0 in */aws) [ "${AWS_MAX_ATTEMPTS:-}" = 1 ] || echo "$*" >>requests ;; esac
    cat reply >&2
    exit 75 ;;
config*) cat endpoint ;;
auth*) echo secret-token ;;
*) [ -s described ] && cat described ;;
esac
"#;

struct Example {
    name: &'static str,
    host: &'static str,
    scratch: Scratch,
}

impl Example {
    fn new(name: &'static str, tool: &str, host: &'static str) -> Self {
        let example = Self {
            name,
            host,
            scratch: Scratch::new("vendor"),
        };
        std::fs::write(example.file(tool), TOOL).unwrap();
        std::fs::set_permissions(example.file(tool), PermissionsExt::from_mode(0o755)).unwrap();
        example
    }

    fn file(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    /// The exit status, and the number of requests for a promotion.
    fn run(&self, verb: &str, described: &str, reply: &str) -> (i32, usize) {
        for (name, text) in [("described", described), ("reply", reply), ("requests", "")] {
            std::fs::write(self.file(name), text).unwrap();
        }

        let output = Command::new(format!(
            "{}/config/managed/promote-{}.sh",
            env!("CARGO_MANIFEST_DIR"),
            self.name
        ))
        .arg(verb)
        .env_clear()
        .env(
            "PATH",
            format!("{}:/usr/bin:/bin", self.scratch.path().display()),
        )
        .env("HOME", self.scratch.path())
        .env("POINTSMAN_HOST", self.host)
        .output()
        .unwrap();
        let requests = std::fs::read_to_string(self.file("requests")).unwrap();
        (output.status.code().unwrap(), requests.lines().count())
    }

    /// `replica`: the description of a replica that can be promoted.
    fn assert_replies(&self, replica: &str, replies: &[(&str, i32)]) {
        assert_eq!(self.run("ready", replica, ""), (ACCEPTED, 0));
        assert_eq!(self.run("promote", replica, ""), (ACCEPTED, 1));
        for (reply, status) in replies {
            assert_eq!(self.run("promote", replica, reply), (*status, 1), "{reply}");
        }
    }

    /// With these descriptions, no request is sent.
    fn assert_blockers(&self, descriptions: &[(&str, i32)]) {
        for (described, status) in [("", REFUSED_FOR_NOW)].iter().chain(descriptions) {
            assert_eq!(
                self.run("promote", described, ""),
                (*status, 0),
                "{described}"
            );
            assert_ne!(self.run("ready", described, "").0, ACCEPTED, "{described}");
        }
    }
}

#[test]
fn rds_reports_only_certain_refusals() {
    let example = Example::new("rds", "aws", "shop.c1.us-east-1.rds.example");
    example.assert_replies(
        "available source shop.c1.us-east-1.rds.example",
        &[
            (
                "An error occurred (AccessDenied) when calling the PromoteReadReplica operation: \
                 no",
                REFUSED,
            ),
            (
                "An error occurred (Throttling) when calling the PromoteReadReplica operation \
                 (reached",
                REFUSED_FOR_NOW,
            ),
            (
                "An error occurred (InvalidDBInstanceState) when calling the PromoteReadReplica \
                 operation",
                UNKNOWN,
            ),
            (
                "Connection was closed before we received a valid response",
                UNKNOWN,
            ),
        ],
    );
    example.assert_blockers(&[
        (
            "backing-up source shop.c1.us-east-1.rds.example",
            REFUSED_FOR_NOW,
        ),
        (
            "available source shop.other-account.us-east-1.rds.example",
            REFUSED_FOR_NOW,
        ),
        ("modifying source shop.c1.us-east-1.rds.example", UNKNOWN),
        (
            "configuring-log-exports source shop.c1.us-east-1.rds.example",
            UNKNOWN,
        ),
        ("backing-up None shop.c1.us-east-1.rds.example", UNKNOWN),
    ]);
}

#[test]
fn azure_reports_only_certain_refusals() {
    let example = Example::new("azure", "az", "shop.postgres.example");
    example.assert_replies(
        "/servers/shop Ready GeoAsyncReplica",
        &[
            (r#"ERROR: Forbidden({"error":{"code":"AuthorizationFailed"}})"#, REFUSED),
            (r#"ERROR: Too Many Requests({"error":{"code":"TooManyRequests"}})"#, REFUSED_FOR_NOW),
            (r#"ERROR: Conflict({"error":{"code":"ServiceBusy"}})"#, UNKNOWN),
            (
                r#"ERROR: Internal Server Error({"error":{"details":[{"code":"AuthorizationFailed"}]}})"#,
                UNKNOWN,
            ),
        ],
    );
    example.assert_blockers(&[
        ("\n", REFUSED_FOR_NOW),
        ("/servers/shop Stopped GeoAsyncReplica", REFUSED_FOR_NOW),
        ("/servers/shop Updating GeoAsyncReplica", UNKNOWN),
        ("/servers/shop Ready None", UNKNOWN),
    ]);
}

/// Imitates the Admin API. The file `reply` has the status for the promotion, or `lost`.
async fn admin_api(example: &Example) -> Server {
    let directory = example.scratch.path().to_owned();
    let server = Server::start(move |mut stream| {
        let directory = directory.clone();
        async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }

            let request = String::from_utf8(request).unwrap();

            let mut status = String::new();
            if !request.contains("Authorization: Bearer secret-token\r\n") {
                status.push_str("401");
            } else if request.starts_with(
                "POST /sql/v1beta4/projects/acme/instances/shop/promoteReplica?failover=false ",
            ) {
                let mut requests = std::fs::File::options()
                    .append(true)
                    .open(directory.join("requests"))
                    .unwrap();
                writeln!(requests, "promote").unwrap();
                status = std::fs::read_to_string(directory.join("reply")).unwrap();
            } else if !request.starts_with("GET /sql/v1beta4/projects/acme/instances/shop?") {
                status.push_str("403");
            }

            if status != "lost" {
                let status = if status.is_empty() { "200" } else { &status };
                let reply = format!(
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: 3\r\n\r\n403"
                );
                stream.write_all(reply.as_bytes()).await.unwrap();
            }
        }
    });
    let server = server.await;
    std::fs::write(example.file("endpoint"), server.url("/")).unwrap();
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn cloud_sql_sends_one_request_and_reports_only_certain_refusals() {
    find("curl", "curl", &[]);
    let example = Example::new("cloud-sql", "gcloud", "10.0.0.5");
    std::fs::write(example.file(".curlrc"), "retry = 1\nretry-all-errors\n").unwrap();
    let api = admin_api(&example).await;

    let replica = "READ_REPLICA_INSTANCE other acme RUNNABLE 10.0.0.55\n\
                   CLOUD_SQL_INSTANCE in-another-network acme RUNNABLE 10.0.0.5\n\
                   READ_REPLICA_INSTANCE shop acme RUNNABLE 192.0.2.1;10.0.0.5";
    example.assert_replies(
        replica,
        &[
            ("403", REFUSED),
            ("429", REFUSED_FOR_NOW),
            ("400", UNKNOWN),
            ("409", UNKNOWN),
            ("503", UNKNOWN),
            ("lost", UNKNOWN),
        ],
    );
    example.assert_blockers(&[
        (
            "READ_REPLICA_INSTANCE other acme RUNNABLE 10.0.0.55",
            REFUSED_FOR_NOW,
        ),
        (
            "READ_REPLICA_INSTANCE unreadable acme RUNNABLE 10.0.0.5",
            REFUSED_FOR_NOW,
        ),
        (
            "READ_REPLICA_INSTANCE shop acme STOPPED 10.0.0.5",
            REFUSED_FOR_NOW,
        ),
        (
            "READ_REPLICA_INSTANCE shop acme MAINTENANCE 10.0.0.5",
            UNKNOWN,
        ),
        ("CLOUD_SQL_INSTANCE shop acme RUNNABLE 10.0.0.5", UNKNOWN),
    ]);
    drop(api);
}
