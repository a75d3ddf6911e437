//! The message that ends an incident.

use std::fmt;

use pointsman_workflow::{CountedLoss, Rehearsal, Survival};

use crate::condition::Condition;
use crate::phrases::{describe_answers, first_lines, some_of, some_quoted};

/// What is true now that the last conditions of an incident have ended.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Resolution {
    /// Databases that have failed over have a standby again.
    Protected(Vec<FailoverOutcome>),
    /// Clients get a working region again. Each service has the regions that its clients get.
    Served(Vec<(String, Vec<String>)>),
    /// Nothing in a region fails any more, or not for these services.
    RegionBack {
        region: String,
        services: Vec<String>,
        reason: RegionReturn,
    },
    /// The rehearsals of these workflows end as usual. Each has its worst result.
    Ready(Vec<(String, Option<Rehearsal>)>),
    /// A workflow is no longer blocked. `state` is a clause about its trigger.
    Unblocked { workflow: String, state: String },
    /// This condition has ended at this site, and there is no more to say.
    Ended { condition: Condition, site: String },
    /// The sentences of the part that has also logged the end.
    Logged(Vec<String>),
}

/// Why the failure of a region is no longer reported.
#[derive(Clone, Copy, Debug)]
pub enum RegionReturn {
    /// Its checks pass.
    Works,
    /// An operator has drained it.
    Drained,
    /// An operator has forced it into service.
    Forced,
    /// The configuration no longer has it.
    Removed,
}

/// How the failover of one database has ended.
#[derive(Clone, Debug)]
pub struct FailoverOutcome {
    /// The database.
    pub database: String,
    /// The region that the failover has left.
    pub old_region: String,
    /// The region has a standby again. Otherwise the configuration has dropped the database.
    pub has_rejoined: bool,
    /// What the failover has cost.
    pub loss: FailoverLoss,
    /// The worst rehearsal of the workflow.
    pub next_outage: Option<Rehearsal>,
}

/// The commits that a failover has lost.
#[derive(Clone, Debug)]
pub enum FailoverLoss {
    /// The old primary has handed over, or its data has shown that the new one has everything.
    Nothing,
    /// These counts are not zero.
    Counted(Vec<CountedLoss>),
    /// Nothing could count them.
    Unknown,
}

impl fmt::Display for Resolution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = match self {
            Self::Protected(outcomes) => describe_failovers(outcomes),
            Self::Served(answers) => describe_served(answers),
            Self::RegionBack {
                region,
                services,
                reason,
            } => vec![describe_return(region, services, *reason)],
            Self::Ready(results) => describe_ready(results),
            Self::Unblocked { workflow, state } => {
                vec![format!(
                    "Resolved: {workflow} is no longer blocked: {state}"
                )]
            }
            Self::Ended { condition, site } => vec![describe_ended(condition, site)],
            Self::Logged(lines) => first_lines(lines.clone()),
        };
        f.write_str(&lines.join("\n"))
    }
}

fn describe_failovers(outcomes: &[FailoverOutcome]) -> Vec<String> {
    let Some(first) = outcomes.first() else {
        return Vec::new();
    };

    let names = Vec::from_iter(outcomes.iter().map(|it| &it.database));
    let databases = some_quoted(&names, "database");
    let mut headline = if first.has_rejoined {
        format!(
            "Resolved: {} has rejoined {databases}, and a failover is possible again.",
            first.old_region
        )
    } else {
        format!("Resolved: no workflow moves {databases} any more.")
    };

    let losses = Vec::from_iter(outcomes.iter().flat_map(describe_loss));
    if losses.is_empty() {
        headline += " No commit was lost.";
    }

    let mut lines = vec![headline];
    lines.extend(first_lines(losses));
    if first.has_rejoined {
        let rehearsals = outcomes.iter().filter_map(|it| it.next_outage.as_ref());
        lines.push(describe_next_outage(Rehearsal::worst(rehearsals)));
    }
    lines
}

fn describe_loss(outcome: &FailoverOutcome) -> Vec<String> {
    let database = &outcome.database;
    match &outcome.loss {
        FailoverLoss::Nothing => Vec::new(),
        FailoverLoss::Counted(counts) => {
            let line = |count: &CountedLoss| match &count.saved {
                Some(saved) if count.never_acknowledged => format!(
                    "{}. The copy is in {saved}, on the host of the old primary.",
                    count.summary()
                ),
                Some(saved) => format!(
                    "The failover of `{database}` has lost {}{}. The copy is in {saved}, on the host \
                     of the old primary.",
                    if count.at_least { "at least " } else { "" },
                    match count.transactions {
                        1 => "1 commit".to_owned(),
                        count => format!("{count} commits"),
                    }
                ),
                None => format!("{}.", count.summary()),
            };
            counts.iter().map(line).collect()
        }
        FailoverLoss::Unknown => vec![format!(
            "The commits that the failover of `{database}` may have lost could not be counted."
        )],
    }
}

/// A worse result may be from before the repair, so it is not repeated.
fn describe_next_outage(rehearsal: Option<&Rehearsal>) -> String {
    match rehearsal {
        Some(it) if it.result == Survival::Recovers => format!("The next outage {}.", it.summary()),
        Some(it) if it.result == Survival::Asks => {
            format!("The next failover needs an approval: {}", it.why)
        }
        _ => "To see how the next outage would go:\npointsman workflow ready".to_owned(),
    }
}

