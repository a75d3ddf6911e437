//! Writes events to the log, with their fields.

use std::net::IpAddr;

use pointsman_base::Generation;
use pointsman_decide::databases::DatabaseEvent;
use pointsman_decide::{AliasState, Event, ServiceAnswer};
use pointsman_log::{error, info, warn};

/// Operators filter by this target, so it does not follow the name of the module.
const LOG_TARGET: &str = "pointsman::control::tell";
/// Most services or record sets that the log names for one event; the journal has all services.
const NAMED_MAX: usize = 10;

/// Writes one event to the log. The field names are an interface: operators filter by them.
pub(super) fn log(event: &Event) {
    let kind = event.kind();
    match event {
        Event::Started {
            version,
            epoch: Some(epoch),
        } => {
            info!(target: LOG_TARGET, event = kind, %version, epoch, "pointsman starts");
        }
        Event::Started {
            version,
            epoch: None,
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                %version,
                "pointsman starts without a store: workflows are paused"
            );
        }
        Event::Relocated { description } => {
            info!(target: LOG_TARGET, event = kind, "new geo databases loaded: {description}");
        }
        Event::Reloaded {
            description,
            owner,
            reason,
            ..
        } => {
            let owner = owner.as_deref();
            let reason = reason.as_deref();
            info!(
                target: LOG_TARGET,
                event = kind,
                owner,
                reason,
                "configuration applied: {description}"
            );
        }
        Event::Verdict {
            check,
            from,
            to,
            reason,
        } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %check,
                from = from.as_str(),
                to = to.as_str(),
                "{check}: {}: {reason}",
                to.as_str()
            );
        }
        Event::Standing {
            group,
            to,
            reason,
            evidence,
            ..
        } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %group,
                to = to.as_str(),
                margin = evidence.margin,
                "{group}: {}: {reason}",
                to.as_str()
            );
        }
        Event::Flip {
            region,
            from,
            to,
            generation,
            why,
        } => {
            let description = format!("{region}: {from} -> {to}: {why}");
            if to.is_bad() {
                warn!(
                    target: LOG_TARGET,
                    event = kind,
                    %region,
                    %from,
                    %to,
                    generation,
                    "{description}"
                );
            } else {
                info!(
                    target: LOG_TARGET,
                    event = kind,
                    %region,
                    %from,
                    %to,
                    generation,
                    "{description}"
                );
            }
        }
        Event::Blind {
            blind: true,
            description,
        } => {
            error!(
                target: LOG_TARGET,
                event = kind,
                "this site is blind (it assumes that its own network has failed): {description}; \
                 it holds its answers and starts no workflow"
            );
        }
        Event::Blind {
            blind: false,
            description,
        } => {
            info!(target: LOG_TARGET, event = kind, "this site is no longer blind: {description}");
        }
        Event::Place {
            service,
            region,
            from,
            to,
            why,
        } => {
            let description = format!("{service} in {region}: {from} -> {to}: {why}");
            if to.is_bad() {
                warn!(
                    target: LOG_TARGET,
                    event = kind,
                    %service,
                    %region,
                    %from,
                    %to,
                    "{description}"
                );
            } else {
                info!(
                    target: LOG_TARGET,
                    event = kind,
                    %service,
                    %region,
                    %from,
                    %to,
                    "{description}"
                );
            }
        }
        Event::Duty { region, from, to } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %region,
                from = from.as_str(),
                to = to.as_str(),
                "{region} is {}",
                to.as_str()
            );
        }
        Event::Answers { table, services } => log_answers(kind, *table, services),
        Event::Spill { region, keep, why } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %region,
                keep = keep.fraction(),
                "{region} keeps {keep} of its clients: {why}"
            );
        }
        Event::Alias {
            target,
            state,
            addresses,
            reason,
            ..
        } => log_alias(kind, target, *state, addresses, reason),
        Event::Zone {
            zone,
            serial,
            problem: Some(problem),
            ..
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                %zone,
                serial,
                "{zone} has changed, and {problem}"
            );
        }
        Event::Zone {
            zone,
            from,
            serial,
            records,
            problem: None,
            ..
        } => {
            let change = match (from, records) {
                (None, _) => String::new(),
                (Some(from), None) => format!(", it was {from}"),
                (Some(from), Some((removed, added))) => {
                    format!(", it was {from}: {removed} records removed, {added} added")
                }
            };
            info!(
                target: LOG_TARGET,
                event = kind,
                %zone,
                serial,
                "{zone} is version {serial}{change}"
            );
        }
        Event::UpdateConflicts { conflicts } => {
            for line in conflicts {
                error!(target: LOG_TARGET, event = kind, "{line}");
            }
        }
        Event::WildcardHidden {
            name,
            parent,
            wildcard,
        } => warn!(
            target: LOG_TARGET,
            event = kind,
            %name,
            "{parent} has no address while {name} exists, because {wildcard} matches only names \
             that do not exist; add {parent} to the `names` of that service"
        ),
        Event::ZoneUpdated {
            zone,
            by,
            serial,
            sets,
        } if sets.is_empty() => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %zone,
                %by,
                serial,
                "{zone} has records of its file again: {by}"
            );
        }
        Event::ZoneUpdated {
            zone,
            by,
            serial,
            sets,
        } => {
            let shown: Vec<_> = sets.iter().take(NAMED_MAX).map(String::as_str).collect();
            let more = sets.len() - shown.len();
            info!(
                target: LOG_TARGET,
                event = kind,
                %zone,
                %by,
                serial,
                more,
                "{by} has updated {}",
                shown.join(", ")
            );
        }
        Event::Dialled {
            service,
            shares,
            by,
            reason,
        } => {
            let shares: Vec<_> = shares
                .iter()
                .map(|(region, share)| format!("{region}={share}"))
                .collect();
            info!(
                target: LOG_TARGET,
                event = kind,
                %service,
                shares = %shares.join(","),
                %by,
                "{service} dialled to {}: {reason}",
                shares.join(", ")
            );
        }
        Event::DialReleased {
            service,
            by,
            reason,
        } => {
            let by = by.as_deref().unwrap_or("time");
            info!(
                target: LOG_TARGET,
                event = kind,
                %service,
                %by,
                "the policy of {service} decides again: {reason}"
            );
        }
        Event::Overridden {
            region,
            kind: override_kind,
            owner,
            reason,
            expires,
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                %region,
                word = %override_kind,
                %owner,
                %expires,
                "{region}: {override_kind} by {owner} until {expires}: {reason}"
            );
        }
        Event::PartDrained {
            target,
            owner,
            reason,
            expires,
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                part = target.as_str(),
                %owner,
                %expires,
                "{target}: drained by {owner} until {expires}: {reason}"
            );
        }
        Event::PartReleased {
            target,
            owner,
            reason,
        } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                part = target.as_str(),
                owner,
                "{target}: released: {reason}"
            );
        }
        Event::Pool { pool, description } => {
            warn!(target: LOG_TARGET, event = kind, %pool, "pool {pool}: {description}");
        }
        Event::Released {
            region,
            kind: override_kind,
            owner,
            reason,
        } => {
            let owner = owner.as_deref().unwrap_or("time");
            let override_kind = override_kind.as_deref().unwrap_or("held places");
            info!(
                target: LOG_TARGET,
                event = kind,
                %region,
                %owner,
                "{region}: {override_kind} released by {owner}: {reason}"
            );
        }
        Event::Automation {
            enabled,
            owner,
            reason,
        } => {
            let owner = owner.as_deref().unwrap_or("time");
            let state = if *enabled { "on" } else { "off" };
            warn!(
                target: LOG_TARGET,
                event = kind,
                enabled,
                %owner,
                "automation switched {state} by {owner}: {reason}"
            );
        }
        Event::Adopted {
            epoch,
            owner,
            reason,
            description,
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                epoch,
                %owner,
                %reason,
                "state is adopted by order of {owner}: {description}"
            );
        }
        Event::Database {
            cluster,
            what: database_event,
            description,
        } => log_database(kind, cluster, database_event, description),
        Event::Trigger {
            workflow,
            state,
            description,
        } => log_trigger(kind, workflow, state, description),
        Event::Leader {
            leads: true,
            site,
            epoch,
            ..
        } => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %site,
                epoch,
                "{site} leads: it runs the workflows of all sites"
            );
        }
        Event::Leader {
            leads: false,
            site,
            epoch,
            reason,
        } => {
            warn!(
                target: LOG_TARGET,
                event = kind,
                %site,
                epoch,
                %reason,
                "{site} is no longer the leader site: {reason}"
            );
        }
        Event::OrderDropped { reason } => {
            warn!(target: LOG_TARGET, event = kind, %reason, "an order is dropped: {reason}");
        }
        Event::Sites { description, .. } => {
            warn!(target: LOG_TARGET, event = kind, "{}", single_line(description));
        }
        Event::NoticeAbandoned {
            channel,
            execution,
            about,
            reason,
            text,
        } => {
            let lost = match channel.as_ref().zip(text.as_ref()) {
                Some((channel, text)) => format!("`{channel}` has not got: {}", single_line(text)),
                None => format!("The trace of {execution} is lost"),
            };
            error!(
                target: LOG_TARGET,
                event = kind,
                channel,
                %execution,
                %about,
                "a notification is given up, because {reason}. {lost}"
            );
        }
        Event::Store { healthy: true, .. } => {
            info!(target: LOG_TARGET, event = kind, "the store accepts writes again");
        }
        Event::Store {
            healthy: false,
            reason,
        } => {
            error!(
                target: LOG_TARGET,
                event = kind,
                %reason,
                "the store accepts no writes; workflows are paused, DNS is still served: {reason}"
            );
        }
    }
}

