//! An operator who knows nothing but what Pointsman prints.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use fastrand::Rng;
use regex::Regex;
use serde_json::Value;

use crate::cluster::{Cluster, PATIENCE};
use crate::judge::{Approval, Breach, Flag, History, names_two_writers};
use crate::layout::{Product, REGIONS};
use crate::sites::{is_busy, is_open, list, text};
use crate::story::{now, within};
use crate::{kept, rejoin};

/// Seconds for which a good state has to last.
const STABLE: f64 = 0.9;
/// Seconds that the daemon gets to fix a bad state, or to print a command for it.
const GRACE: f64 = 40.0;
/// Maximum number of commands that the operator runs.
const COMMANDS_MAX: usize = 12;

/// Something that Pointsman tells the operator to run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Advice {
    /// The arguments of `pointsman`, without `--reason`.
    Command(String),
    /// The command that approves, and the question. One execution may ask several questions.
    Approval(String, String),
    /// A statement, and the region to run it in.
    Sql(String, usize),
}

/// Approves the open question, if there is one. Returns whether the daemon has accepted an
/// approval.
pub fn approve(cluster: &Cluster, history: &mut History) -> bool {
    let executions = cluster.sites.executions();
    let commands = executions
        .iter()
        .flat_map(choices)
        .filter(|command| command.contains("workflow approve"));
    commands
        .take(1)
        .any(|command| give(cluster, history, &command).is_ok())
}

/// The commands that a paused execution offers.
fn choices(execution: &Value) -> Vec<String> {
    let offered = list(&execution["decisions"])
        .iter()
        .flat_map(|decision| list(&decision["commands"]));
    offered
        .flat_map(|command| commands_in(text(command)))
        .collect()
}

/// The question that a paused execution asks.
fn question(execution: &Value) -> String {
    list(&execution["decisions"])
        .iter()
        .map(|decision| text(&decision["what"]))
        .collect()
}

/// Runs a command, and records the question if the command approves one. The error is the refusal.
fn give(cluster: &Cluster, history: &mut History, command: &str) -> Result<(), String> {
    let asking = cluster.sites.executions().into_iter().rfind(is_open);
    let reason = if command.starts_with("guard") {
        ""
    } else {
        " --reason advised"
    };
    let output = cluster.sites.run(&format!("{command}{reason}"));
    if !output.succeeded() {
        return Err(output.to_string());
    }

    if let Some(asking) = asking
        && command.contains("workflow approve")
    {
        let question = question(&asking);
        cluster.story.note(format!("approved: {question}"));
        history.approvals.push(Approval {
            execution: text(&asking["id"]).to_owned(),
            question,
        });
    }

    Ok(())
}

/// The region that DNS points to, if its server is the only writer and the daemon has nothing left
/// to do.
pub fn sole_writer(cluster: &Cluster) -> Option<usize> {
    let [writer] = cluster.applications.writers()[..] else {
        return None;
    };

    cluster
        .sites
        .region_in_dns()
        .filter(|region| *region == writer)?;
    let status = cluster.sites.get("/v1/status");
    let serves = matches!(
        text(&status["regions"][writer]["health"]),
        "healthy" | "degraded"
    );
    (serves && !cluster.sites.executions().iter().any(is_open)).then_some(writer)
}

