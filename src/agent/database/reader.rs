//! Role `reader`: makes sure that no application can write at this region's node. A standby needs
//! no change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fence::{Fence, fence};
use super::node::{Missing, Node, newest_primary, open_all};
use super::record::{Stage, not_stale};
use super::words::Progress;
use super::{Task, loss, mysql, not_applied, out_of_reach, writer};
use crate::agent::Step;
use crate::workflow::{Outcome, Owed, Retry};

pub(super) async fn apply(task: &Arc<Task>) -> Outcome {
    let mut progress = Progress::default();
    match run(task, &mut progress).await {
        Ok(outcome) => outcome,
        Err(Outcome::NotApplied { reason, retry, .. }) if !progress.begun.nodes.is_empty() => {
            let reason = format!(
                "{}. The fence was begun, and the next attempt goes on from there: {}; to let them in instead, {}",
                reason.trim_end_matches('.'),
                progress.begun.who(),
                progress.begun.way_back(task)
            );
            Outcome::NotApplied { reason, retry, shut: None }
        }
        Err(outcome) => outcome,
    }
}

async fn run(task: &Arc<Task>, progress: &mut Progress) -> Step<Outcome> {
    if task.op.mysql.is_some() {
        return mysql::make_reader(task, progress).await;
    }
    let (nodes, missing) = open_all(task, task.op.nodes.clone()).await;
    for node in nodes.iter().filter(|node| node.region() == task.op.region) {
        not_stale(node.record.as_ref(), node.region(), task)?;
    }
    let writer = newest_primary(&nodes);

    let (mut words, mut outputs) = (Vec::new(), BTreeMap::new());
    for node in &nodes {
        let own = node.region() == task.op.region;
        let passed_by = writer.filter(|writer| writer.by_history(node).is_gt());
        if node.facts.in_recovery {
            if own {
                words.push(reader_already(task, node));
            }
        } else if own && moved_on(node) {
            words.push(format!(
                "{} has followed the writer that took over from it, and was promoted again since: what was owed is settled",
                node.region()
            ));
        } else if own || passed_by.is_some_and(|writer| writer.facts.timeline > node.facts.timeline) {
            // A node in another region that a promotion has left behind is no writer any more: it
            // is fenced as soon as it is found, unless its timeline says otherwise.
            node.lock(task).await?;
            let fence = fence(node, task, &mut progress.begun).await?;
            let writes =
                |other: &&Node| !other.facts.in_recovery && !other.fenced && other.region() != node.region();
            words.push(fenced(task, &fence, passed_by, nodes.iter().find(writes)));
            if let Some(writer) = passed_by {
                match loss::exactly(node, writer, task).await {
                    Ok(None) => {}
                    Ok(Some((lost, figures))) => {
                        words.push(lost);
                        outputs.extend(figures);
                    }
                    Err(error) => words.push(format!("what is lost cannot be counted: {error}")),
                }
            }
            outputs.insert("fence_lsn".to_owned(), fence.lsn.to_string());
            outputs.insert("timeline".to_owned(), fence.timeline.to_string());
        }
    }
    if let Some(Missing { spec, failure }) =
        missing.iter().find(|missing| missing.spec.region == task.op.region)
    {
        return Err(out_of_reach(&spec.region, failure));
    }
    if words.is_empty() {
        return Err(not_applied(format!("{} has no node that answers", task.op.region), Retry::Backoff));
    }
    Ok(Outcome::Applied {
        detail: words.join("; "),
        outputs,
        owed: still_owed(task, &nodes, &missing),
        also_owed: Vec::new(),
    })
}

fn reader_already(task: &Task, node: &Node) -> String {
    let name = task.op.name_of(&node.spec);
    match node.facts.receiver.is_some() {
        true => format!("{name} is already a reader"),
        false => format!("{name} is already a reader; it follows nobody at the moment"),
    }
}

/// `passed_by`: the writer whose promotion has left the fenced node behind. `writes`: a primary elsewhere that
/// was not fenced.
fn fenced(task: &Task, fence: &Fence, passed_by: Option<&Node>, writes: Option<&Node>) -> String {
    let Fence { region, lsn, timeline, words, .. } = fence;
    let others = match writes {
        Some(other) => format!("{} is a primary too", task.op.name_of(&other.spec)),
        None => "no other node that answers is a writer".to_owned(),
    };
    let rest = passed_by.map_or(others, |writer| {
        let (newest, address) = (writer.facts.timeline, &writer.spec.target.address);
        let promoted = writer.record.as_ref().filter(|record| record.stage == Stage::Writer);
        // Two timelines with the same number may also begin at the same position, and then pass for one.
        if *timeline >= promoted.map_or(newest, |record| record.timeline) {
            return format!(
                "the promotion of {} has left it behind, and it has begun a timeline of its own since: set up all its servers anew as copies of the writer ({address}), because pg_rewind may corrupt them",
                writer.region()
            );
        }
        let behind = format!("it is on timeline {timeline} and the writer on {newest}");
        match task.op.patroni {
            Some(_) => format!(
                "{behind}: to let it follow, with the loss of what it alone has: patronictl edit-config --set standby_cluster.host={} --set standby_cluster.port={}",
                address.host, address.port
            ),
            None => format!("{behind}: it must be rewound (pg_rewind) before it can follow"),
        }
    });
    format!("{region} is fenced at {lsn} ({words}); {rest}")
}

/// Whether the node holds the record of the promotion that owed it a fence, and is on a later
/// timeline: then it was rewound, has followed the new writer, and was deliberately promoted again.
fn moved_on(node: &Node) -> bool {
    node.record.as_ref().is_some_and(|record| {
        record.stage == Stage::Writer
            && record.region != node.region()
            && record.owed.as_deref() == Some(node.region())
            && node.facts.timeline > record.timeline
    })
}

/// The next fence that is owed: a promotion past nodes in several regions owes one to each, and an
/// obligation names one region at a time.
fn still_owed(task: &Task, nodes: &[Node], missing: &[Missing]) -> Option<Box<Owed>> {
    let promoted_past = nodes.iter().filter(|node| !node.facts.in_recovery).any(|node| {
        node.record.as_ref().is_some_and(|record| {
            record.stage == Stage::Writer && record.owed.as_deref() == Some(task.op.region.as_str())
        })
    });
    // A fence in the writer's region would shut applications out of the writer.
    let writer = newest_primary(nodes)?;
    let next = missing
        .iter()
        .find(|missing| ![&task.op.region, &writer.spec.region].contains(&&missing.spec.region))?;
    promoted_past.then(|| Box::new(writer::owed(&task.op, &next.spec.region)))
}