/// Logs the new answers of the first [`NAMED_MAX`] services, and the number of the others.
fn log_answers(kind: &str, table: Generation, services: &[ServiceAnswer]) {
    for answer in services.iter().take(NAMED_MAX) {
        let service = &answer.service;
        let region_names: Vec<_> = answer
            .regions
            .iter()
            .map(|(region, _)| region.as_str())
            .collect();
        let regions = region_names.join("+");
        info!(
            target: LOG_TARGET,
            event = kind,
            table = table.0,
            %service,
            %regions,
            ttl = answer.ttl,
            "{service} answers {regions} with TTL {} s: {}",
            answer.ttl,
            answer.rule
        );
    }

    if services.len() > NAMED_MAX {
        info!(
            target: LOG_TARGET,
            event = kind,
            table = table.0,
            services = services.len(),
            "and {} more services",
            services.len() - NAMED_MAX
        );
    }
}

/// Logs a change of an alias target, as a warning unless the target has current addresses.
fn log_alias(kind: &str, target: &str, state: AliasState, addresses: &[IpAddr], reason: &str) {
    let address_texts: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let addresses = address_texts.join(" ");
    let description = describe_alias(target, state, &addresses, reason);

    if state == AliasState::Current {
        info!(
            target: LOG_TARGET,
            event = kind,
            alias_target = %target,
            state = state.as_str(),
            %addresses,
            "{description}"
        );
    } else {
        warn!(
            target: LOG_TARGET,
            event = kind,
            alias_target = %target,
            state = state.as_str(),
            %addresses,
            "{description}"
        );
    }
}

