//! Replaces the server's data with a copy of the writer's.
//!
//! The server keeps running on its old data, detached and locked, until the copy is complete. It is
//! stopped only for the exchange of the two directories, or of their contents.

use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use pointsman_base::{Token, listed};
use pointsman_cluster::GtidSet;
use pointsman_config::CopyMethod;
use pointsman_io::Contact;
use pointsman_io::mysql::{MysqlFailure, Product};
use pointsman_promotion::rejoin::{Replacement, gtids};
use pointsman_promotion::{CopyNote, Log, ServerId, Unique};
use pointsman_workflow::RetryAdvice;

use super::super::fence::seal;
use super::super::node::{Node, log_in};
use super::super::{follow, settings};
use super::attempt::{Attempt, is_detached};
use super::installation::{self, Variables};
use super::{backup, clone, contents, source};
use crate::database::host::progress::{SILENT_MAX, while_writing};
use crate::database::host::{self, command, failed};
use crate::database::rejoin::history;
use crate::database::task::{Task, stopped};
use crate::{CallResult, not_applied};
use pointsman_attempt::Depth;

/// Time between two observations during a copy.
const WATCH_EVERY: Duration = Duration::from_millis(500);
/// A copy is abandoned if its conditions have not held for this long. Until then the server cannot
/// be promoted.
const DOUBT_MAX: Duration = Duration::from_secs(5);

/// What must stay the same from the count to the exchange.
struct Basis {
    writer: ServerId,
    /// The writer's timeline and promotion.
    history: Option<(u32, Option<Token>)>,
    /// The server's own transactions; `None` once it is stopped.
    own: Option<Log>,
}

/// The size of a server's InnoDB files, and how many of them are outside its data directory.
async fn tablespaces(node: &mut Node, task: Task<'_>) -> Result<(u64, u64), MysqlFailure> {
    let (sizes, files, path) = match node.state.product {
        Product::Mariadb => (
            "innodb_sys_tablespaces",
            "innodb_sys_tablespaces",
            "filename",
        ),
        Product::Mysql => ("innodb_tablespaces", "innodb_datafiles", "path"),
    };

    let bytes = format!(
        "SELECT SUM(file_size) FROM information_schema.{sizes} WHERE name <> 'innodb_temporary'"
    );
    let outside = format!(
        "SELECT COUNT(*) FROM information_schema.{files} WHERE {path} LIKE '/%' AND \
         LOCATE(@@datadir, {path}) <> 1"
    );
    let bytes = node.value(task, &bytes).await?;
    let outside = node.value(task, &outside).await?;
    Ok((
        bytes.parse().unwrap_or_default(),
        outside.parse().unwrap_or_default(),
    ))
}

