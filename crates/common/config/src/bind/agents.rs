//! Agents on other machines, and how they are reached.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};

use super::{Binder, Environment};
use crate::model::{Bus, KafkaLogin, KafkaTopic, Reached, RemoteAgent, Store};
use crate::read::{Entries, Placed, read};
use crate::{spec, yaml};

/// The default etcd key prefix of agents. It is outside the sites' prefix, because sites read
/// everything below theirs.
const PREFIX: &str = "/pointsman-agents/";
/// Kafka's longest name of a topic.
const TOPIC_MAX: usize = 249;

/// Reads a file with the keys `kafka` and `etcd`, for agents that get their calls from there.
///
/// # Errors
/// All errors in the file.
pub fn parse_bus(
    source: &Arc<SourceText>,
    environment: &Environment,
) -> Result<(Bus, Diagnostics), Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = yaml::tag_warnings(source);
    let file: Option<spec::Bus> = read(&tree, &mut diagnostics);
    let bus = file
        .map(|file| Binder::new(&tree, environment, &mut diagnostics).bus(file.kafka, file.etcd));
    diagnostics.unless_fatal(bus)
}

impl Binder<'_> {
    pub(super) fn agents(
        &mut self,
        agents: Entries<spec::RemoteAgent>,
        store: &Store,
    ) -> BTreeMap<String, RemoteAgent> {
        let mut bound: BTreeMap<String, RemoteAgent> = BTreeMap::new();
        for (name, mut agent) in agents.0 {
            self.validate_name(&name, "an agent");
            let place = name.place.clone();
            for kind in &agent.carries {
                let other = bound
                    .iter()
                    .find(|(_, other)| other.carries.contains(&kind.value));
                if let Some((other, _)) = other {
                    let kind_of = kind.value.as_str();
                    self.diagnostics
                        .error(
                            &kind.place,
                            format!("agent `{other}` already handles `{kind_of}` stages"),
                        )
                        .help(
                            "remove the kind from one of the agents; use `runs_on` to send a \
                             single stage to another agent",
                        );
                }
            }

            let carries = std::mem::take(&mut agent.carries)
                .into_iter()
                .map(|kind| kind.value)
                .collect();
            let pgbouncer_for = self.pgbouncer_for(&agent);
            let reached = self.reached(&name, agent);
            if let (Some(Reached::Bus { bus }), Some(sites)) = (&reached, &store.etcd)
                && bus.etcd.prefix.starts_with(&sites.prefix)
                && bus
                    .etcd
                    .endpoints
                    .iter()
                    .any(|member| sites.endpoints.contains(member))
            {
                let name = &name.value;
                let prefix = &sites.prefix;
                self.diagnostics
                    .error(
                        &place,
                        format!("agent `{name}`: keys below `{prefix}` are reserved for the sites"),
                    )
                    .help(format!(
                        "remove the agent's `prefix` to use the default, `{PREFIX}`"
                    ));
            }

            bound.extend(reached.map(|reached| {
                (
                    name.value,
                    RemoteAgent {
                        reached,
                        carries,
                        pgbouncer_for,
                    },
                )
            }));
        }

        bound
    }

    fn reached(&mut self, name: &Placed<String>, agent: spec::RemoteAgent) -> Option<Reached> {
        let ca = agent.ca.as_ref().map(|ca| self.path(ca));
        let is_https = agent
            .url
            .as_ref()
            .is_some_and(|url| url.to_ascii_lowercase().starts_with("https:"));
        if !is_https && let Some(ca) = agent.ca.as_ref() {
            self.diagnostics
                .error(&ca.place, "`ca` needs a `url` that begins with https://")
                .help("Kafka and etcd have their own `tls: {ca: …}`");
        }

        let (wrong, help) = match agent {
            spec::RemoteAgent {
                url: Some(url),
                token: Some(token),
                kafka: None,
                etcd: None,
                ..
            } => {
                let url = self.url(&url)?.to_string();
                let token = self.secret(token.value);
                return Some(Reached::Http { url, token, ca });
            }
            spec::RemoteAgent {
                url: None,
                token: None,
                kafka: Some(kafka),
                etcd: Some(etcd),
                ..
            } => {
                return Some(Reached::Bus {
                    bus: Box::new(self.bus(kafka, etcd)),
                });
            }
            spec::RemoteAgent {
                url: None,
                token: None,
                kafka: None,
                etcd: None,
                ..
            } => (
                "no transport is configured",
                "give it `url` and `token`, or `kafka` and `etcd`",
            ),
            spec::RemoteAgent {
                kafka: None,
                etcd: None,
                token: None,
                ..
            } => (
                "`token` is missing",
                "name the secret that the agent expects",
            ),
            spec::RemoteAgent {
                kafka: None,
                etcd: None,
                ..
            } => (
                "`url` is missing",
                "give the URL at which the agent accepts calls",
            ),
            spec::RemoteAgent {
                url: None,
                token: None,
                kafka: None,
                ..
            } => (
                "`kafka` is missing",
                "Kafka carries the calls, and etcd keeps the results",
            ),
            spec::RemoteAgent {
                url: None,
                token: None,
                ..
            } => (
                "`etcd` is missing",
                "etcd keeps the results of the calls that Kafka carries",
            ),
            _ => (
                "an agent receives calls over HTTP or over Kafka, not both",
                "drop `url` and `token`, or `kafka` and `etcd`",
            ),
        };

        self.diagnostics
            .error(&name.place, format!("agent `{}`: {wrong}", name.value))
            .help(help);
        None
    }

    fn bus(&mut self, kafka: spec::KafkaTopic, etcd: spec::EtcdAgents) -> Bus {
        let brokers = kafka
            .brokers
            .value
            .iter()
            .filter_map(|broker| self.host_port(broker))
            .collect();
        if kafka.brokers.value.is_empty() {
            self.diagnostics
                .error(&kafka.brokers.place, "no broker is named")
                .help(
                    "write `brokers: [\"kafka-1.example.net:9092\"]`, with more than one if you \
                     can",
                );
        }

        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let Placed {
            value: topic,
            place,
        } = kafka.topic;
        if topic.is_empty() || topic.len() > TOPIC_MAX || !topic.bytes().all(fits) {
            self.diagnostics
                .error(&place, format!("`{topic}` cannot name a topic"))
                .help(format!(
                    "up to {TOPIC_MAX} letters, digits, `-`, `_` and `.`"
                ));
        }

        let mechanism = kafka.mechanism;
        let login = match (kafka.user, kafka.password) {
            (Some(user), Some(password)) => Some(KafkaLogin {
                mechanism: mechanism
                    .map(|mechanism| mechanism.value)
                    .unwrap_or_default(),
                user: user.value,
                password: self.secret(password.value),
            }),
            (None, None) => {
                if let Some(mechanism) = mechanism {
                    let message = "`mechanism` is set, but `user` and `password` are missing";
                    self.diagnostics.error(&mechanism.place, message);
                }
                None
            }
            (Some(Placed { place, .. }), None) | (None, Some(Placed { place, .. })) => {
                self.diagnostics
                    .error(&place, "a login needs both `user` and `password`");
                None
            }
        };

        let tls = kafka.tls.map(|tls| self.access(Some(tls)));
        Bus {
            kafka: KafkaTopic {
                brokers,
                topic,
                tls,
                login,
            },
            etcd: self.etcd_store(etcd.store(PREFIX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    fn environment() -> Environment {
        Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        }
    }

    const KAFKA: &str = "kafka: {brokers: [\"k:9092\"], topic: calls}";
    const ETCD: &str = "etcd: {endpoints: [\"http://e:2379\"]}";

    #[test]
    fn an_agent_is_reached_in_one_way() {
        let head = "version: 1\nmode: observe\nsite: {name: a}\nlisten: {dns: []}\n\
                    store: {etcd: {endpoints: [\"http://s:1\"]}}\nagents:\n";
        let found = |agents: &str| {
            let source = SourceText::new("c.yaml", format!("{head}{agents}"));
            let diagnostics = parse(&source, &environment())
                .map_or_else(|diagnostics| diagnostics, |(_, warnings)| warnings);
            diagnostics
                .iter()
                .map(ToString::to_string)
                .filter(|message| message.contains("c.yaml:7:"))
                .collect::<Vec<_>>()
        };

        let http = "url: \"http://a:1\", token: {file: t}";
        for fine in [http.to_owned(), format!("{KAFKA}, {ETCD}, carries: [exec]")] {
            assert_eq!(found(&format!("  a: {{{fine}}}\n")), [""; 0], "{fine}");
        }

        for (agent, wrong, hint) in [
            (
                "{}".to_owned(),
                "no transport is configured",
                "or `kafka` and `etcd`",
            ),
            (
                "{url: \"http://a:1\"}".to_owned(),
                "`token` is missing",
                "name the secret",
            ),
            (
                "{token: {file: t}}".to_owned(),
                "`url` is missing",
                "give the URL",
            ),
            (
                format!("{{{KAFKA}}}"),
                "`etcd` is missing",
                "keeps the results",
            ),
            (
                format!("{{{ETCD}}}"),
                "`kafka` is missing",
                "carries the calls",
            ),
            (format!("{{{http}, {ETCD}}}"), "not both", "drop `url`"),
            (
                format!("{{{KAFKA}, {ETCD}, carries: [dial]}}"),
                "`dial`",
                "`capacity`",
            ),
            (
                format!("{{{ETCD}, kafka: {{brokers: [], topic: a}}}}"),
                "no broker is named",
                "9092",
            ),
            (
                format!("{{{ETCD}, kafka: {{brokers: [\"k:1\"], topic: a b}}}}"),
                "cannot name a topic",
                "249",
            ),
            (
                format!("{{{ETCD}, kafka: {{brokers: [\"k:1\"], topic: a, user: b}}}}"),
                "both `user` and `password`",
                "",
            ),
            (
                format!("{{{KAFKA}, etcd: {{endpoints: [\"http://s:1\"], prefix: /pointsman/a}}}}"),
                "keys below `/pointsman/` are reserved for the sites",
                PREFIX,
            ),
            (
                format!("{{{http}, carries: [exec]}}, b: {{{http}, carries: [exec]}}"),
                "agent `a` already handles `exec` stages",
                "runs_on",
            ),
        ] {
            let line = if agent.contains("b: {url") {
                format!("  {{a: {agent}}}\n")
            } else {
                format!("  a: {agent}\n")
            };
            let found = found(&line);
            let [only] = found.as_slice() else {
                panic!("{agent}: {found:#?}")
            };

            assert!(
                only.contains(wrong) && only.contains(hint),
                "{agent}: {only}"
            );
        }
    }

    #[test]
    fn agents_read_the_same_keys_from_a_file_of_their_own() {
        let (bus, _) = parse_bus(
            &SourceText::new("bus.yaml", format!("{KAFKA}\n{ETCD}\n")),
            &environment(),
        )
        .unwrap();
        assert_eq!(
            (bus.kafka.topic.as_str(), bus.etcd.prefix.as_str()),
            ("calls", PREFIX)
        );
        let wrong = parse_bus(
            &SourceText::new("bus.yaml", format!("{KAFKA}\n")),
            &environment(),
        )
        .unwrap_err();
        assert!(
            wrong.iter().any(|one| one.to_string().contains("`etcd`")),
            "{wrong:?}"
        );
    }
}