/// What the state of an alias target means for the answers.
fn describe_alias(target: &str, state: AliasState, addresses: &str, reason: &str) -> String {
    match state {
        AliasState::Current => format!("{target} has {addresses}"),
        AliasState::Stale => format!(
            "{target} cannot be resolved, so its last known addresses are answered: \
             {addresses}: {reason}"
        ),
        AliasState::Gone if addresses.is_empty() => format!("{target} has no address: {reason}"),
        AliasState::Gone => format!(
            "{target} has no address any more; {addresses} is answered only where nothing else is \
             left: {reason}"
        ),
        AliasState::Unresolved => format!("{target} is {}: {reason}", state.as_str()),
    }
}

/// Logs an event of a database: a new alert as an error, its end as information, and all other
/// events as warnings.
fn log_database(kind: &str, cluster: &str, event: &DatabaseEvent, description: &str) {
    let description = single_line(description);
    match event {
        DatabaseEvent::Alert(alert) => {
            error!(
                target: LOG_TARGET,
                event = kind,
                %cluster,
                alert = alert.as_str(),
                "{description}"
            );
        }
        DatabaseEvent::Resolved(alert) => {
            info!(
                target: LOG_TARGET,
                event = kind,
                %cluster,
                alert = alert.as_str(),
                "{description}"
            );
        }
        DatabaseEvent::FenceUndone
        | DatabaseEvent::GuardStopped
        | DatabaseEvent::Superseded
        | DatabaseEvent::PromotedByHand
        | DatabaseEvent::Loss
        | DatabaseEvent::Reopened
        | DatabaseEvent::NotReopened => {
            warn!(target: LOG_TARGET, event = kind, %cluster, "{description}");
        }
    }
}

/// Logs the new state of a workflow's trigger, as a warning if the workflow is blocked.
fn log_trigger(kind: &str, workflow: &str, state: &str, description: &str) {
    if state == "blocked" {
        warn!(
            target: LOG_TARGET,
            event = kind,
            %workflow,
            %state,
            "{workflow} must not start: {description}"
        );
    } else {
        info!(
            target: LOG_TARGET,
            event = kind,
            %workflow,
            %state,
            "{workflow}: {state}: {description}"
        );
    }
}

fn single_line(text: &str) -> String {
    text.replace('\n', " ")
}
