//! A cluster of three etcd members.

use std::path::PathBuf;
use std::time::Duration;

use axum::body::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use pointsman_io::http::{Request, exchange};
use pointsman_io::{Contact, Net, TrustFiles};
use reqwest::{Method, Url};
use serde_json::Value;

use super::program::{Program, command};
use super::tools::Tools;
use crate::directory::Directory;
use crate::ports;

const MEMBERS: usize = 3;
/// How long to wait for a member's status. It takes milliseconds once etcd answers at all.
const STATUS_MAX: Duration = Duration::from_secs(1);
const STATUS_BYTES_MAX: usize = 4096;

/// A running cluster, which ends on drop.
#[derive(Debug)]
pub struct Etcd {
    region: &'static str,
    binary: PathBuf,
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    client: u16,
    peer: u16,
    program: Option<Program>,
}

impl Etcd {
    /// Starts a new cluster, and waits until all of its members know a leader.
    ///
    /// # Errors
    /// A member does not start.
    pub async fn start(
        tools: &Tools,
        directory: &Directory,
        region: &'static str,
    ) -> Result<Self, String> {
        let member = |_| {
            Ok(Member {
                client: ports::free()?,
                peer: ports::free()?,
                program: None,
            })
        };

        let members = (0..MEMBERS).map(member).collect::<Result<_, String>>()?;
        let mut etcd = Self {
            region,
            binary: tools.etcd.clone(),
            members,
        };
        for member in 0..MEMBERS {
            etcd.start_member(member, directory)?;
        }

        let net = Net::new();
        let urls = etcd.endpoints();
        for (member, url) in etcd.members.iter_mut().zip(urls) {
            if let Some(program) = &mut member.program {
                program
                    .until_ready(async || has_leader(&net, &url).await)
                    .await?;
            }
        }

        Ok(etcd)
    }

    /// Base URLs of the members.
    pub fn endpoints(&self) -> Vec<String> {
        self.members
            .iter()
            .map(|member| format!("http://127.0.0.1:{}", member.client))
            .collect()
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, member: usize) {
        if let Some(mut program) = self.members[member].program.take() {
            program.kill();
        }
    }

    /// Starts a member, or starts it again with its data.
    ///
    /// # Errors
    /// The member cannot be started.
    pub fn start_member(&mut self, number: usize, directory: &Directory) -> Result<(), String> {
        let name = |n: usize| format!("etcd-{}-{n}", self.region);
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let cluster: Vec<String> = self
            .members
            .iter()
            .enumerate()
            .map(|(n, member)| format!("{}={}", name(n), url(member.peer)))
            .collect();
        let member = &self.members[number];
        let client = url(member.client);
        let peer = url(member.peer);
        let mut etcd = command(&self.binary, None);
        etcd.args(["--name", &name(number), "--data-dir"])
            .arg(directory.path().join(name(number)))
            .args([
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &client,
            ])
            .args([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
            ])
            // A token for each cluster prevents members of two demos from joining each other.
            .args([
                "--initial-cluster",
                &cluster.join(","),
                "--initial-cluster-token",
                &cluster[0],
            ])
            .args(["--heartbeat-interval", "100", "--election-timeout", "1000"])
            .args(["--logger", "zap", "--log-level", "warn"])
            // The data does not have to survive a power cut.
            .env("ETCD_UNSAFE_NO_FSYNC", "true");
        let program = Program::start(&mut etcd, &name(number), directory)?;
        self.members[number].program = Some(program);
        Ok(())
    }
}

/// Whether a member knows a leader. etcd omits fields that are zero.
async fn has_leader(net: &Net, url: &str) -> bool {
    let Ok(url) = Url::parse(&format!("{url}/v3/maintenance/status")) else {
        return false;
    };

    let trust = TrustFiles::default();
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let request = Request {
        headers,
        body: Bytes::from_static(b"{}"),
        body_bytes_max: STATUS_BYTES_MAX,
        ..Request::new(Method::POST, &url, &trust)
    };
    let mut contact = Contact::new(STATUS_MAX);
    let Ok(answer) = exchange(&mut contact, net, request).await else {
        return false;
    };

    serde_json::from_slice::<Value>(&answer.body).is_ok_and(|status| status.get("leader").is_some())
}
