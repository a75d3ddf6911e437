//! What one member reported, as text for operators.

use pointsman_base::legible;

use super::{
    CanaryFacts, ComponentFacts, DatabaseFacts, Facts, NodeView, PatroniFacts, PeerFacts,
    RaftFacts, RedisFacts, ReplicaFacts, SentinelFacts,
};

impl NodeView {
    /// A short label for what the voter reported, or for why there is no report.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Answered(facts) => facts.label(),
            Self::Refused(_) => "refused",
            Self::Silent(_) => "silent",
            Self::Denied(_) => "denied",
            Self::Malformed(_) => "rubbish",
            Self::Unmeasured(_) => "not asked",
        }
    }

    /// Everything that the voter reported, on one line for operators.
    pub fn describe(&self) -> String {
        match self {
            Self::Answered(facts) => legible(&facts.describe()).into_owned(),
            Self::Refused(error)
            | Self::Silent(error)
            | Self::Denied(error)
            | Self::Malformed(error)
            | Self::Unmeasured(error) => legible(error).into_owned(),
        }
    }
}

impl Facts {
    /// A short label for the member's role or state.
    fn label(&self) -> &'static str {
        match self {
            Self::Raft(facts) if facts.learner => "learner",
            Self::Raft(facts) if facts.leads() => "leads",
            Self::Raft(facts) if facts.leader.is_some() => "follows",
            Self::Raft(_) => "no leader",

            Self::Database(facts) if facts.standby => "standby",
            Self::Database(facts) if facts.fenced => "fenced",
            Self::Database(_) => "writer",

            Self::Peer(facts) if facts.live == Some(0) => "not live",
            Self::Peer(facts) if facts.live.is_some() => "live",
            Self::Peer(facts) if facts.sees.len() > 1 => "among others",
            Self::Peer(_) => "alone",

            Self::Canary(CanaryFacts::Passed) => "passes",
            Self::Canary(CanaryFacts::Failed(_)) => "fails",
            Self::Canary(CanaryFacts::ReadOnly(_)) => "read-only",
            Self::Canary(CanaryFacts::Hung) => "hangs",

            Self::Component(facts) if facts.view.is_none() => "outside",
            Self::Component(facts) if facts.ready => "inside",
            Self::Component(_) => "joining",

            Self::Sentinel(facts) if facts.reaches => "reaches a majority",
            Self::Sentinel(_) => "cut off",

            Self::Redis(facts) if facts.loading => "loading",
            Self::Redis(facts) if facts.master => "master",
            Self::Redis(_) => "replica",

            Self::Patroni(facts) if !facts.running => "not running",
            Self::Patroni(facts) if facts.primary => "primary",
            Self::Patroni(_) => "replica",

            Self::Replica(facts) if facts.locked_out.is_some() => "lets nobody in",
            Self::Replica(_) => "answers",
        }
    }

    /// All facts on one line for operators. Facts that the system does not report are left out.
    pub fn describe(&self) -> String {
        let mut phrases = Phrases::default();
        match self {
            Self::Raft(facts) => describe_raft(facts, &mut phrases),
            Self::Database(facts) => describe_database(facts, &mut phrases),
            Self::Canary(facts) => describe_canary(facts, &mut phrases),
            Self::Peer(facts) => describe_peer(facts, &mut phrases),
            Self::Component(facts) => describe_component(facts, &mut phrases),
            Self::Sentinel(facts) => describe_sentinel(facts, &mut phrases),
            Self::Redis(facts) => describe_redis(facts, &mut phrases),
            Self::Patroni(facts) => describe_patroni(facts, &mut phrases),
            Self::Replica(facts) => describe_replica(facts, &mut phrases),
        }

        if let Some(shards) = self.shards() {
            phrases.add(shards.describe());
        }

        phrases.0.join(", ")
    }
}

/// The phrases of a description, in order.
#[derive(Default)]
struct Phrases(Vec<String>);

impl Phrases {
    fn add(&mut self, phrase: impl Into<String>) {
        self.0.push(phrase.into());
    }

    fn add_if(&mut self, applies: bool, phrase: &str) {
        if applies {
            self.add(phrase);
        }
    }

    /// Adds a named number unless it is 0, which is also the value of an unreported number.
    fn add_number(&mut self, name: &str, value: u64) {
        if value > 0 {
            self.add(format!("{name} {value}"));
        }
    }

    fn add_errors(&mut self, errors: &[String]) {
        if !errors.is_empty() {
            self.add(format!("errors: {}", errors.join("; ")));
        }
    }
}

