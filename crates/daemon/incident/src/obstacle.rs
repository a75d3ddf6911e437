//! Describes what keeps a site from judging or acting. An obstacle that a fault causes is part of
//! that fault's incident.

use pointsman_base::{Timestamp, listed};
use pointsman_order::{OrderKind, moment};
use pointsman_workflow::{ExecutionId, quoted};

use crate::findings::{Findings, Obstacle, PromotionDelay, SpaceShortage};
use crate::phrases::{sentence, some_of};
use crate::{IncidentChoice, IncidentText, IncidentTopic, ObstacleKind, TracedIncident};

pub(crate) fn add(findings: &Findings, incidents: &mut Vec<TracedIncident>) {
    for obstacle in &findings.obstacles {
        let condition = obstacle.condition();
        let topic = IncidentTopic::Obstacle(condition.clone());
        let cause = obstacle.cause();

        let position = match incidents.iter().position(|it| obstacle.is_part_of(it)) {
            Some(position) if obstacle.is_only_symptom() => {
                let incident = &mut incidents[position];
                incident.conditions.insert(condition);
                let detail = format!("{} {cause}", obstacle.impact(findings));
                incident.view.text.details.push(detail);
                continue;
            }
            Some(position) => {
                incidents[position].view.text.actions.push(cause);
                position
            }
            None => {
                let text = IncidentText {
                    causes: vec![cause],
                    ..IncidentText::new(obstacle.impact(findings))
                };
                incidents.push(TracedIncident::new(text, condition.is_outage()));
                obstacle.add_subjects(incidents.last_mut().expect("it was just added"));
                incidents.len() - 1
            }
        };

        let incident = &mut incidents[position];
        incident.conditions.insert(condition);
        incident.topics.insert(topic);
        incident.view.obstacles.extend(obstacle.kind());
        obstacle.offer_remedies(incident, findings);
    }
}

impl Obstacle {
    /// Whether an incident is about the same fault.
    fn is_part_of(&self, incident: &TracedIncident) -> bool {
        let view = &incident.view;
        let has_database =
            |name: &String| view.explains_databases() && view.databases.contains(name);

        match self {
            Self::Unjudged { region, .. } => {
                view.regions.contains(region)
                    || (!view.sites.is_empty()
                        && incident.topics.contains(&IncidentTopic::NoFailover))
            }
            Self::Heartbeat { database, .. } => {
                let stops_heartbeats = |kind: &ObstacleKind| {
                    matches!(
                        kind,
                        ObstacleKind::Disk | ObstacleKind::StoreBehind | ObstacleKind::Disarmed
                    )
                };
                has_database(database) || view.obstacles.iter().any(stops_heartbeats)
            }
            Self::SlowPromotion {
                database, source, ..
            } => view.affects_clients && (has_database(database) || view.regions.contains(source)),
            Self::FailingRejoin {
                workflow, region, ..
            } => view.workflows.contains(workflow) && view.regions.contains(region),
            Self::Stranded { database, .. } => view.affects_clients && has_database(database),
            Self::Tied {
                workflows, region, ..
            } => {
                view.affects_clients
                    && view.regions.contains(region)
                    && workflows.iter().any(|it| view.workflows.contains(it))
            }
            Self::Disk { .. }
            | Self::StoreBehind { .. }
            | Self::StoreSpace(_)
            | Self::Disarmed { .. }
            | Self::Certificates { .. }
            | Self::Channel { .. }
            | Self::Outdated { .. } => false,
        }
    }

    /// Whether it ends with the fault behind it, and has no remedy of its own then.
    fn is_only_symptom(&self) -> bool {
        matches!(self, Self::Unjudged { .. } | Self::Heartbeat { .. })
    }

    fn add_subjects(&self, incident: &mut TracedIncident) {
        let view = &mut incident.view;
        match self {
            Self::Unjudged { region, .. } => view.regions.push(region.clone()),
            Self::Stranded { workflows, .. } | Self::Tied { workflows, .. } => {
                view.workflows.clone_from(workflows);
            }
            _ => {}
        }
    }

