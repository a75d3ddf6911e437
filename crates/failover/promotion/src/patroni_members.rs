//! The members of a cluster as Patroni reports them (`GET /cluster`), and what follows for a
//! region.

use serde::Deserialize;
use serde_json::Value;

/// A Patroni cluster, as recorded in Patroni's store.
#[derive(Clone, Deserialize, Debug)]
pub struct Members {
    members: Vec<Member>,
    #[serde(default)]
    pause: bool,
}

#[derive(Clone, Deserialize, PartialEq, Debug, Default)]
#[serde(default)]
pub(super) struct Member {
    pub name: String,
    role: String,
    state: String,
    host: String,
    port: u16,
    tags: Value,
    /// Bytes, or `"unknown"`.
    lag: Value,
}

/// How a region gets the writer.
#[derive(PartialEq, Debug)]
pub(super) enum Next<'a> {
    /// This member of the region leads already.
    Leads(&'a Member),
    /// The leader has to hand over to the candidate.
    Switch {
        leader: &'a Member,
        candidate: &'a Member,
    },
    /// Patroni is choosing a leader.
    Wait,
    /// The region cannot get the writer, for this reason.
    Not(String),
}

impl Member {
    /// The host and port of the member's PostgreSQL server.
    pub fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    fn is_synchronous(&self) -> bool {
        matches!(self.role.as_str(), "sync_standby" | "quorum_standby")
    }

    /// Why Patroni would not promote it. `synchronous`: the cluster has synchronous standbys.
    fn blocker(&self, synchronous: bool) -> Option<String> {
        let name = &self.name;
        if !matches!(self.state.as_str(), "running" | "streaming") {
            return Some(format!("{name} is in state `{}`", self.state));
        }

        let priority = &self.tags["failover_priority"];
        let priority = priority
            .as_i64()
            .or_else(|| priority.as_str()?.trim().parse().ok());

        // As in Patroni, `nofailover` decides if it is set at all.
        let is_barred = match &self.tags["nofailover"] {
            serde_json::Value::Null => priority.is_some_and(|priority| priority <= 0),
            tag => is_true_in_python(tag),
        };
        if is_barred {
            return Some(format!("the tags of {name} forbid it"));
        }

        (synchronous && !self.is_synchronous()).then(|| {
            format!("{name} is not a synchronous standby (raise `synchronous_node_count`)")
        })
    }
}

/// Whether Patroni treats a value of its configuration as true.
pub fn is_true_in_python(value: &serde_json::Value) -> bool {
    !(value.is_null() || *value == false || *value == 0 || *value == "")
}

impl Members {
    /// Decides how a region gets the writer. `is_own`: whether a member is a server of the region
    /// that answers.
    pub(super) fn next(&self, region: &str, is_own: impl Fn(&Member) -> bool) -> Next<'_> {
        let with_role = |role: &str| self.members.iter().find(|member| member.role == role);
        if with_role("standby_leader").is_some() {
            return Next::Not(format!(
                "{region} is a standby cluster of its own: leave out `spans_regions`"
            ));
        }

        // 1. Does the region lead already? If not, is there a leader that can hand over?
        let leader = with_role("leader");
        if let Some(leader) = leader
            && is_own(leader)
        {
            return Next::Leads(leader);
        }
        if self.pause {
            return Next::Not("Patroni is paused: patronictl resume".to_owned());
        }
        let Some(leader) = leader else {
            return Next::Wait;
        };

        // 2. Which members of the region would Patroni promote?
        let has_synchronous_standbys = self.members.iter().any(Member::is_synchronous);
        let mut eligible = Vec::new();
        let mut blockers = Vec::new();
        for member in self.members.iter().filter(|member| is_own(member)) {
            match member.blocker(has_synchronous_standbys) {
                Some(why) => blockers.push(why),
                None => eligible.push(member),
            }
        }

        // 3. Choose the one with the least lag. An unknown lag counts as the highest.
        let least_lagging = eligible
            .into_iter()
            .min_by_key(|member| member.lag.as_u64().unwrap_or(u64::MAX));
        match least_lagging {
            Some(candidate) => Next::Switch { leader, candidate },
            None if blockers.is_empty() => Next::Not(format!(
                "Patroni lists no server of {region} that answers: write hosts and ports as \
                 `patronictl list` shows them"
            )),
            None => Next::Not(format!(
                "Patroni can promote no server in {region}: {}",
                blockers.join("; ")
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// What west has to do in a cluster of e1 (the leader), e2, w1 and w2, which differs from a
    /// healthy cluster at this place.
    fn next(changes: &[(&str, Value)]) -> String {
        let member = |name: &str, role: &str| json!({"name": name, "role": role, "state": "running", "lag": 0, "tags": {}});
        let members = [
            ("e1", "leader"),
            ("e2", "replica"),
            ("w1", "replica"),
            ("w2", "replica"),
        ];
        let mut message =
            json!({"pause": false, "members": members.map(|(name, role)| member(name, role))});
        for (place, value) in changes {
            *message.pointer_mut(place).unwrap() = value.clone();
        }

        let cluster: Members = serde_json::from_value(message).unwrap();
        match cluster.next("west", |member| member.name.starts_with('w')) {
            Next::Leads(member) => format!("{} leads", member.name),
            Next::Switch { leader, candidate } => format!("{} to {}", leader.name, candidate.name),
            Next::Wait => "wait".to_owned(),
            Next::Not(why) => why,
        }
    }

    #[test]
    fn asks_only_for_what_patroni_would_do() {
        let gone = ("/members/0/role", json!("replica"));
        for (changes, expected) in [
            (vec![], "e1 to w1"),
            (vec![("/members/2/lag", json!("unknown"))], "e1 to w2"),
            (vec![("/members/2/state", json!("starting"))], "e1 to w2"),
            (
                vec![("/members/2/tags", json!({"nofailover": true}))],
                "e1 to w2",
            ),
            (
                vec![("/members/2/tags", json!({"nofailover": "yes"}))],
                "e1 to w2",
            ),
            (
                vec![("/members/2/tags", json!({"failover_priority": -1}))],
                "e1 to w2",
            ),
            (vec![("/members/3/role", json!("sync_standby"))], "e1 to w2"),
            (
                vec![("/members/1/role", json!("sync_standby"))],
                "w1 is not a synchronous standby",
            ),
            (vec![gone.clone()], "wait"),
            (vec![gone, ("/members/3/role", json!("leader"))], "w2 leads"),
            (vec![("/pause", json!(true))], "patronictl resume"),
            (
                vec![("/members/2/role", json!("standby_leader"))],
                "leave out `spans_regions`",
            ),
        ] {
            assert!(
                next(&changes).contains(expected),
                "{changes:?}: {}",
                next(&changes)
            );
        }
    }
}