/// Follows the printed advice until exactly one server accepts writes and DNS points to it. Returns
/// its region.
///
/// Unless the operator `approves`, the first question is declined, in the hope of a way that loses
/// nothing. If the advice then leads to a question again, the operator accepts the stated loss:
/// once two servers have diverged, every way has one.
pub fn restore_service(
    cluster: &Cluster,
    history: &mut History,
    mut approves: bool,
) -> Result<usize, Flag> {
    within(PATIENCE, || {
        let mut servers = cluster.servers.iter();
        servers.all(|server| server.is_barred() || !server.runs() || server.answers())
            && !cluster.sites.get("/v1/status").is_null()
    });
    let mut tried = BTreeMap::<Advice, usize>::new();
    let mut refusal = String::new();
    let mut last_action = now();
    let mut good_since = None;
    let mut seen = Vec::new();
    let deadline = now() + 4.0 * PATIENCE;
    while now() < deadline && tried.values().sum::<usize>() < COMMANDS_MAX {
        crate::story::sleep(0.5);
        if let Some(writer) = sole_writer(cluster) {
            if now() - *good_since.get_or_insert_with(now) > STABLE {
                return Ok(writer);
            }
            continue;
        }

        let executions = cluster.sites.executions();
        let writers = cluster.applications.writers();
        if good_since.take().is_some() || executions.iter().any(is_busy) || writers != seen {
            last_action = now();
            seen = writers;
            continue;
        }

        // On a busy machine the daemon's probes time out. It cannot act or advise while that lasts.
        if !executions.iter().any(is_open)
            && (can_write_where_dns_points(cluster) || is_starved(cluster))
        {
            last_action = now();
            continue;
        }

        // The daemon needs a few probes to see what has changed.
        let paused = executions.iter().rfind(|execution| is_open(execution));
        let waited = now() - last_action;
        if waited < 2.5 || paused.is_none() && waited < 8.0 && !has_alert(cluster) {
            continue;
        }

        let mut advice = match paused {
            Some(execution) => answers(execution, approves),
            None => printed_advice(cluster, waited > GRACE / 2.0),
        };
        advice.extend(commands_in(&refusal).into_iter().map(Advice::Command));
        let is_asked = advice
            .iter()
            .any(|advice| matches!(advice, Advice::Approval(..)));
        let attempts = |advice: &Advice| tried.get(advice).copied().unwrap_or(0);
        if let Some(next) = advice
            .into_iter()
            .filter(|advice| attempts(advice) < 2)
            .min_by_key(attempts)
        {
            if paused.is_none() {
                check_alert(cluster, history)?;
            }
            refusal = follow(cluster, history, &next).err().unwrap_or_default();
            approves |=
                is_asked && matches!(&next, Advice::Command(command) if command.contains("cancel"));
            *tried.entry(next).or_default() += 1;
            last_action = now();
        } else if waited > GRACE || writers.len() > 1 && has_alert(cluster) && waited > GRACE / 4.0
        {
            check_alert(cluster, history)?;
            if writers.len() < 2 {
                break;
            }
            end_split_brain(cluster, history, &writers);
            last_action = now();
        } else {
            crate::story::sleep(1.0);
        }
    }

    let breach = if can_write_where_dns_points(cluster) {
        Breach::Leftover
    } else {
        Breach::Stuck
    };
    Err(Flag(breach, describe(cluster)))
}

fn can_write_where_dns_points(cluster: &Cluster) -> bool {
    cluster
        .sites
        .region_in_dns()
        .is_some_and(|region| cluster.applications.writers() == [region])
}

/// Whether the daemon fails to probe servers that run, although no fault is in place.
fn is_starved(cluster: &Cluster) -> bool {
    cluster.servers.iter().all(|server| server.runs())
        && cluster.sites.get("/v1/status")["groups"][0]["standing"] == "unknown"
}

fn describe(cluster: &Cluster) -> String {
    let writers: Vec<_> = cluster
        .applications
        .writers()
        .iter()
        .map(|region| REGIONS[*region])
        .collect();
    let dns = cluster.sites.region_in_dns().map(|region| REGIONS[region]);
    format!("DNS points to {dns:?}, and writes are accepted in {writers:?}")
}

fn has_alert(cluster: &Cluster) -> bool {
    !list(&cluster.sites.get("/v1/status")["database_alerts"]).is_empty()
}

/// Checks that a bad state which no execution deals with shows in the status, and has reached the
/// channel.
fn check_alert(cluster: &Cluster, history: &History) -> Result<(), Flag> {
    let alerted = within(GRACE, || {
        let writers = cluster.applications.writers();
        let messages = cluster.mocks.messages();
        let mut messages = messages[history.earlier_messages..].iter();
        can_write_where_dns_points(cluster)
            || cluster.sites.executions().iter().any(is_open)
            || has_alert(cluster)
                && messages.any(|message| writers.len() < 2 || names_two_writers(message))
    });
    alerted
        .then_some(())
        .ok_or_else(|| Flag(Breach::NoAlert, describe(cluster)))
}

/// Keeps the writer that DNS points to, and discards the others.
fn end_split_brain(cluster: &Cluster, history: &mut History, writers: &[usize]) {
    let kept = cluster
        .sites
        .region_in_dns()
        .filter(|region| writers.contains(region))
        .unwrap_or(writers[0]);
    for region in writers.iter().filter(|region| **region != kept) {
        history.discarded[*region] = true;
        let result = cluster.rebuild(*region, kept);
        cluster.story.note(format!(
            "{} is rebuilt to end the split brain: {result:?}",
            REGIONS[*region]
        ));
    }
}

/// The answers to a paused execution, in the order in which they are tried. `skip` and `resolve`
/// are left out, because they state facts that this operator has not checked.
fn answers(execution: &Value, approves: bool) -> Vec<Advice> {
    let order = if approves {
        ["resume", "retry", "approve", "cancel"]
    } else {
        ["resume", "retry", "cancel", "approve"]
    };
    let offered = choices(execution);
    let matching = |verb| {
        offered
            .iter()
            .find(|command| command.starts_with(&format!("workflow {verb}")))
    };
    let answer = |command: &String| {
        if command.starts_with("workflow approve") {
            Advice::Approval(command.clone(), question(execution))
        } else {
            Advice::Command(command.clone())
        }
    };

    order.into_iter().filter_map(matching).map(answer).collect()
}

