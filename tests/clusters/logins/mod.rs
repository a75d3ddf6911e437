//! Every clustered system against real servers that require TLS and a login.
//!
//! With the right credentials every member is seen and the quorum is proved. With a wrong password,
//! a missing permission, an untrusted CA or a name that is not in the certificate, the state is
//! unknown, and the message says what to do: a denied request says nothing about the system's
//! health. Secrets are read from their files for every request, and appear in no output.
#![allow(
    clippy::unwrap_used,
    clippy::print_stderr,
    missing_docs,
    reason = "tests"
)]

mod cassandra;
mod consul;
mod galera;
mod kafka;
mod nats;
mod patroni;
mod rabbitmq;
mod redis;
mod search;
mod vault;
mod zookeeper;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pointsman_cluster::{
    Judgement, Linearizable, LinearizableResult, Memory, NodeView, Round, Standing, judge,
};
use pointsman_config::Config;
use pointsman_io::{Clock, Net};
use pointsman_probe::cluster;

use crate::common;
use crate::common::servers::{Certificates, certificates_by};
use crate::common::{Scratch, config, daemon, until_async};

/// Prefix of every secret in these tests; nothing else contains it.
const SECRET: &str = "s3cr3t";
/// The prefix as it appears in a Basic authorization header, in base64 behind `pointsman:`.
const SECRET_IN_BASE64: &str = "cG9pbnRzbWFuOnMzY3Iz";
/// The right password or token.
const RIGHT: &str = "s3cr3t-of-pointsman";
const WRONG: &str = "s3cr3t-of-yesterday";
/// Time for a Java server to start on a busy machine.
const START: Duration = Duration::from_secs(240);

/// A directory with certificates, and files with secrets that a cluster's configuration names.
struct House {
    scratch: Scratch,
    made: Certificates,
    /// Certificates of a CA that no server or client trusts.
    strange: Certificates,
}

impl House {
    fn new(name: &str) -> Self {
        let scratch = Scratch::new(name);
        let made = certificates_by(scratch.path(), (2045, 1, 1), "the CA of this house");
        let elsewhere = scratch.path().join("strange");
        std::fs::create_dir_all(&elsewhere).unwrap();
        let strange = certificates_by(&elsewhere, (2045, 1, 1), "the CA of strangers");
        let house = Self {
            scratch,
            made,
            strange,
        };
        house.write("password", RIGHT);
        house
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        std::fs::write(self.path(name), text).unwrap();
        self.path(name)
    }

    /// A certificate and its key in one file, as Java reads them.
    fn pem(&self, (certificate, key): &(PathBuf, PathBuf), name: &str) -> String {
        let text =
            std::fs::read_to_string(key).unwrap() + &std::fs::read_to_string(certificate).unwrap();
        self.write(name, &text).display().to_string()
    }

    /// Configures a cluster with these members and options (one per line). `CA`, `STRANGE`,
    /// `IDENTITY` and `SECRETS` in the options stand for files of this directory.
    fn door(&self, kind: &str, members: &[String], options: &str) -> Door<'static> {
        let (certificate, key) = &self.made.client;
        let identity = format!("cert: {}, key: {}", certificate.display(), key.display());
        let options: String = options
            .replace("STRANGE", &format!("ca: {}", self.strange.ca.display()))
            .replace("CA", &format!("ca: {}", self.made.ca.display()))
            .replace("IDENTITY", &identity)
            .replace("SECRETS", &self.scratch.path().display().to_string())
            .lines()
            .map(|line| format!("      {line}\n"))
            .collect();
        let members: Vec<String> = members
            .iter()
            .map(|member| format!("\"{member}\""))
            .collect();
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: a}}\nlisten: {{dns: [\"127.0.0.1:0\"]}}\n\
             clusters:\n  \
             watched:\n    {kind}:\n      inside: {{r: [{}]}}\n      interval: 10s\n      \
             timeout: 6s\n{options}\
             regions: {{r: {{layers: {{quorum: [watched]}}}}}}\n",
            members.join(", ")
        );
        Door {
            config: config(&text),
            file: self.path("pointsman.yaml"),
            text,
            net: Net::new(),
            from: None,
        }
    }
}

/// A configured cluster, ready to be probed.
struct Door<'a> {
    config: Arc<Config>,
    file: PathBuf,
    text: String,
    /// Connections and tokens, kept between requests as the daemon does.
    net: Net,
    /// The network and host from which to probe, if the cluster is on a network of its own.
    from: Option<(&'a common::net::Net, usize)>,
}

impl<'a> Door<'a> {
    /// The same cluster, probed from a host of a network.
    fn from(self, net: &'a common::net::Net, host: usize) -> Self {
        Self {
            from: Some((net, host)),
            ..self
        }
    }

    /// Probes every member, and runs the quorum probe if the system has one.
    async fn ask(&self) -> Asked {
        let config = Arc::clone(&self.config);
        let net = self.net.clone();
        let asking = asked(config, net);
        let asked = match self.from {
            None => asking.await,
            Some((net, host)) => net.within(host, asking).join().unwrap(),
        };
        keeps_secrets(&format!("{asked:?}"));
        asked
    }

