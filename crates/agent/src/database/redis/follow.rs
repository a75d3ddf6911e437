//! Makes a server follow the new primary if that discards nothing, and otherwise saves the server's data.

use std::time::Duration;

use pointsman_io::Failure;
use pointsman_io::redis::{Info, Reply, ServerRole};
use pointsman_promotion::{Log, Role, State};
use pointsman_workflow::DatabaseNode;

use super::changes::DETACH;
use super::inspect::sentinels;
use super::node::{Node, REWRITE};
use crate::database::task::{Task, pause};

/// How long a stage waits for a replica to connect, or for an RDB file. Clients may be waiting for the next stage.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Separates the configured name of the RDB file from the rest of a kept file's name.
const KEPT: &str = ".pointsman-";

/// Returns what was done or what remains to be done, for operators. The caller holds the server's lock.
pub(super) async fn follow(
    node: &mut Node,
    task: Task<'_>,
    writer: &DatabaseNode,
    state: &State,
) -> Result<Option<String>, Failure> {
    let (name, new, address) = (node.name(task), task.op.name_of(writer), &writer.target.address);
    let Log::Offsets(history) = &state.log else { return Ok(None) };
    if sentinels(node, task).await? > 0 {
        return Ok(Some(format!("{name} was not changed, because Sentinels monitor it")));
    }
    let own = node.refresh(task).await?;
    if own.source.as_ref().is_some_and(|source| source.address == *address) {
        return Ok(None);
    }
    if !matches!(own.role, ServerRole::Fenced | ServerRole::Replica) || state.role != Role::Writer {
        return Ok(Some(format!("{name} does not follow {new} yet: their roles are not settled")));
    }
    // Whatever a replica has with the writer's own replication ID came from the writer.
    let is_contained = own.offsets.current.id == history.current.id || history.lacks(&own.offsets) == Some(0);
    let (host, port) = (address.host.as_str(), address.port.to_string());
    if !is_contained {
        // A replica would discard its data as soon as its old source returns.
        node.run(task, &[DETACH[0], DETACH[1], REWRITE]).await?;
        let saved = save(node, task).await?;
        return Ok(Some(format!(
            "{name} stays fenced, because following {new} would discard its data. {saved}. Then, to let it follow \
             {new}, there: REPLICAOF {host} {port}; CONFIG REWRITE"
        )));
    }
    node.run(task, &[&["REPLICAOF", host, &port], REWRITE]).await?;
    let until = task.deadline.within(WAIT_MAX);
    loop {
        let source = node.refresh(task).await?.source.as_ref();
        if source.is_some_and(|source| source.silent_for.is_some() || source.copying) {
            return Ok(Some(format!("{name} follows {new}")));
        }
        if !pause(until).await {
            return Ok(Some(format!(
                "{name} is set to follow {new}, and is not connected yet: if that lasts, check its log, masteruser \
                 and masterauth"
            )));
        }
    }
}

/// Saves an RDB file, if possible under a name that a resynchronisation does not overwrite. Returns a description.
async fn save(node: &mut Node, task: Task<'_>) -> Result<String, Failure> {
    let (directory, configured) = (node.setting(task, "dir").await?, node.setting(task, "dbfilename").await?);
    // An interrupted attempt may have left the name of a kept file in place.
    let usual = configured.split_once(KEPT).map_or(configured.as_str(), |(usual, _)| usual);
    let end = &node.state.offsets.current;
    let kept = format!("{usual}{KEPT}{:.8}-{}", end.id, end.offset);
    // The child process keeps the name that was set when it began.
    let set_name = |name| ["CONFIG", "SET", "dbfilename", name];
    let replies = node.send(task, &[&set_name(kept.as_str()), &["BGSAVE"], &set_name(usual)]).await?;
    let by_hand = format!("run BGSAVE there, and copy {directory}/{usual} to a safe place");
    let (file, next) = match replies.as_slice() {
        [_, Reply::Error(why), _] => return Ok(format!("Its data could not be saved ({why}): {by_hand}")),
        [Reply::Error(_), ..] => (
            usual,
            ", which a resynchronisation overwrites: copy that file to a safe place (with \
             `enable-protected-configs yes`, Pointsman saves under a name of its own)",
        ),
        _ => (kept.as_str(), ""),
    };
    let until = task.deadline.within(WAIT_MAX);
    loop {
        let text = node.text(task, &["INFO", "persistence"]).await?;
        let info = Info::new(&text);
        if info.number("rdb_bgsave_in_progress") == Some(0) {
            return Ok(match info.text("rdb_last_bgsave_status") {
                Some("ok") => format!("Its data is saved in {directory}/{file}{next}"),
                _ => format!("Its data could not be saved: see its log, {by_hand}"),
            });
        }
        if !pause(until).await {
            return Ok(format!(
                "Its data is being saved in {directory}/{file}{next}. Wait until INFO shows rdb_bgsave_in_progress:0 \
                 and rdb_last_bgsave_status:ok"
            ));
        }
    }
}