/// The advice in `status` and, if the operator `searches`, in the other places that Pointsman
/// writes to.
fn printed_advice(cluster: &Cluster, searches: bool) -> Vec<Advice> {
    static STATEMENT: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"ALTER ROLE "?\w+"? LOGIN|SET GLOBAL read_only = OFF|REPLICAOF NO ONE"#)
            .unwrap()
    });

    let mut printed = cluster.sites.run("status").to_string();
    if searches {
        if let Some(newest) = cluster.sites.executions().last() {
            printed += text(&newest["headline"]);
        }
        printed += &format!("\n{}", cluster.sites.run("workflow ready"));
    }

    let mut advice: Vec<Advice> = commands_in(&printed)
        .into_iter()
        .map(Advice::Command)
        .collect();

    // `workflow resolve` states that a server is fenced, which is not true of a second writer.
    let has_two_writers = cluster.applications.writers().len() > 1;
    advice.retain(|advice| !matches!(advice, Advice::Command(command) if has_two_writers && command.contains("resolve")));
    for found in STATEMENT.find_iter(&printed) {
        // The statement is for the server that was named last before it.
        let named = |region: &usize| {
            let before = &printed[..found.start()];
            before
                .rfind(REGIONS[*region])
                .max(before.rfind(&cluster.net.address(*region)))
        };
        let region = (0..cluster.layout.regions).max_by_key(named).unwrap();
        advice.push(Advice::Sql(found.as_str().to_owned(), region));
    }

    advice
}

/// The `pointsman` commands in a text that change something.
fn commands_in(printed: &str) -> Vec<String> {
    static COMMAND: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"pointsman (?:(?:-c|--config|--site) \S+ )*(?:((?:[\w=-]+ )+?)--reason|(guard \w+ \w+ --forget))").unwrap()
    });

    let found = COMMAND
        .captures_iter(printed)
        .filter_map(|found| found.get(1).or(found.get(2)));
    found
        .map(|command| command.as_str().trim().to_owned())
        .collect()
}

fn follow(cluster: &Cluster, history: &mut History, advice: &Advice) -> Result<(), String> {
    match advice {
        Advice::Command(command) | Advice::Approval(command, _) => give(cluster, history, command),
        Advice::Sql(statement, region) => {
            let result = cluster.servers[*region].sql(&[statement]).map(drop);
            cluster
                .story
                .note(format!("in {}: {statement}: {result:?}", REGIONS[*region]));
            result
        }
    }
}

/// Rejoins or rebuilds the servers that do not follow the writer. Returns whether all follow it
/// then.
pub fn repair_standbys(
    cluster: &mut Cluster,
    history: &mut History,
    kills: &mut Rng,
    writer: usize,
) -> Result<bool, Flag> {
    let regions = cluster.layout.regions;
    let standbys = || (0..regions).filter(|region| *region != writer);

    // Patroni repairs the members of its own cluster.
    let grace = if cluster.layout.product == Product::SpanningPatroni {
        15.0
    } else {
        1.0
    };
    within(grace, || {
        standbys().all(|region| cluster.follows(region, writer))
    });
    for region in standbys() {
        if cluster.follows(region, writer) {
            if cluster.layout.product.rejoins() {
                kept::take(cluster, history, region)?;
            }
            continue;
        }

        // The daemon may have been killed during the last rejoin.
        let is_writer =
            |cluster: &Cluster| within(GRACE / 4.0, || sole_writer(cluster) == Some(writer));
        if !is_writer(cluster) {
            return Ok(false);
        }

        if cluster.layout.product.rejoins() {
            if rejoin::run(cluster, history, kills, (region, writer))? {
                continue;
            }
            if !is_writer(cluster) {
                return Ok(false);
            }
            if std::mem::take(&mut history.has_blockers) {
                history.quirks.remove_blockers(cluster, writer);
                return repair_standbys(cluster, history, kills, writer);
            }

            // A rebuild must not hide what a rejoin has destroyed, such as one that a trigger has
            // started meanwhile.
            if let Ok(rows) = cluster.servers[region].rows() {
                history
                    .lost
                    .retain(|commit| commit.region != region || !rows.contains(&commit.row));
                kept::take(cluster, history, region)?;
            }

            if cluster.follows(region, writer) {
                continue;
            }
        }

        let result = cluster.rebuild(region, writer);
        history.restored[region] = Some(now());
        history.rebuilt[region] = true;
        history.events.insert("rebuilt by the test".to_owned());
        cluster
            .story
            .note(format!("{} is rebuilt: {result:?}", REGIONS[region]));
    }

    let all_follow = || standbys().all(|region| cluster.follows(region, writer));
    Ok(within(PATIENCE / 2.0, || {
        all_follow() || cluster.applications.writers() != [writer]
    }) && all_follow())
}