fn describe_raft(facts: &RaftFacts, phrases: &mut Phrases) {
    if !facts.member.is_empty() {
        phrases.add(format!("is {}", facts.member));
    }
    match &facts.leader {
        Some(leader) => phrases.add(format!("leader {leader}")),
        None => phrases.add("no leader"),
    }

    phrases.add_number("term", facts.term);
    phrases.add_number("index", facts.index);
    phrases.add_number("applied", facts.applied);
    if let Some(committed) = facts.committed {
        phrases.add(format!("a majority has {committed}"));
    }

    phrases.add_if(facts.arbiter, "arbiter");
    phrases.add_if(facts.syncing, "is being brought up to date");
    phrases.add_if(facts.refuses_writes, "takes no writes");
    phrases.add_errors(&facts.errors);
}

fn describe_database(facts: &DatabaseFacts, phrases: &mut Phrases) {
    phrases.add_number("timeline", facts.timeline.into());
    phrases.add_number("received", facts.received);
    phrases.add_number("replayed", facts.replayed);
    phrases.add_if(facts.read_only, "read only");
    phrases.add(if facts.streaming {
        "streaming"
    } else {
        "not streaming"
    });
    phrases.add_number("system", facts.system);
    if let Some(trouble) = &facts.trouble {
        phrases.add(trouble);
    }
}

fn describe_canary(facts: &CanaryFacts, phrases: &mut Phrases) {
    match facts {
        CanaryFacts::Passed => phrases.add("a write was read back"),
        CanaryFacts::Failed(error) | CanaryFacts::ReadOnly(error) => phrases.add(error),
        CanaryFacts::Hung => phrases.add("a write or its read hangs"),
    }
}

fn describe_peer(facts: &PeerFacts, phrases: &mut Phrases) {
    phrases.add(format!("is {}", facts.member));
    match facts.live {
        Some(0) => phrases.add("is not live"),
        Some(live) => phrases.add(format!("knows of {live} that are live")),
        None => {
            let names: Vec<&str> = facts.sees.iter().map(String::as_str).collect();
            phrases.add(format!("sees {}", names.join(", ")));
        }
    }
    phrases.add_errors(&facts.errors);
}

fn describe_component(facts: &ComponentFacts, phrases: &mut Phrases) {
    match &facts.view {
        Some(view) => phrases.add(format!("membership {} of {}", view.number, view.size)),
        None => phrases.add("in no membership that may commit"),
    }
    phrases.add_if(!facts.state.is_empty(), &facts.state);
    phrases.add_if(!facts.ready, "accepts no statements");
    if let Some(primary) = &facts.primary {
        phrases.add(format!("primary {primary}"));
    }

    phrases.add_if(facts.read_only, "read only");
    phrases.add_if(facts.stalled, "held up by flow control");
    phrases.add_number("committed", facts.committed);
    phrases.add_number("queue", facts.queue);
}

fn describe_sentinel(facts: &SentinelFacts, phrases: &mut Phrases) {
    phrases.add(&facts.description);
    phrases.add(format!("master {}", facts.master));
    phrases.add(format!("epoch {}", facts.epoch));
    phrases.add_if(facts.down, "considers the master down");
}

fn describe_redis(facts: &RedisFacts, phrases: &mut Phrases) {
    if facts.master {
        phrases.add(format!("{} replicas heard from", facts.good_replicas));
    } else {
        phrases.add(if facts.linked { "linked" } else { "not linked" });
    }

    phrases.add_if(facts.refuses_writes, "refuses writes");
    phrases.add_if(facts.loading, "loading");
    phrases.add_number("offset", facts.offset);
}

fn describe_patroni(facts: &PatroniFacts, phrases: &mut Phrases) {
    phrases.add(&facts.state);
    phrases.add_if(facts.unlocked, "no lease");
    phrases.add_if(facts.failsafe, "failsafe mode");
    phrases.add_if(facts.paused, "paused");

    phrases.add_number("timeline", facts.timeline);
    phrases.add_number("position", facts.position);
    if facts.primary {
        phrases.add(format!("{} replicas stream", facts.streaming));
    }
    phrases.add_if(facts.commits_wait, "commits wait for a synchronous standby");
}

fn describe_replica(facts: &ReplicaFacts, phrases: &mut Phrases) {
    if !facts.datacenter.is_empty() {
        phrases.add(format!("in {}", facts.datacenter));
    }
    if let Some(error) = &facts.locked_out {
        phrases.add(format!("accepts no logins: {error}"));
    }
    if let Some(ring) = &facts.ring {
        phrases.add(format!("knows {} hosts", ring.hosts.len()));
    }

    phrases.add_number("hint files for other nodes", facts.hints.values().sum());
    phrases.add_errors(&facts.errors);
}
