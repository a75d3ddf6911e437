//! Ends the connections that applications have opened to an old primary since its fence.

use pointsman_io::Failure;
use pointsman_io::redis::ServerRole;
use pointsman_workflow::DatabaseNode;

use super::node::Node;
use crate::database::task::Task;

/// A client whose last command is one of these monitors, manages or saves the server.
const OTHER_COMMANDS: [&str; 13] = [
    "acl", "bgsave", "config", "function", "info", "lastsave", "latency", "memory", "monitor",
    "replconf", "role", "save", "slowlog",
];
/// A client whose name contains one of these is no application.
const OTHER_NAMES: [&str; 3] = ["exporter", "pointsman", "sentinel"];

/// Returns the number of connections that were ended.
pub(in crate::database) async fn end(
    task: Task<'_>,
    spec: &DatabaseNode,
) -> Result<usize, Failure> {
    let mut node = Node::connect(task, spec, task.deadline.left() / 2).await?;
    if !matches!(node.state.role, ServerRole::Fenced | ServerRole::Replica) {
        return Ok(0);
    }

    // Replicas and subscribers have other types. Both work at a replica.
    let clients = node
        .text(task, &["CLIENT", "LIST", "TYPE", "normal"])
        .await?;
    let kills: Vec<[&str; 4]> = clients
        .lines()
        .filter_map(application_id)
        .map(|id| ["CLIENT", "KILL", "ID", id])
        .collect();

    if !kills.is_empty() {
        let commands: Vec<&[&str]> = kills.iter().map(|kill| kill.as_slice()).collect();
        node.run(task, &commands).await?;
    }
    Ok(kills.len())
}

/// The id in a line of `CLIENT LIST`; `None` if that client is no application.
fn application_id(client: &str) -> Option<&str> {
    let field = |name: &str| client.split(' ').find_map(|field| field.strip_prefix(name));

    let name = field("name=")?;
    let command = field("cmd=")?;
    let is_other = OTHER_NAMES.iter().any(|other| name.contains(other))
        || OTHER_COMMANDS.contains(&command.split('|').next()?)
        || command == "client|list";

    if is_other { None } else { field("id=") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monitoring_and_sentinels_are_no_applications() {
        for (client, is_application) in [
            ("name= lib-name=x cmd=sadd", true),
            ("name=cart cmd=client|setinfo", true),
            ("name= cmd=ping", true),
            ("name=sentinel-0a1b2c3d-cmd cmd=ping", false),
            ("name=redis_exporter cmd=scan", false),
            ("name= cmd=info", false),
            ("name= cmd=config|get", false),
            ("name= cmd=client|list", false),
        ] {
            let line = format!("id=7 addr=10.0.0.1:4000 {client} user=default");
            assert_eq!(
                application_id(&line),
                is_application.then_some("7"),
                "{client}"
            );
        }
    }
}
