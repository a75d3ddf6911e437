//! The commands that read, stop and start the Sentinels of one region.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pointsman_config::{HostPort, RedisSentinels, SentinelGroup, SentinelOptions};
use pointsman_io::redis::{Reply, Session};
use pointsman_io::{Contact, Failure, read_secret};
use pointsman_promotion::sentinels::{Monitoring, Sentinel, Watch};

use crate::database::redis::node::{Node, denied_commands, open};
use crate::database::task::Task;

/// Time limit of an exchange with a Sentinel. Clients may be without a writer meanwhile.
pub(super) const TIME_MAX: Duration = Duration::from_secs(2);

const MASTERS: &[&str] = &["SENTINEL", "MASTERS"];
/// Fails if the Sentinel cannot write its file, so that a restart would undo a change.
const FLUSH: &[&str] = &["SENTINEL", "FLUSHCONFIG"];
/// The commands that change a Sentinel: their names in an ACL, and an example of each.
const COMMANDS: [(&str, &[&str]); 4] = [
    (
        "sentinel|monitor",
        &["SENTINEL", "MONITOR", "name", "host", "1", "1"],
    ),
    ("sentinel|set", &["SENTINEL", "SET", "name", "quorum", "1"]),
    ("sentinel|remove", &["SENTINEL", "REMOVE", "name"]),
    ("sentinel|flushconfig", FLUSH),
];

#[derive(Clone, Copy)]
pub(in crate::database::redis) struct Group<'a> {
    task: Task<'a>,
    all: &'a RedisSentinels,
    pub region: &'a str,
    pub own: &'a SentinelGroup,
}

/// The result of stopping a group.
#[derive(Default)]
pub(in crate::database::redis) struct Stopped {
    /// Why some Sentinels may still monitor.
    pub failure: Option<String>,
    /// A Sentinel was failing over, so a command that it has sent may still change a server.
    pub was_failing_over: bool,
}

impl<'a> Group<'a> {
    /// The Sentinels of a region, if it has any.
    pub fn of(task: Task<'a>, region: &str) -> Option<Self> {
        let all = task.op.sentinels()?;
        let (region, own) = all.groups.get_key_value(region)?;
        Some(Self {
            task,
            all,
            region,
            own,
        })
    }