    fn impact(&self, findings: &Findings) -> String {
        let site = &findings.site;
        match self {
            Self::Disk { .. } => format!(
                "Clients are not affected, but failovers and commands at {site} may fail, because it \
                 cannot store its state."
            ),
            Self::StoreBehind { .. } => {
                "No failover can start, because etcd has lost state that the sites have.".to_owned()
            }
            Self::StoreSpace(SpaceShortage::Near { .. }) => {
                "Clients are not affected, but no failover can start once etcd is full.".to_owned()
            }
            Self::StoreSpace(SpaceShortage::Full) => {
                "No failover can start, because etcd is full.".to_owned()
            }
            Self::Disarmed { .. } => {
                "No database can fail over, because Pointsman may have lost state.".to_owned()
            }
            Self::Certificates { ends, .. } if *ends <= findings.now => {
                "Databases may stop and failovers may fail: a certificate has expired.".to_owned()
            }
            Self::Certificates { ends, .. } => format!(
                "Databases may stop and failovers may fail {}, when a certificate expires.",
                time_left(*ends, findings.now)
            ),
            Self::Channel { channel, .. } => {
                format!("Questions and alerts may not reach the channel `{channel}`.")
            }
            Self::Outdated { .. } => format!("Clients that reach only {site} fail."),
            Self::Unjudged { region, .. } => format!(
                "An outage of {region} may start no failover, because {site} cannot determine its \
                 health."
            ),
            Self::Heartbeat { group, .. } => format!(
                "Writes to `{group}` may fail without starting a failover, because the heartbeat \
                 of {site} does not pass."
            ),
            Self::SlowPromotion { .. } => "Clients are still waiting for a failover.".to_owned(),
            Self::FailingRejoin { region, .. } => format!(
                "Clients are not affected, but {region} may have no standby for the next failover."
            ),
            Self::Stranded {
                workflows,
                database,
                ..
            } => format!(
                "Clients of {} cannot write to `{database}`.",
                some_of(workflows, "workflow")
            ),
            Self::Tied {
                workflows, region, ..
            } => format!(
                "Clients of {} fail in {region}.",
                some_of(workflows, "workflow")
            ),
        }
    }

    fn cause(&self) -> String {
        match self {
            Self::Disk { why }
            | Self::StoreBehind { why }
            | Self::Outdated { why }
            | Self::Unjudged { why, .. }
            | Self::Heartbeat { why, .. } => why.clone(),
            Self::StoreSpace(SpaceShortage::Near { bytes, quota }) => format!(
                "etcd uses {} MiB, and refuses writes at {} MiB.",
                bytes >> 20,
                quota >> 20
            ),
            Self::StoreSpace(SpaceShortage::Full) => {
                "etcd has reached its quota, and refuses all writes (alarm NOSPACE).".to_owned()
            }
            Self::Disarmed { why } => format!("role changes are disarmed: {why}"),
            Self::Certificates { holders, ends } => format!(
                "these certificates need a renewal: {}. The earliest expiry is {}.",
                listed(holders),
                moment(*ends)
            ),
            Self::Channel { site, why, .. } => format!("at {site}, {why}"),
            Self::SlowPromotion {
                execution,
                database,
                source,
                target,
                delay,
            } => {
                let reason = match delay {
                    PromotionDelay::Failed(why) => {
                        format!("The last attempt reported: {}", sentence(why))
                    }
                    PromotionDelay::BrokenReplication => {
                        format!("That server receives nothing from {source}.")
                    }
                    PromotionDelay::Unknown => "Read that server's log.".to_owned(),
                };
                format!("{execution} has not promoted `{database}` in {target} yet. {reason}")
            }
            Self::FailingRejoin {
                region, attempts, ..
            } => format!("{region} has not rejoined in {attempts} attempts."),
            Self::Stranded {
                database,
                region,
                workflows,
                why,
                ..
            } => format!(
                "The primary of `{database}` has left {region}. The clients of {} do not follow \
                 automatically, because {why}.",
                listed(workflows)
            ),
            Self::Tied {
                database,
                region,
                workflows,
                why,
                ..
            } => format!(
                "No failover starts for {} ({why}), because other services share `{database}`, \
                 which works in {region}.",
                listed(workflows)
            ),
        }
    }

