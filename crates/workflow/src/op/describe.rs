//! Short descriptions of operations, for operators who review a plan.

use pointsman_base::{listed, show_span};

use super::{DatabaseRole, Op, Provider, Until};

impl Op {
    /// Describes the operation, as in "makes us-east the writer of `petstore-db`".
    pub fn describe(&self) -> String {
        match self {
            Self::Approval(op) if op.persons > 1 => format!("asks {} persons: {}", op.persons, op.question),
            Self::Approval(op) => format!("asks: {}", op.question),
            Self::Bootstrap(op) => {
                format!("bootstraps `{}` from its most advanced member, if it has no quorum", op.cluster)
            }
            Self::Capacity(op) => {
                let by = match &op.from {
                    Provider::Hook(hook) => format!("by {}", without_query(&hook.url)),
                    Provider::Kubernetes { .. } => "in Kubernetes".to_owned(),
                };
                let why = match (op.by_forecast, op.need) {
                    (true, Some(need)) => format!(" for an expected load of {:.0}", need.load),
                    (true, None) => " because the load is not known".to_owned(),
                    (false, _) => String::new(),
                };
                format!("brings {} to {} percent of its capacity{why}, {by}", op.region, op.percent)
            }
            Self::Database(op) => match op.role {
                DatabaseRole::Writer => {
                    format!("fences the writer of `{}` and makes {} the writer", op.cluster, op.region)
                }
                DatabaseRole::Reader | DatabaseRole::Bootstrap => {
                    format!("makes sure that nobody writes to `{}` in {}", op.cluster, op.region)
                }
            },
            Self::Rejoin(op) if op.database.redis => {
                format!(
                    "makes the servers of `{}` in {} follow the writer",
                    op.database.cluster, op.database.region
                )
            }
            Self::Rejoin(op) => {
                format!("makes the agent's server of `{}` follow the writer", op.database.cluster)
            }
            Self::Dial(op) => {
                let services: Vec<&str> = op.services().collect();
                if let Some(undone) = &op.undoes {
                    return format!("reverts for {} what `{}` has changed", listed(&services), undone.stage);
                }
                let shares = op.shares.iter().filter(|(_, share)| **share > 0);
                let to: Vec<String> = shares
                    .map(|(region, share)| match share {
                        100 => region.clone(),
                        share => format!("{region} ({share} percent)"),
                    })
                    .collect();
                let to: Vec<&str> = to.iter().map(String::as_str).collect();
                format!("sends the clients of {} to {}", listed(&services), listed(&to))
            }
            Self::Exec(op) => format!("runs {}", op.argv.join(" ")),
            Self::Http(op) => format!("sends {} to {}", op.method, without_query(&op.url)),
            Self::Notify(op) => format!("notifies `{}`: {}", op.channel, op.message),
            Self::Remote(remote) => {
                let agents: Vec<String> =
                    remote.agents().iter().map(|it| format!("agent `{}`", it.name)).collect();
                format!("{}, by {}", remote.op.describe(), agents.join(" and "))
            }
            Self::Update(op) => {
                let records = op.records.get(&op.region).map_or(0, Vec::len);
                format!("gives {} the records of {} ({records})", op.zone, op.region)
            }
            Self::Wait(op) => match (&op.until, &op.holds) {
                (Until::Elapsed(span), None) => format!("waits for {}", show_span(*span)),
                (Until::Elapsed(span), Some(holds)) => {
                    format!("checks for {} that {}", show_span(*span), holds.describe())
                }
                (until, _) => format!("waits until {}", until.describe()),
            },
        }
    }
}

impl Until {
    /// Describes the condition, as in "ADDRESS accepts connections".
    fn describe(&self) -> String {
        match self {
            Self::Elapsed(span) => format!("{} have passed", show_span(*span)),
            Self::Http { url, .. } => format!("{} returns an expected status", without_query(url)),
            Self::Tcp { address } => format!("{address} accepts connections"),
            Self::Prometheus { query, .. } => format!("`{query}` has a result"),
        }
    }
}

/// A URL without its query, which may contain a secret.
fn without_query(url: &str) -> &str {
    url.split('?').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::DialOp;

    #[test]
    fn a_dial_names_its_services_and_regions() {
        let shares = |shares: &[(&str, u32)]| -> BTreeMap<String, u32> {
            shares.iter().map(|(region, share)| ((*region).to_owned(), *share)).collect()
        };
        let one = Op::Dial(DialOp::of("shop", shares(&[("eu", 0), ("us", 100)])));
        assert_eq!(one.describe(), "sends the clients of shop to us");
        let with = vec!["cart".to_owned()];
        let both = DialOp { with, ..DialOp::of("shop", shares(&[("eu", 30), ("us", 70)])) };
        let describe = Op::Dial(both).describe();
        assert_eq!(describe, "sends the clients of shop, cart to eu (30 percent), us (70 percent)");
    }
}
