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
    /// `is_own`: whether a member is a server of the region that answers.
    pub(super) fn next(&self, region: &str, is_own: impl Fn(&Member) -> bool) -> Next<'_> {
        if self
            .members
            .iter()
            .any(|member| member.role == "standby_leader")
        {
            return Next::Not(format!(
                "{region} is a standby cluster of its own: leave out `spans_regions`"
            ));
        }

        let own: Vec<&Member> = self
            .members
            .iter()
            .filter(|member| is_own(member))
            .collect();
        let leader = match self.members.iter().find(|member| member.role == "leader") {
            Some(leader) if is_own(leader) => return Next::Leads(leader),
            _ if self.pause => return Next::Not("Patroni is paused: patronictl resume".to_owned()),
            Some(leader) => leader,
            None => return Next::Wait,
        };
        if own.is_empty() {
            return Next::Not(format!(
                "Patroni lists no server of {region} that answers: write hosts and ports as \
                 `patronictl list` shows them"
            ));
        }

        let synchronous = self.members.iter().any(Member::is_synchronous);
        let fit = own
            .iter()
            .filter(|member| member.blocker(synchronous).is_none());
        match fit.min_by_key(|member| member.lag.as_u64().unwrap_or(u64::MAX)) {
            Some(candidate) => Next::Switch { leader, candidate },
            None => {
                let why: Vec<String> = own
                    .iter()
                    .filter_map(|member| member.blocker(synchronous))
                    .collect();
                Next::Not(format!(
                    "Patroni can promote no server in {region}: {}",
                    why.join("; ")
                ))
            }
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
