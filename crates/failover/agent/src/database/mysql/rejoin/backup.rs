//! Copies a MariaDB writer with `mariadb-backup`.
//!
//! That program reads the writer's files, so it must run on the writer's host. The agent's file has
//! the command that runs it there and prints its stream.

use std::fmt::Write as _;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use pointsman_cluster::GtidSet;
use pointsman_config::HostPort;
use pointsman_io::Deadline;
use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::installation::{Host, Variables};
use super::source::last_of_domains;
use crate::database::host::command;
use crate::database::host::directory::{at, read_start, write};

/// The programs in `tools`.
pub(super) const TOOLS: [&str; 2] = ["mariadb-backup", "mbstream"];
/// The file with the backup's position, by its names since and before MariaDB 11.1.
const POSITION: [&str; 2] = ["mariadb_backup_binlog_info", "xtrabackup_binlog_info"];

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// Runs a command with its input (`<`) or output (`>`) connected to a file.
async fn redirected(
    command: Vec<String>,
    direction: char,
    file: &Path,
    deadline: Deadline,
) -> io::Result<()> {
    let name = command.first().cloned().unwrap_or_default();
    let shell = [
        "sh".to_owned(),
        "-c".to_owned(),
        format!("exec \"$@\" {direction}\"$0\""),
        text(file),
    ];
    let ended = command::run(&[&shell[..], &command].concat(), None, deadline).await;
    ended
        .map(drop)
        .map_err(|why| io::Error::other(format!("`{name}` has failed: {why}")))
}

/// Puts the writer's address into the command. The caller of the agent chooses that address, and
/// the command may pass it to a shell or take it for an option.
fn addressed(command: &[String], HostPort { host, port }: &HostPort) -> io::Result<Vec<String>> {
    if host.starts_with('-')
        || !host
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || ".:-_".contains(letter))
    {
        return Err(io::Error::other(format!(
            "{host:?} is not a host name or an address"
        )));
    }
    Ok(command
        .iter()
        .map(|word| {
            word.replace("${host}", host)
                .replace("${port}", &port.to_string())
        })
        .collect())
}

/// Makes the directory `new` from a backup of the writer, and returns the position at which that
/// ends.
pub(super) async fn fetch(
    (command, tools): (&[String], &Path),
    writer: &HostPort,
    new: &Path,
    deadline: Deadline,
) -> io::Result<GtidSet> {
    let [backup, mbstream] = TOOLS.map(|name| text(&tools.join(name)));
    let pipe = new.join("pointsman.pipe");
    at(new, DirBuilder::new().mode(0o700).create(new))?;
    at(
        &pipe,
        mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).map_err(io::Error::from),
    )?;
    let extract = vec![mbstream, "-x".to_owned(), "-C".to_owned(), text(new)];

    // A shell's pipeline would hide the failure of its first command.
    let (sent, extracted) = tokio::join!(
        redirected(addressed(command, writer)?, '>', &pipe, deadline),
        redirected(extract, '<', &pipe, deadline)
    );

    // Either failure causes the other.
    if let (Err(one), Err(other)) = (&sent, &extracted) {
        return Err(io::Error::other(format!("{one}; {other}")));
    }

    sent.and(extracted)?;
    at(&pipe, std::fs::remove_file(&pipe))?;
    let prepare = [
        backup,
        "--no-defaults".into(),
        "--prepare".into(),
        format!("--target-dir={}", text(new)),
    ];
    command::run(&prepare, None, deadline).await?;

    // The file has one line: a binary log, an offset, and the GTIDs.
    let line = POSITION
        .iter()
        .find_map(|name| read_start(&new.join(name), u64::MAX).ok()?)
        .unwrap_or_default();
    let position = String::from_utf8_lossy(&line)
        .split('\t')
        .nth(2)
        .and_then(GtidSet::mariadb);
    position.ok_or_else(|| io::Error::other("the backup does not name its GTID position"))
}

/// Makes a backup that has these transactions report them, so that it never replicates from a wrong
/// position.
pub(super) async fn finish(
    host: &Host,
    (own, writer): (&Variables, &Variables),
    transactions: &GtidSet,
    new: &Path,
    deadline: Deadline,
) -> io::Result<()> {
    let last = last_of_domains(transactions).unwrap_or_default();

    // A replica does not run the events of its source.
    let mut sql =
        "UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED' WHERE status = 'ENABLED';\n\
         DELETE FROM mysql.gtid_slave_pos;\n"
            .to_owned();
    for (domain, server, number) in last {
        let columns = "domain_id, sub_id, server_id, seq_no";
        let _ = writeln!(
            sql,
            "INSERT INTO mysql.gtid_slave_pos ({columns}) VALUES ({domain}, 1, {server}, \
             {number});"
        );
    }

    let script = new.join("pointsman.sql");
    write(&script, &sql)?;

    // The option file may name paths of the running server.
    let mut server = vec![
        text(&host.product.program),
        "--no-defaults".to_owned(),
        "--bootstrap".to_owned(),
    ];
    let undo = (
        "innodb_undo_tablespaces",
        writer.get("innodb_undo_tablespaces"),
    );
    let place = text(new);
    let settings = [
        undo,
        ("datadir", &place),
        ("tmpdir", &place),
        ("innodb_log_file_size", "16M"),
    ];
    server.extend(
        own.format()
            .into_iter()
            .chain(settings)
            .map(|(name, value)| format!("--{name}={value}")),
    );
    server.extend(
        rustix::process::geteuid()
            .is_root()
            .then(|| "--user=root".to_owned()),
    );
    redirected(server, '<', &script, deadline).await?;
    at(&script, std::fs::remove_file(&script))?;

    // A server without binary logs reads its `gtid_binlog_state` from this file.
    let log = Path::new(own.get("log_bin_basename"))
        .file_name()
        .unwrap_or_default()
        .to_string_lossy();
    write(
        &new.join(format!("{log}.state")),
        &binlog_state(transactions),
    )
}

/// The last GTID of each server, one on each line. The last line of a domain is its position.
fn binlog_state(transactions: &GtidSet) -> String {
    let GtidSet::Mariadb(domains) = transactions else {
        return String::new();
    };

    let all = domains.iter().flat_map(|(domain, servers)| {
        servers
            .iter()
            .map(move |(server, number)| (domain, number, server))
    });
    let mut all: Vec<_> = all.collect();
    all.sort_unstable();
    all.into_iter()
        .map(|(domain, number, server)| format!("{domain}-{server}-{number}\n"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_host_is_put_into_the_command() {
        let of = |host: &str| {
            addressed(
                &["${host}/${port}".to_owned()],
                &HostPort {
                    host: host.to_owned(),
                    port: 1,
                },
            )
        };

        assert_eq!(of("db-1.example.com").unwrap(), ["db-1.example.com/1"]);
        assert!(of("::1").is_ok() && of("-v").is_err() && of("a b").is_err() && of("a;b").is_err());
    }

    #[test]
    fn the_newest_transaction_of_a_domain_comes_last() {
        assert_eq!(
            binlog_state(&GtidSet::mariadb("0-1-9,0-2-5,3-1-1").unwrap()),
            "0-2-5\n0-1-9\n3-1-1\n"
        );
    }
}
