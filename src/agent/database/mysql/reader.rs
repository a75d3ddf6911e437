//! Role `reader`: makes sure that no application can write at this region's servers, and has them follow the writer.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fence::fence;
use super::follow::{follow, follows};
use super::node::Node;
use crate::agent::Step;
use crate::agent::database::opening::open_each;
use crate::agent::database::record::not_stale;
use crate::agent::database::words::Progress;
use crate::agent::database::{Task, out_of_reach};
use crate::io::mysql::ServerRole;
use crate::workflow::Outcome;

pub(in crate::agent::database) async fn make_reader(
    task: &Arc<Task>,
    progress: &mut Progress,
) -> Step<Outcome> {
    let (nodes, missing) = open_each::<Node>(task, task.op.nodes.clone()).await;
    for node in &nodes {
        not_stale(node.record.as_ref(), node.region(), task)?;
    }
    let (own, mut others): (Vec<Node>, Vec<Node>) =
        nodes.into_iter().partition(|node| node.region() == task.op.region);
    let writers = others.iter_mut().filter(|other| other.role() == ServerRole::Writer);
    let mut writer = writers.max_by_key(|other| other.timeline());
    let (mut words, mut outputs) = (Vec::new(), BTreeMap::new());
    for mut node in own {
        let name = task.op.name_of(&node.spec);
        node.lock(task).await?;
        if node.role() == ServerRole::Replica {
            words.push(format!("{name} is already a reader"));
            if let Some(writer) = writer.as_mut().filter(|writer| !follows(&node, writer)) {
                writer.look(task).await?;
                words.push(follow(&mut node, task, writer).await);
            }
            continue;
        }
        let newer = writer
            .as_mut()
            .filter(|writer| node.role() == ServerRole::Idle || writer.timeline() > node.timeline());
        // A record is written only where the next writer gets it: not at a server that was left behind, or may have been.
        let recorded = newer.is_none() && missing.is_empty();
        let fence = fence(&mut node, task, &mut progress.begun, recorded).await?;
        words.push(format!("{name} is fenced: {}", fence.words));
        outputs.insert("fence_gtids".to_owned(), fence.executed.to_string());
        outputs.insert("timeline".to_owned(), fence.timeline.to_string());
        match newer {
            Some(writer) => {
                let lost = writer.look(task).await?.executed.lacks(&fence.executed);
                outputs.insert("lost_transactions".to_owned(), lost.to_string());
                words.push(follow(&mut node, task, writer).await);
            }
            None => words.push("no other server that answers is a writer".to_owned()),
        }
    }
    match missing.iter().find(|missing| missing.spec.region == task.op.region) {
        Some(missing) => Err(out_of_reach(&missing.spec.region, &missing.failure)),
        None => Ok(Outcome::Applied { detail: words.join("; "), outputs, owed: None, also_owed: Vec::new() }),
    }
}
