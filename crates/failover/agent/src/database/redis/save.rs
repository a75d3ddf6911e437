//! Saves a server's data in an RDB file, if possible under a name that a resynchronisation does not
//! overwrite.

use pointsman_io::redis::{Info, Reply};
use pointsman_io::{Deadline, Failure};

use super::node::Node;
use crate::database::task::{Task, pause};

/// Separates the configured name of the RDB file from the rest of a kept file's name.
pub(super) const KEPT: &str = ".pointsman-";
const PERSISTENCE: &[&str] = &["INFO", "persistence"];

/// Whether a file may be the only copy of some data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Content {
    Unique,
    /// The writer has all of it. Nothing can remove files from a server's host, so each such file
    /// replaces the last one.
    Spare,
}

/// Whether the server's settings allow a file under another name.
pub(super) async fn may_keep(node: &mut Node, task: Task<'_>) -> Result<bool, Failure> {
    Ok(node.setting(task, "enable-protected-configs").await? != "no")
}

/// The paths of a server's RDB files.
pub(super) struct Files {
    directory: String,
    usual: String,
}

/// A `BGSAVE` that has begun.
pub(super) struct Saving {
    pub path: String,
    /// The server never overwrites the file.
    pub is_kept: bool,
    /// The number of saves that the server had begun, with this one.
    number: Option<u64>,
}

impl Files {
    pub async fn of(node: &mut Node, task: Task<'_>) -> Result<Self, Failure> {
        let directory = node.setting(task, "dir").await?;
        let configured = node.setting(task, "dbfilename").await?;
        // An interrupted attempt may have left the name of a kept file in place.
        let usual = configured
            .split_once(KEPT)
            .map_or(configured.as_str(), |(usual, _)| usual)
            .to_owned();
        Ok(Self { directory, usual })
    }

    /// The file that the server itself writes.
    pub fn usual(&self) -> String {
        format!("{}/{}", self.directory, self.usual)
    }

    /// Begins to save. The inner error is the server's reason for refusing.
    pub async fn begin(
        &self,
        node: &mut Node,
        task: Task<'_>,
        content: Content,
    ) -> Result<Result<Saving, String>, Failure> {
        let end = &node.state.offsets.current;
        let kept = match content {
            Content::Unique => format!("{}{KEPT}{:.8}-{}", self.usual, end.id, end.offset),
            Content::Spare => format!("{}{KEPT}replaced", self.usual),
        };

        // The child process keeps the name that was set when it began.
        let set_name = |name| ["CONFIG", "SET", "dbfilename", name];
        let commands = [
            &set_name(kept.as_str()),
            &["BGSAVE"][..],
            &set_name(&self.usual),
            PERSISTENCE,
        ];
        Ok(match node.send(task, &commands).await?.as_slice() {
            [_, Reply::Error(why), ..] | [Reply::Text(_), _, Reply::Error(why), _] => {
                Err(why.clone())
            }
            [renamed, _, _, Reply::Text(info)] => {
                let is_kept = matches!(renamed, Reply::Text(_));
                let path = if is_kept {
                    format!("{}/{kept}", self.directory)
                } else {
                    self.usual()
                };
                Ok(Saving {
                    path,
                    is_kept,
                    number: Info::new(info).number("rdb_saves"),
                })
            }
            _ => return Err(node.unexpected(PERSISTENCE)),
        })
    }
}

impl Saving {
    /// Waits for the end, and returns whether the file is complete; `None` if the time is up first.
    pub async fn finish(
        &self,
        node: &mut Node,
        task: Task<'_>,
        until: Deadline,
    ) -> Result<Option<bool>, Failure> {
        let Some(text) = without(node, task, &["rdb_bgsave_in_progress"], until).await? else {
            return Ok(None);
        };

        let info = Info::new(&text);

        // The status describes the last save, which may be a later one.
        Ok(Some(
            info.text("rdb_last_bgsave_status") == Some("ok")
                && info.number("rdb_saves") == self.number,
        ))
    }
}

/// Waits until the server has no child process that would prevent a `BGSAVE`, or the time is up.
pub(super) async fn until_idle(
    node: &mut Node,
    task: Task<'_>,
    until: Deadline,
) -> Result<(), Failure> {
    without(
        node,
        task,
        &["rdb_bgsave_in_progress", "aof_rewrite_in_progress"],
        until,
    )
    .await
    .map(drop)
}

/// The first `INFO` in which these fields are 0; `None` if the time is up first.
async fn without(
    node: &mut Node,
    task: Task<'_>,
    fields: &[&str],
    until: Deadline,
) -> Result<Option<String>, Failure> {
    loop {
        let text = node.text(task, PERSISTENCE).await?;
        if fields
            .iter()
            .all(|field| Info::new(&text).number(field) == Some(0))
        {
            return Ok(Some(text));
        }

        if !pause(until).await {
            return Ok(None);
        }
    }
}
