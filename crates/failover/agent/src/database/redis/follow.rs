//! Makes a server follow the new primary if that discards nothing, and otherwise saves the server's
//! data.

use std::time::Duration;

use pointsman_io::Failure;
use pointsman_io::redis::ServerRole;
use pointsman_promotion::{Log, ReportedState, WriteRole, resync};
use pointsman_workflow::DatabaseNode;

use super::changes::DETACH;
use super::node::{Node, REWRITE};
use super::save::{Content, Files, may_keep};
use super::sentinels;
use crate::database::task::{Task, pause};

/// How long a stage waits for a replica to connect, or for an RDB file. Clients may be waiting for
/// the next stage.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Returns what was done or what remains to be done, for operators. The caller holds the server's
/// lock.
pub(super) async fn follow(
    node: &mut Node,
    task: Task<'_>,
    writer: &DatabaseNode,
    state: &ReportedState,
) -> Result<Option<String>, Failure> {
    let name = node.name(task);
    let new = task.op.name_of(writer);
    let address = &writer.target.address;
    let Log::Offsets(history) = &state.log else {
        return Ok(None);
    };

    if node
        .refresh(task)
        .await?
        .source
        .as_ref()
        .is_some_and(|source| source.address == *address)
    {
        return Ok(None);
    }

    if let Some(why) = sentinels::release(node, task, writer).await? {
        return Ok(Some(format!("{name} was not changed, because {why}")));
    }

    let own = node.refresh(task).await?;
    if !matches!(own.role, ServerRole::Fenced | ServerRole::Replica)
        || state.role != WriteRole::Writer
    {
        return Ok(Some(format!(
            "{name} does not follow {new} yet: their roles are not settled"
        )));
    }

    // Whatever a replica has with the writer's own replication ID came from the writer.
    let is_contained =
        own.offsets.current.id == history.current.id || history.lacks(&own.offsets) == Some(0);
    let host = address.host.as_str();
    let port = address.port.to_string();
    if !is_contained {
        // A replica would discard its data as soon as its old source returns.
        node.run(task, &[DETACH[0], DETACH[1], REWRITE]).await?;
        let saved = save(node, task).await?;
        return Ok(Some(format!(
            "{name} stays fenced, because following {new} would discard its data. {saved}. Then, \
             to let it follow {new}, use a `role: standby` stage, or run there: REPLICAOF {host} \
             {port}; CONFIG REWRITE"
        )));
    }

    let mut kept = String::new();
    let needs_copy = !resync::is_partial(own.offsets.current.offset, state);
    if needs_copy && may_keep(node, task).await? {
        let saving = Files::of(node, task)
            .await?
            .begin(node, task, Content::Spare)
            .await?;
        match saving {
            Ok(saving) if !saving.is_kept => {}
            Ok(saving)
                if saving
                    .finish(node, task, task.deadline.within(WAIT_MAX))
                    .await?
                    == Some(true) =>
            {
                kept = format!(", and its old data is in {}", saving.path);
            }
            _ => {
                return Ok(Some(format!(
                    "{name} does not follow {new} yet, because it needs a full copy and its own \
                     data is not saved yet: use a `role: standby` stage, or run there: REPLICAOF \
                     {host} {port}; CONFIG REWRITE"
                )));
            }
        }
    }

    node.run(task, &[&["REPLICAOF", host, &port], REWRITE])
        .await?;
    let until = task.deadline.within(WAIT_MAX);
    loop {
        let source = node.refresh(task).await?.source.as_ref();

        // A replica whose login is refused also reports a copy, for a moment of each try.
        if source
            .is_some_and(|source| source.silent_for.is_some() || (source.copying && needs_copy))
        {
            return Ok(Some(format!("{name} follows {new}{kept}")));
        }

        if !pause(until).await {
            return Ok(Some(format!(
                "{name} is set to follow {new}, and is not connected yet: if that lasts, check its \
                 log, masteruser and masterauth{kept}"
            )));
        }
    }
}

/// Saves an RDB file. Returns a description.
async fn save(node: &mut Node, task: Task<'_>) -> Result<String, Failure> {
    let files = Files::of(node, task).await?;
    let by_hand = format!(
        "run BGSAVE there, and copy {} to a safe place",
        files.usual()
    );
    let saving = match files.begin(node, task, Content::Unique).await? {
        Ok(saving) => saving,
        Err(why) => return Ok(format!("Its data could not be saved ({why}): {by_hand}")),
    };
    let next = if saving.is_kept {
        ""
    } else {
        ", which a resynchronisation overwrites: copy that file to a safe place (with \
         `enable-protected-configs yes`, Pointsman saves under a name of its own)"
    };
    Ok(
        match saving
            .finish(node, task, task.deadline.within(WAIT_MAX))
            .await?
        {
            Some(true) => format!("Its data is saved in {}{next}", saving.path),
            Some(false) => format!("Its data could not be saved: see its log, {by_hand}"),
            None => format!(
                "Its data is being saved in {}{next}. Wait until INFO shows \
                 rdb_bgsave_in_progress:0 and rdb_last_bgsave_status:ok",
                saving.path
            ),
        },
    )
}