    /// The input of the rules, for one of the region's servers.
    pub fn monitoring(self, sentinels: &'a [Sentinel], node: &'a Node) -> Monitoring<'a> {
        let server = (&node.spec.target.address, node.state.run_id.as_str());
        Monitoring {
            region: self.region,
            master: &self.all.master,
            options: self.own.options,
            sentinels,
            server,
        }
    }

    async fn open(self, address: &HostPort) -> Result<(Session, Contact), Failure> {
        let mut contact = Contact::new(self.task.deadline.left().min(TIME_MAX));
        let login = (
            self.all.login.user.as_deref(),
            self.all.login.password.as_ref(),
        );
        Ok((
            open(self.task, &mut contact, address, login).await?,
            contact,
        ))
    }

    /// Asks each Sentinel what it monitors, and whether Pointsman could stop and start it.
    pub async fn read(self) -> Vec<Sentinel> {
        let read = |address: &'a HostPort| async move {
            let watch = self
                .read_one(address)
                .await
                .map_err(|failure| failure.description);
            Sentinel {
                address: address.clone(),
                watch,
            }
        };
        join_all(self.own.addresses.iter().map(read)).await
    }

    async fn read_one(self, address: &HostPort) -> Result<Option<Watch>, Failure> {
        let (mut session, contact) = self.open(address).await?;
        let watch = self.watch(address, &session.run(&contact, &[MASTERS]).await?[0])?;
        let user = self.all.login.user.as_deref().unwrap_or("default");
        let denied = denied_commands(&mut session, &contact, user, &COMMANDS).await?;
        if !denied.is_empty() {
            return Err(Failure::denied(format!(
                "{user} may not run {}",
                denied.join(", ")
            )));
        }

        let mut servers = self
            .task
            .op
            .nodes
            .iter()
            .filter(|node| node.region == self.region);
        if servers.any(|node| node.target.address.host.parse::<IpAddr>().is_err()) {
            let replies = session
                .run(
                    &contact,
                    &[&["SENTINEL", "CONFIG", "GET", "resolve-hostnames"]],
                )
                .await?;
            if fields(&replies[0]).get("resolve-hostnames") != Some(&"yes") {
                return Err(Failure::denied(
                    "it needs `sentinel resolve-hostnames yes` for the servers' names",
                ));
            }
        }

        Ok(watch)
    }

    /// Makes every Sentinel that answers stop monitoring, also after a restart.
    pub async fn stop(self) -> Stopped {
        let results = join_all(
            self.own
                .addresses
                .iter()
                .map(|address| self.stop_one(address)),
        )
        .await;
        let was_failing_over = results
            .iter()
            .flatten()
            .flatten()
            .any(|watch| watch.is_failing_over);
        if results.iter().flatten().any(Option::is_some) {
            pointsman_log::info!(region = self.region, "stopped the Sentinels' monitoring");
        }

        let failure = results
            .into_iter()
            .zip(&self.own.addresses)
            .find_map(|(result, address)| {
                let why = result.err()?.description;
                let region = self.region;
                Some(format!(
                    "the Sentinel {address} in {region} may still monitor ({why})"
                ))
            });
        Stopped {
            failure,
            was_failing_over,
        }
    }

    /// Returns what the Sentinel monitored until then.
    async fn stop_one(self, address: &HostPort) -> Result<Option<Watch>, Failure> {
        let (mut session, contact) = self.open(address).await?;

        // `REMOVE` fails if it is stopped already, so the state afterwards decides.
        let before = session
            .send(
                &contact,
                &[MASTERS, &["SENTINEL", "REMOVE", &self.all.master]],
            )
            .await?;
        let after = session.run(&contact, &[MASTERS, FLUSH]).await?;
        match self.watch(address, &after[0])? {
            Some(_) => Err(Failure::denied("it refuses SENTINEL REMOVE")),
            None => self.watch(address, &before[0]),
        }
    }

    /// Makes the Sentinels monitor a server with the configured settings. Returns why some of them
    /// do not.
    pub async fn start(self, sentinels: &[Sentinel], server: &HostPort) -> Vec<String> {
        let start = |sentinel| async move {
            let Sentinel { address, watch } = sentinel;
            let started = match watch {
                Ok(watch) => self
                    .start_one(&address, server, watch.is_some())
                    .await
                    .map_err(|it| it.description),
                Err(why) => Err(why),
            };

            started
                .err()
                .map(|why| format!("the Sentinel {address} ({why})"))
        };
        join_all(sentinels.iter().cloned().map(start))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    async fn start_one(
        self,
        address: &HostPort,
        server: &HostPort,
        monitors: bool,
    ) -> Result<(), Failure> {
        let (mut session, contact) = self.open(address).await?;
        let password = match &self.own.auth.password {
            Some(place) => Some(read_secret(place, contact.deadline()).await?),
            None => None,
        };
        let master = &*self.all.master;
        let port = server.port.to_string();
        let settings = self.own.options.settings();
        let quorum = self.own.options.quorum.to_string();
        let monitor = ["SENTINEL", "MONITOR", master, &server.host, &port, &quorum];
        let mut set = vec!["SENTINEL", "SET", master];
        set.extend([
            "auth-user",
            self.own.auth.user.as_deref().unwrap_or_default(),
        ]);
        set.extend([
            "auth-pass",
            password.as_ref().map_or("", |password| password.reveal()),
        ]);
        set.extend(settings.iter().flat_map(|(name, value)| [*name, value]));
        let commands: [&[&str]; 3] = [&monitor, &set, FLUSH];
        session
            .run(&contact, &commands[usize::from(monitors)..])
            .await
            .map(drop)
    }

    /// The cluster's master in a reply to `SENTINEL MASTERS`.
    fn watch(self, address: &HostPort, reply: &Reply) -> Result<Option<Watch>, Failure> {
        let odd = || Failure::malformed(format!("{address} does not answer like a Sentinel"));
        let Reply::Array(masters) = reply else {
            return Err(odd());
        };

        let own = masters
            .iter()
            .map(fields)
            .find(|master| master.get("name") == Some(&&*self.all.master));
        own.map(|master| watch(&master).ok_or_else(odd)).transpose()
    }
}

/// The names and values in a reply that alternates between them.
fn fields(reply: &Reply) -> BTreeMap<&str, &str> {
    let Reply::Array(description) = reply else {
        return BTreeMap::new();
    };
    let pairs = description
        .as_chunks::<2>()
        .0
        .iter()
        .filter_map(|pair| match pair {
            [Reply::Text(name), Reply::Text(value)] => Some((name.as_str(), value.as_str())),
            _ => None,
        });
    pairs.collect()
}

fn watch(master: &BTreeMap<&str, &str>) -> Option<Watch> {
    let text = |name: &str| master.get(name).copied();
    let span = |name: &str| text(name)?.parse().ok().map(Duration::from_millis);
    let flags: Vec<&str> = text("flags")?.split(',').collect();
    let address = HostPort {
        host: text("ip")?.to_owned(),
        port: text("port")?.parse().ok()?,
    };
    Some(Watch {
        address: address.to_string(),
        run_id: text("runid")?.to_owned(),
        is_down: flags.contains(&"s_down") || text("role-reported")? != "master",
        is_failing_over: flags.contains(&"failover_in_progress"),
        has_scripts: text("notification-script")
            .or(text("client-reconfig-script"))
            .is_some(),
        options: SentinelOptions {
            quorum: text("quorum")?.parse().ok()?,
            down_after: span("down-after-milliseconds")?,
            failover_timeout: span("failover-timeout")?,
            parallel_syncs: text("parallel-syncs")?.parse().ok()?,
        },
    })
}
