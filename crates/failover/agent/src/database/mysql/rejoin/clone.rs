//! Copies a MySQL writer with the clone plugin. The rejoining server fetches the copy into a
//! directory of its own, and its data does not change.

use std::path::Path;
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_config::PostgresTls;
use pointsman_io::mysql::{MysqlFailure, quoted};
use pointsman_io::{Contact, Failure, read_secret};
use pointsman_workflow::DatabaseNode;

use super::super::lock::NO_SUCH_SESSION;
use super::super::node::{Node, log_in};
use crate::database::task::{Task, pause};

/// The lock by which the session of a clone is found, as it is written in SQL.
const LOCK: &str = "'pointsman clone'";
/// How long a killed clone may take to end.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

/// Tests what a clone needs on one of the two servers.
pub(super) async fn check(
    node: &mut Node,
    task: Task<'_>,
    (user, password): (&str, &SecretRef),
) -> Result<(), MysqlFailure> {
    const PLUGIN: &str =
        "SELECT plugin_status FROM information_schema.plugins WHERE plugin_name = 'clone'";
    if node.value(task, PLUGIN).await? != "ACTIVE" {
        let fix = "write `plugin_load_add = mysql_clone.so` into its configuration, and restart it";
        return Err(Failure::malformed(format!("the clone plugin is not loaded: {fix}")).into());
    }

    log_in(
        &mut Contact::new(task.statement().left()),
        task,
        &node.spec,
        (user, Some(password)),
    )
    .await
    .map(drop)
}

/// Allows the server to clone the writer.
pub(super) async fn allow(
    node: &mut Node,
    task: Task<'_>,
    writer: &DatabaseNode,
) -> Result<(), MysqlFailure> {
    let donor = quoted(&writer.target.address.to_string());
    node.sql(
        task,
        &format!("SET GLOBAL clone_valid_donor_list = {donor}"),
    )
    .await
    .map(drop)
}

/// Makes the directory `new` from the writer's data.
pub(super) async fn fetch(
    task: Task<'_>,
    (own, writer): (&DatabaseNode, &DatabaseNode),
    (user, password): (&str, &SecretRef),
    new: &Path,
) -> Result<(), MysqlFailure> {
    let mut contact = Contact::new(task.deadline.left());
    let mut session = log_in(&mut contact, task, own, (user, Some(password))).await?;
    session
        .query(
            &contact,
            &format!("SET SESSION sql_mode = '', @held = GET_LOCK({LOCK}, 0)"),
        )
        .await?;
    let address = &writer.target.address;
    let password = read_secret(password, task.statement()).await?;
    let tls = if writer.target.tls == PostgresTls::Disable {
        ""
    } else {
        " REQUIRE SSL"
    };
    let [user, host, password, new] = [
        user,
        &address.host,
        password.reveal(),
        &new.to_string_lossy(),
    ]
    .map(quoted);
    let port = address.port;
    let clone = format!(
        "CLONE INSTANCE FROM {user}@{host}:{port} IDENTIFIED BY {password} DATA DIRECTORY = \
         {new}{tls}"
    );
    session.query(&contact, &clone).await.map(drop)
}

/// Ends a clone that an attempt has abandoned. The server would continue it without a client.
pub(super) async fn end(node: &mut Node, task: Task<'_>) -> Result<(), MysqlFailure> {
    let until = task.deadline.within(ENDS_WITHIN);
    while let Ok(session) = node
        .value(task, &format!("SELECT IS_USED_LOCK({LOCK})"))
        .await?
        .parse::<u64>()
    {
        match node.sql(task, &format!("KILL {session}")).await {
            Err(MysqlFailure {
                code: Some(NO_SUCH_SESSION),
                ..
            })
            | Ok(_) => {}
            Err(error) => return Err(error),
        }
        if !pause(until).await {
            return Err(Failure::silent("an earlier clone does not end").into());
        }
    }

    Ok(())
}
