//! The summary of problems at the top of `status`.

use pointsman_base::{Health, listed};
use pointsman_config::Mode;
use pointsman_decide::view::Status;
use pointsman_decide::{StoreUsage, in_place_of_refused};
use pointsman_region::Duty;

use super::status_filter::{Entry, all_checks};
use super::text::{self, Paint, ago, paint};

/// One line for each problem, or for each kind of which there can be many. Empty if there is no problem.
pub(super) fn summary(status: &Status) -> String {
    [regions(status), alerts(status), files(status), counts(status)].concat()
}

fn line(text: &str, colour: Paint) -> String {
    format!("{}\n", paint(text, colour, text::colour(false)))
}

fn is_nearly_full(usage: StoreUsage) -> bool {
    usage.bytes as f64 >= 0.75 * usage.quota_or_default() as f64
}

fn regions(status: &Status) -> String {
    let mut out = String::new();
    for region in &status.regions {
        let name = &region.name;
        if region.health != Health::Healthy {
            let (state, colour) = match region.health {
                Health::NoQuorum => ("has had no quorum".to_owned(), Paint::Bad),
                health => {
                    (format!("has been {health}"), if health.is_bad() { Paint::Bad } else { Paint::Warn })
                }
            };
            // While the health is unknown, `since` belongs to the last known health.
            let text = match region.since.filter(|_| region.health != Health::Unknown) {
                Some(since) => format!("{name} {state} for {}: {}", ago(since, status.at), region.why),
                None => format!("the health of {name} is {}: {}", region.health, region.why),
            };
            out.push_str(&line(&text, colour));
        }
    }
    for region in status.regions.iter().filter(|region| region.duty != Duty::Active) {
        out.push_str(&line(&format!("{} is {}", region.name, region.duty.as_str()), Paint::Warn));
    }
    out
}

/// Problems of the site as a whole, of databases and of workflows.
fn alerts(status: &Status) -> String {
    let mut out = String::new();
    if !status.serving && status.mode != Mode::Observe {
        out.push_str(&line("this site does not serve DNS yet", Paint::Warn));
    }
    if status.store_behind.is_some() {
        out.push_str(&line("etcd has lost shared state", Paint::Bad));
    }
    if status.store_usage.is_some_and(is_nearly_full) {
        out.push_str(&line("etcd is close to its quota: compact and defragment it", Paint::Bad));
    }
    if let Some(why) = &status.blind {
        let why = format!(
            "this site is blind (it assumes that its own network has failed): {why}; answers are held, and no workflow starts"
        );
        out.push_str(&line(&why, Paint::Bad));
    }
    if let Some(since) = status.state_new_since {
        let since = ago(since, status.at);
        let why = format!(
            "the state directory was created {since} ago: earlier dials, overrides and executions are unknown"
        );
        out.push_str(&line(&why, Paint::Warn));
    }
    for reload in &status.refused_reloads {
        let what =
            reload.zone.as_ref().map_or("the configuration".to_owned(), |zone| format!("the zone {zone}"));
        let since = ago(reload.since, status.at);
        let why = format!("{what} on disk was not applied (reload failed {since} ago): {}", reload.why);
        out.push_str(&line(&why, Paint::Bad));
    }
    if let Some(reload) = &status.unconfirmed_reload {
        let (owner, left) = (&reload.owner, ago(status.at, reload.until));
        let why = format!(
            "the reload by {owner} is rolled back in {left} unless `pointsman reload --confirm` is run"
        );
        out.push_str(&line(&why, Paint::Warn));
    }
    if let Some(why) = &status.disarmed {
        out.push_str(&line(why, Paint::Bad));
    }
    if !status.automation.enabled {
        let why = format!("workflows cannot run: {}", status.automation.because.join("; "));
        out.push_str(&line(&why, Paint::Warn));
    }
    for alert in &status.database_alerts {
        out.push_str(&line(&alert.what, Paint::Bad));
        out.extend(alert.command.iter().map(|command| format!("  {command}\n")));
    }
    for view in status.protection.iter().filter(|view| view.protected == Some(false)) {
        let span = view.since.map(|since| format!(" for {}", ago(since, status.at))).unwrap_or_default();
        let text = format!("`{}` has been unprotected{span}: {}", view.cluster, view.why);
        out.push_str(&line(&text, Paint::Warn));
    }
    for stall in &status.stalls {
        let (workflow, region, why) = (&stall.workflow, &stall.region, &stall.why);
        let text = format!("{region} is lost, and {workflow} has not failed over: {why}. To override:");
        out.push_str(&format!("{}  {}\n", line(&text, Paint::Bad), stall.command));
    }
    out.push_str(&super::ready::lines(&status.readiness));
    out
}

/// Zone files, dynamic updates and geo databases that are not served.
fn files(status: &Status) -> String {
    let mut out = String::new();
    for zone in &status.zones {
        out.extend(zone.update_problems.iter().map(|problem| line(problem, Paint::Bad)));
        if let Some(why) = &zone.refused {
            out.push_str(&line(
                &format!("{} {}: {why}", zone.name, in_place_of_refused(zone.vacant)),
                Paint::Bad,
            ));
        }
    }
    if let Some(why) = status.geo.as_ref().and_then(|geo| geo.trouble.as_ref()) {
        out.push_str(&line(
            &format!("geo databases: newer files cannot be loaded: {}", why.trim_end()),
            Paint::Bad,
        ));
    }
    out
}

/// Names the entries with a problem. Their tables have the reasons.
fn counts(status: &Status) -> String {
    let withheld = status.zones.iter().filter(|zone| zone.withheld.is_some());
    [
        count("sites with a problem", &status.sites, |site| site.name.clone()),
        count("clusters with a problem", &status.groups, |group| group.name.clone()),
        count("checks that do not pass", all_checks(status), |check| check.name.clone()),
        count("services with a problem", &status.services, |service| service.name.clone()),
        count("alias targets with a problem", &status.aliases, |alias| alias.target.clone()),
        count("workflows that wait to start", &status.workflows, |workflow| workflow.name.clone()),
        count("zones whose transfers are withheld", withheld, |zone| zone.name.clone()),
        count("zones with a DNSSEC problem", &status.signed_zones, |zone| zone.zone.to_string()),
    ]
    .concat()
}

fn count<'a, T: Entry + 'a>(
    label: &str,
    entries: impl IntoIterator<Item = &'a T>,
    name: fn(&T) -> String,
) -> String {
    let names: Vec<String> = entries.into_iter().filter(|entry| entry.has_problem()).map(name).collect();
    match names.is_empty() {
        true => String::new(),
        false => line(&format!("{label}: {}", listed(&names)), Paint::Warn),
    }
}
