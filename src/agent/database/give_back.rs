//! Lets applications in again at the old writer, after a promotion that did not happen.
//!
//! That is right only if no other node is the writer, nor can become one through an earlier attempt. So every member
//! must answer, and none may be promoted. This attempt must hold their locks, which ends the sessions of all earlier
//! attempts, and must wait until a promotion that those had asked for would have shown.

use std::time::Duration;

use super::node::newest_primary;
use super::record::Notes;
use super::scene::Scene;
use super::takeover::give_logins;
use super::words::Progress;
use super::{Task, patroni};

/// A promotion that was requested just before its session ended shows within this time.
const SETTLES_WITHIN: Duration = Duration::from_secs(1);

/// Gives the logins back if that is safe, and notes in `progress` whether it was done or why not.
pub(super) async fn give_back(task: &Task, progress: &mut Progress, scene: &mut Scene) {
    if progress.begun.nodes.is_empty() || progress.promoting {
        return;
    }
    match try_it(task, progress, scene).await {
        Ok(words) => {
            progress.begun.nodes.clear();
            progress.given_back = Some(words);
        }
        Err(why) => progress.not_given_back = Some(why),
    }
}

async fn try_it(task: &Task, progress: &Progress, scene: &mut Scene) -> Result<String, String> {
    if let Some(missing) = scene.missing.first() {
        return Err(format!("{} does not answer, and may be the writer", missing.spec.region));
    }
    if let Some(rest) = &task.op.patroni {
        let target = &scene.target;
        let configuration = patroni::configuration(task, rest, &target.spec).await;
        if !configuration.map_err(|outcome| outcome.words().1.to_owned())?.follows() {
            return Err(format!("{} was told to become the writer", target.region()));
        }
    }
    for standby in &scene.standbys {
        standby.lock(task).await.map_err(|outcome| outcome.words().1.to_owned())?;
    }
    // A first attempt has no earlier ones to wait for, and its own promotion was refused.
    if task.call.attempt > 1 || !scene.standbys.is_empty() {
        task.deadline.sleep(SETTLES_WITHIN).await.map_err(|_| "the time of the attempt is up".to_owned())?;
    }
    for node in scene.standbys.iter_mut().chain([&mut scene.target]) {
        let region = node.region().to_owned();
        let facts = node.refresh(task.statement()).await.map_err(|error| format!("{region}: {error}"))?;
        if !facts.in_recovery {
            return Err(format!("{region} was promoted"));
        }
    }
    let [(region, _)] = progress.begun.nodes.as_slice() else {
        return Err("more than one of them is no standby".to_owned());
    };
    let writer = newest_primary(&scene.primaries).filter(|writer| writer.region() == region);
    let writer = writer.ok_or_else(|| format!("{region} was left behind by a promotion"))?;
    writer.lock(task).await.map_err(|outcome| outcome.words().1.to_owned())?;
    let roles = give_logins(writer, task, None, Notes::default()).await;
    let roles = roles.map_err(|outcome| outcome.words().1.to_owned())?;
    Ok(format!("{} can log in at {region} again, which is the writer as before", roles.join(", ")))
}