    /// Waits until every member is seen and the quorum is proved.
    async fn until_well(&self) {
        let mut last = None;
        let waiting = until_async("it to be well", START, async || {
            let asked = self.ask().await;
            let well = asked.is_well();
            if !well {
                if last != Some(format!("{:?}", asked.views)) {
                    eprintln!("not yet: {:?} {:?}", asked.views, asked.proof);
                }
                last = Some(format!("{:?}", asked.views));
                tokio::time::sleep(Duration::from_millis(300)).await;
            }

            well
        });
        waiting.await;
    }

    #[track_caller]
    fn well(&self, asked: &Asked) {
        assert!(asked.is_well(), "{asked:#?}");
    }

    /// Output of the command line for this cluster, as an operator sees it.
    fn shown(&self) -> String {
        std::fs::write(&self.file, &self.text).unwrap();
        let mut all = String::new();
        for output in ["text", "json"] {
            let mut command = match self.from {
                None => daemon::binary(),
                Some((net, host)) => net.on(host, daemon::BINARY),
            };
            command
                .args(["probe", "watched", "--output", output, "--config"])
                .arg(&self.file);
            let printed = command.output().unwrap();
            all += &String::from_utf8_lossy(&[printed.stdout, printed.stderr].concat());
        }

        keeps_secrets(&all);
        all
    }

    /// The JSON output has only a sentence for the quorum probe, so this has to match a phrase.
    #[track_caller]
    fn shows_passed_quorum_probe(&self) {
        let shown = self.shown();
        assert!(
            shown.contains("a request that needs a quorum passes"),
            "{shown}"
        );
    }
}

async fn asked(config: Arc<Config>, net: Net) -> Asked {
    let (id, group) = config.groups.iter().next().unwrap();
    let cluster = &config.clusters[group.cluster];
    let views = cluster::views(&net, cluster, group, cluster.schedule.timeout).await;
    let mut proof = None;
    if cluster::linearizable_budget(&cluster.kind).is_some() {
        proof = Some(cluster::linearizable(&net, &cluster.kind, &group.members[0]).await);
    }

    let linearizable = proof.clone().map(|result| Linearizable {
        at: Clock.mono(),
        member: 0,
        result,
    });
    let round = Round {
        linearizable,
        ..Round::of(id, views)
    };
    let judgement = judge(cluster, group, &round, &mut Memory::default(), Clock.mono());
    Asked {
        views: round.views,
        proof,
        judgement,
    }
}

#[track_caller]
fn keeps_secrets(text: &str) {
    assert!(
        !text.contains(SECRET) && !text.contains(SECRET_IN_BASE64),
        "a secret is told: {text}"
    );
}

/// Answers of the members, and the judgement.
#[derive(Debug)]
struct Asked {
    views: Vec<NodeView>,
    proof: Option<LinearizableResult>,
    judgement: Judgement,
}

impl Asked {
    /// Whether every member answered, there is a quorum, and the quorum probe passed.
    fn is_well(&self) -> bool {
        self.views
            .iter()
            .all(|view| matches!(view, NodeView::Answered(_)))
            && matches!(
                self.judgement.verdict,
                Standing::Quorum | Standing::Degraded
            )
            && self
                .proof
                .as_ref()
                .is_none_or(|proof| *proof == LinearizableResult::Passed)
    }

    /// Nothing could be measured, and every member's message says why.
    #[track_caller]
    fn is_unknown(&self, why: &str) {
        assert_eq!(self.judgement.verdict, Standing::Unknown, "{self:#?}");
        for view in &self.views {
            let told = match view {
                NodeView::Denied(description)
                | NodeView::Malformed(description)
                | NodeView::Unmeasured(description) => description,
                _ => "",
            };
            assert!(told.contains(why), "not `{why}`: {self:#?}");
        }

        if let Some(proof) = &self.proof {
            assert!(
                matches!(proof, LinearizableResult::Unmeasured(_)),
                "{self:#?}"
            );
        }

        assert!(
            self.judgement.reason.contains(why),
            "the verdict does not say `{why}`: {self:#?}"
        );
    }

    /// A Java server requires a client certificate. With TLS 1.2, newer updates of Java 17 report a
    /// missing one only as a failed handshake.
    #[track_caller]
    fn java_requires_a_certificate(&self) {
        const VAGUE: &str = "it requires a client certificate";
        let is_vague = self.judgement.reason.contains(VAGUE);
        self.is_unknown(if is_vague {
            VAGUE
        } else {
            "does not accept our certificate"
        });
    }

    /// The members report a quorum. The quorum probe was denied: its message says why, and it does
    /// not change the verdict.
    #[track_caller]
    fn is_unproven(&self, why: &str) {
        self.is_unproven_and(&[Standing::Quorum, Standing::Degraded], why);
    }

    #[track_caller]
    fn is_unproven_and(&self, standings: &[Standing], why: &str) {
        assert!(standings.contains(&self.judgement.verdict), "{self:#?}");
        let told = matches!(&self.proof, Some(LinearizableResult::Unmeasured(description)) if description.contains(why));
        assert!(told, "not `{why}`: {self:#?}");
    }
}