fn describe_served(answers: &[(String, Vec<String>)]) -> Vec<String> {
    if answers.is_empty() {
        return vec!["Resolved: the outage has ended.".to_owned()];
    }

    let services = Vec::from_iter(answers.iter().map(|(service, _)| service));
    let services = some_of(&services, "service");
    let mut lines = vec![format!(
        "Resolved: clients of {services} get a working region again."
    )];

    let answers = answers.iter().map(|(name, regions)| (&**name, &**regions));
    lines.extend(describe_answers(answers, false));
    lines
}

fn describe_return(region: &str, services: &[String], reason: RegionReturn) -> String {
    let state = match reason {
        RegionReturn::Works => "works again",
        RegionReturn::Drained => "is drained by an operator",
        RegionReturn::Forced => "is forced into service by an operator",
        RegionReturn::Removed => "is no longer configured",
    };

    if services.is_empty() {
        format!("Resolved: {region} {state}.")
    } else {
        let services = some_of(services, "service");
        format!("Resolved: {region} {state} for {services}.")
    }
}

fn describe_ready(results: &[(String, Option<Rehearsal>)]) -> Vec<String> {
    let workflows = Vec::from_iter(results.iter().map(|(workflow, _)| workflow));
    let noun = if workflows.len() == 1 {
        "workflow"
    } else {
        "workflows"
    };
    let workflows = some_quoted(&workflows, "workflow");

    let rehearsals = results.iter().filter_map(|(_, it)| it.as_ref());
    match Rehearsal::worst(rehearsals) {
        Some(worst) => vec![
            format!("Resolved: the {noun} {workflows} can fail over again."),
            describe_next_outage(Some(worst)),
        ],
        None => vec![format!(
            "Resolved: no trigger starts the {noun} {workflows} any more."
        )],
    }
}

fn describe_ended(condition: &Condition, site: &str) -> String {
    let clause = match condition {
        Condition::Channel(channel) => format!("the channel `{channel}` no longer fails"),
        Condition::Rejoin(workflow, region) => {
            format!("{site} no longer retries `{workflow}` for {region}")
        }
        Condition::Unstable { region, .. } => format!("the checks of {region} are stable again"),
        Condition::Unmeasured { region, .. } => {
            format!("the health of {region} is no longer unknown")
        }
        Condition::NameServer(name) => {
            format!("{site} no longer reports the name server {name} as silent")
        }
        Condition::Promotion => format!("{site} no longer waits for a promotion"),
        Condition::Stranded(name) | Condition::Tied(name) | Condition::ManyTied(name) => {
            format!("{site} no longer waits for an order to move `{name}`")
        }
        Condition::StoppedByGuard(database) => {
            format!("no guard keeps the primary of `{database}` stopped any more")
        }
        Condition::Outdated => format!("{site} answers all services again"),
        Condition::Disk => format!("{site} stores its state again"),
        Condition::Unjudged(region) => {
            format!("the unknown health of {region} no longer prevents a failover")
        }
        Condition::Heartbeat(group) => {
            format!("{site} no longer waits for a heartbeat of `{group}`")
        }
        Condition::Stall(workflow, region) => {
            format!("{workflow} is no longer stalled for {region}")
        }
        Condition::BlockedTrigger(workflow, region) => {
            format!("{workflow} no longer has a trigger for {region}")
        }
        Condition::BlockedReturn {
            workflow,
            cluster,
            region,
        } => format!("{workflow} is no longer blocked for the return of {region} to `{cluster}`"),
        Condition::Outage(workflow, _) => format!(
            "the workflow `{workflow}` was removed. If its clients still fail, a new incident follows"
        ),
        Condition::Disarmed => "workflows may move the primaries of databases again".to_owned(),
        Condition::Certificates => "no certificate is about to expire any more".to_owned(),
        Condition::StoreSpace => "etcd has enough space again".to_owned(),
        Condition::StoreBehind => format!("{site} no longer uses the shared store"),
        Condition::ServiceDown(_) | Condition::ServiceLost(..) => {
            "the failing service is no longer configured".to_owned()
        }
        Condition::DatabaseAlert(..)
        | Condition::Unready(_)
        | Condition::Failover(..)
        | Condition::RegionLost(_) => format!("the problem at {site} has ended"),
    };
    format!("Resolved: {clause}.")
}

#[cfg(test)]
mod tests {
    use pointsman_base::Timestamp;

    use super::*;

    #[test]
    fn saved_commits_that_no_client_saw_succeed_are_not_called_lost() {
        let described = |never_acknowledged| {
            let count = CountedLoss {
                cluster: "db".to_owned(),
                region: Some("eu".to_owned()),
                server: None,
                transactions: 2,
                at_least: false,
                never_acknowledged,
                saved: Some("/saved".to_owned()),
                detail: String::new(),
                at: Timestamp::UNIX_EPOCH,
            };
            let outcome = FailoverOutcome {
                database: "db".to_owned(),
                old_region: "eu".to_owned(),
                has_rejoined: true,
                loss: FailoverLoss::Counted(vec![count]),
                next_outage: None,
            };
            describe_loss(&outcome).concat()
        };

        assert!(described(false).contains("has lost 2 commits"));
        let text = described(true);
        assert!(
            text.contains("never acknowledged") && text.contains("/saved"),
            "{text}"
        );
    }
}