    fn offer_remedies(&self, incident: &mut TracedIncident, findings: &Findings) {
        let Findings { site, now, .. } = findings;
        match self {
            Self::Disk { .. } => incident.offer(IncidentChoice::new(format!(
                "Repair the disk of the state directory at {site}, or free space on it."
            ))),
            Self::StoreBehind { .. } => incident.offer(IncidentChoice::with_command(
                "Compare the copies of the sites:",
                "pointsman status",
            )),
            Self::StoreSpace(_) => incident.offer(IncidentChoice::new(
                "Delete the keys that do not belong in etcd. Then run `etcdctl compact REVISION`, \
                 `etcdctl defrag --cluster` and `etcdctl alarm disarm`.",
            )),
            Self::Disarmed { .. } => {
                let what = "To take over what the databases remember of earlier failovers:";
                incident.offer_order(IncidentChoice::new(what), &OrderKind::Adopt.into(), *now);
            }
            Self::Certificates { .. } => {
                incident.offer(IncidentChoice::with_command(
                    "Renew them in the directory that `pointsman init` has written, and then \
                     install the new bundles on all hosts:",
                    "pointsman bundle --renew",
                ));
                let replace = "If a certificate is your own, replace its file.";
                incident.offer(IncidentChoice::new(replace));
            }
            Self::Channel { channel, .. } => incident.offer(IncidentChoice::with_command(
                "Repair the channel. Then test it:",
                format!("pointsman channel test {}", quoted(channel)),
            )),
            Self::Outdated { .. } => incident.offer(IncidentChoice::with_command(
                format!(
                    "Repair the link from {site} to the other sites. To find the cause, run there:"
                ),
                "pointsman doctor",
            )),
            Self::Unjudged { region, .. } => incident.offer(IncidentChoice::with_command(
                format!("Repair the checks of {region}. To repeat them:"),
                format!("pointsman probe {region}"),
            )),
            Self::Heartbeat { .. } => incident.offer(IncidentChoice::with_command(
                "Repair the heartbeat. If its login is refused, give its role the password in \
                 `heartbeat.password`. For other causes:",
                "pointsman doctor",
            )),
            Self::SlowPromotion {
                execution,
                source,
                delay,
                ..
            } => {
                if matches!(delay, PromotionDelay::BrokenReplication) {
                    incident.offer(IncidentChoice::new(format!(
                        "Repair the replication, or stop the database server in {source} and give \
                         up the commits that only it has."
                    )));
                }
                incident.offer(show(execution));
            }
            Self::FailingRejoin { execution, .. } => incident.offer(show(execution)),
            Self::Stranded { order, .. } => {
                incident.offer_order(IncidentChoice::new("To move them:"), order, *now);
            }
            Self::Tied { order, .. } => {
                incident.offer_order(IncidentChoice::new("To move them all:"), order, *now);
            }
        }
    }
}

fn show(execution: &ExecutionId) -> IncidentChoice {
    IncidentChoice::with_command(
        "Read why the attempts fail:",
        format!("pointsman workflow show {}", quoted(&execution.0)),
    )
}

fn time_left(ends: Timestamp, now: Timestamp) -> String {
    let hours = ends.duration_since(now).as_hours();
    match hours {
        ..2 => "within two hours".to_owned(),
        2..48 => format!("in {hours} hours"),
        _ => format!("in {} days", hours / 24),
    }
}