impl Attempt<'_> {
    /// Tests everything that a copy of this server needs, and returns the settings of both servers.
    /// Changes nothing.
    pub(super) async fn check_copy(
        &mut self,
        writer: ServerId,
    ) -> CallResult<(Variables, Variables)> {
        let task = self.task;
        let name = self.name(self.id);
        let writer_name = self.name(writer);
        let refuse = |why: String| Err(not_applied(why, RetryAdvice::Backoff));
        let own = self.variables(self.id).await?;
        let theirs = self.variables(writer).await?;
        if let Some(setting) = own.outside() {
            return refuse(format!(
                "{name} cannot get a copy atomically, because `{setting}` is not directly in its \
                 data directory: move those files there, or rebuild the server by hand"
            ));
        }

        if let Some(setting) = own.in_subdirectory() {
            return refuse(format!(
                "{name} could not start on a copy, because `{setting}` names a subdirectory of its \
                 data directory: choose another place"
            ));
        }

        if !self.directory().is_renamable() {
            contents::ensure_movable(&self.host.data).map_err(failed)?;
        }

        let tables = installation::non_transactional_tables(&self.host.data);
        if matches!(self.host.product.copy, CopyMethod::Clone { .. }) && !tables.is_empty() {
            return refuse(format!(
                "a clone would leave {} empty, because it copies only InnoDB: convert these \
                 tables, or rebuild {name} by hand",
                listed(&tables)
            ));
        }

        if let Some(((setting, _), _)) = own
            .format()
            .into_iter()
            .zip(theirs.format())
            .find(|(one, other)| one != other)
        {
            return refuse(format!(
                "{name} could not start on a copy of {writer_name}: `{setting}` differs"
            ));
        }

        let mut bytes = 0;
        let mut series = Vec::new();
        for id in [self.id, writer] {
            let name = self.name(id);
            let node = self.survey.session(id)?;
            let cannot = |error| stopped(&name, &error);
            let outside;
            (bytes, outside) = tablespaces(node, task).await.map_err(cannot)?;
            if outside > 0 {
                return refuse(format!(
                    "{name} has tablespaces outside its data directory: rebuild the server by hand"
                ));
            }

            if let CopyMethod::Clone { user, password } = &self.host.product.copy {
                clone::check(node, task, (user, password))
                    .await
                    .map_err(cannot)?;
            }

            series.push((node.version().0, node.version().1));
        }

        if series[0] != series[1] {
            return refuse(format!(
                "{name} and {writer_name} run different release series: install the same on both"
            ));
        }

        self.check_restart(writer).await?;
        let redo = ["innodb_log_file_size", "innodb_redo_log_capacity"]
            .map(|name| own.get(name).parse().unwrap_or(0));
        self.directory()
            .check_space(bytes + redo[0].max(redo[1]))
            .await
            .map_err(failed)?;
        Ok((own, theirs))
    }

    /// Tests that the server would start read-only, and could then log in for replication.
    async fn check_restart(&mut self, writer: ServerId) -> CallResult<()> {
        let task = self.task;
        let name = self.name(self.id);
        installation::starts_read_only(self.host, task.statement())
            .await
            .map_err(failed)?;
        let node = self.survey.session(self.id)?;
        if settings::starts_read_only(node, task)
            .await
            .is_ok_and(|known| known == Some(false))
        {
            let why = format!(
                "{name} was started without `read_only = ON`: correct `options` in the agent's \
                 file, or restart the server"
            );
            return Err(not_applied(why, RetryAdvice::Backoff));
        }

        if let Some(why) = follow::blocker(node, task).await {
            return Err(stopped(
                "the password of `replication` cannot be used",
                &why,
            ));
        }

        let Some((user, password)) = task.op.mysql().and_then(|op| op.replication.as_ref()) else {
            return Ok(());
        };

        let mut contact = Contact::new(task.statement().left());
        let session = log_in(
            &mut contact,
            task,
            &task.op.nodes[writer],
            (user, password.as_ref()),
        )
        .await;
        session.map(drop).map_err(|error| {
            stopped(
                &format!("`{user}` cannot log in at {}", self.name(writer)),
                &error,
            )
        })
    }

    /// Removes unfinished copies.
    pub(super) async fn discard_copies(&mut self) {
        if let (CopyMethod::Clone { .. }, Ok(node)) =
            (&self.host.product.copy, self.survey.session(self.id))
            && let Err(error) = clone::end(node, self.task).await
        {
            pointsman_log::warn!(%error, "an abandoned clone was not ended");
        }
        self.directory().remove_scratch().await;
    }

    pub(super) async fn replace(&mut self, writer: ServerId, plan: Replacement) -> CallResult<()> {
        let task = self.task;
        let directory = self.directory();
        let name = self.name(self.id);
        let basis = self.basis(writer);
        let tablespace = self.variables(self.id).await?.system_tablespace();
        let new = directory.scratch();
        let stopping = async {
            self.copy(&basis, &new).await?;
            self.recheck(&basis).await?;
            host::stop(self.host, directory, &name, task.deadline).await
        };
        if let Err(outcome) = stopping.await {
            self.discard_copies().await;
            return Err(outcome);
        }

        let exchanged = async {
            self.recheck(&Basis { own: None, ..basis }).await?;
            let tables = Some(installation::non_transactional_tables(directory.data));
            let mut inventory = plan.inventory();
            inventory.extend(
                tables
                    .filter(|tables| !tables.is_empty())
                    .map(Unique::NonTransactionalTables),
            );
            let note = CopyNote {
                inventory,
                ..CopyNote::default()
            };

            let execution = self.terms.execution();
            let installed = if directory.is_renamable() {
                directory.install(&new, execution, &note)
            } else {
                contents::replace(directory, &new, &tablespace, execution, &note)
            };
            installed.map_err(failed)?;
            directory
                .note_rebuilt(self.terms.execution(), self.task.op, (self.id, writer))
                .map_err(failed)
        };

        match exchanged.await {
            Ok(()) => self.start().await,
            Err(outcome) => {
                // The old data is intact, and is needed if the writer has failed.
                directory.remove_scratch().await;
                self.start().await.and(Err(outcome))
            }
        }
    }

    /// Makes a complete data directory in `new`.
    async fn copy(&mut self, basis: &Basis, new: &Path) -> CallResult<()> {
        let task = self.task;
        let host = self.host;
        let writer = basis.writer;
        let (own, theirs) = self.check_copy(writer).await?;
        let servers = (&task.op.nodes[self.id], &task.op.nodes[writer]);
        let node = self.survey.session(self.id)?;
        source::keep(node, task, host).await?;

        // The copy gets the file with this setting, so not even an event can write when it starts.
        seal(node, task).await?;
        match &host.product.copy {
            CopyMethod::Backup { command, tools } => {
                let before = self.executed(writer)?;
                let fetch = backup::fetch(
                    (command, tools),
                    &servers.1.target.address,
                    new,
                    task.deadline,
                );
                let fetch = while_writing(new, SILENT_MAX, fetch);
                let position = self
                    .watching(basis, fetch)
                    .await?
                    .flatten()
                    .map_err(failed)?;
                self.recheck(basis).await?;
                if !gtids::is_copy_of(&position, &before, &self.executed(writer)?) {
                    let why = format!(
                        "the backup ends at `{position}`, but {} was at `{before}` when it began: \
                         `backup` in the agent's file must make a new backup of the server at \
                         `${{host}}`",
                        self.name(writer)
                    );
                    return Err(not_applied(why, RetryAdvice::Backoff));
                }

                let transactions = before.and(position);
                let finish =
                    backup::finish(host, (&own, &theirs), &transactions, new, task.deadline);
                self.watching(basis, finish).await?.map_err(failed)?;
            }
            CopyMethod::Clone { user, password } => {
                let cannot = |error| stopped("the clone has failed", &error);
                clone::allow(node, task, servers.1).await.map_err(cannot)?;
                let fetch = while_writing(
                    new,
                    SILENT_MAX,
                    clone::fetch(task, servers, (user, password), new),
                );
                self.watching(basis, fetch)
                    .await?
                    .map_err(failed)?
                    .map_err(cannot)?;
            }
        }

        self.directory().copy_local_files(new).map_err(failed)?;
        self.watching(basis, command::flush(new, task.deadline))
            .await?
            .map_err(failed)
    }

    pub(super) fn executed(&mut self, id: ServerId) -> CallResult<GtidSet> {
        Ok(self.survey.session(id)?.state.executed.clone())
    }

    /// Waits for `work`, and abandons it if the basis changes. A lost writer would otherwise keep
    /// the server locked.
    async fn watching<T>(&mut self, basis: &Basis, work: impl Future<Output = T>) -> CallResult<T> {
        let mut work = pin!(work);
        loop {
            match tokio::time::timeout(WATCH_EVERY, &mut work).await {
                Ok(result) => return Ok(result),
                Err(_) => self.recheck(basis).await?,
            }
        }
    }

    fn basis(&self, writer: ServerId) -> Basis {
        let snapshot = self.survey.snapshot();
        Basis {
            writer,
            history: history(snapshot, writer),
            own: snapshot.state(self.id).map(|state| state.log.clone()),
        }
    }

    /// Observes the servers, and asks the rules again.
    async fn recheck(&mut self, basis: &Basis) -> CallResult<()> {
        let until = self.task.deadline.within(DOUBT_MAX);
        loop {
            self.survey.retry(Depth::State).await;
            match self.confirm(basis).await {
                Err(_) if until.sleep(WATCH_EVERY).await.is_ok() => {}
                confirmed => return confirmed,
            }
        }
    }

    async fn confirm(&mut self, basis: &Basis) -> CallResult<()> {
        let now = self.basis(self.writer()?);
        let name = self.name(self.id);
        let why = if (now.writer, now.history) != (basis.writer, basis.history) {
            "the primary has changed during the copy".to_owned()
        } else if now.own != basis.own
            || (now.own.is_some() && !is_detached(self.survey.session(self.id)?))
        {
            format!("{name} was changed, stopped or started during the copy")
        } else if now.own.is_some() && !self.is_locked().await? {
            format!("another stage is acting on {name}")
        } else {
            return Ok(());
        };

        Err(not_applied(why, RetryAdvice::Backoff))
    }
}
