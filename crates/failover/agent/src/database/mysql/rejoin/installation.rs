//! The files, the process and the settings of the MySQL or MariaDB server on this host.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pointsman_config::{CopyMethod, DatabaseHost, MysqlHost};
use pointsman_io::Deadline;
use pointsman_io::mysql::{MysqlFailure, Product};
use serde_json::Value;

use super::super::node::Node;
use crate::database::host::command;
use crate::database::host::directory::{self, Layout, at, has_process, read_start};
use crate::database::mysql::settings::means_read_only;
use crate::database::task::Task;

/// The settings that name a directory with parts of the data.
const DIRECTORIES: [&str; 5] = [
    "aria_log_dir_path",
    "innodb_data_home_dir",
    "innodb_doublewrite_dir",
    "innodb_log_group_home_dir",
    "innodb_undo_directory",
];
/// The settings that name a log file.
const FILES: [&str; 4] = [
    "log_bin_basename",
    "log_bin_index",
    "relay_log_basename",
    "relay_log_index",
];
/// The settings that cannot change after a data directory was created.
const FORMAT: [&str; 3] = [
    "innodb_data_file_path",
    "innodb_page_size",
    "lower_case_table_names",
];
/// The settings that name a file which the server creates at its start.
const CREATED: [&str; 3] = ["log_error", "pid_file", "socket"];
/// The other settings that a rejoin reads.
const OTHERS: [&str; 8] = [
    "datadir",
    "gtid_strict_mode",
    "innodb_log_file_size",
    "innodb_redo_log_capacity",
    "innodb_undo_tablespaces",
    "log_replica_updates",
    "log_slave_updates",
    "server_id",
];
/// Where a binary log has the `server_id` of the server that created it: in the header of its first
/// event.
const CREATOR: std::ops::Range<usize> = 9..13;

pub(super) type Host = DatabaseHost<MysqlHost>;
pub(in crate::database) type Directory<'a> = directory::Directory<'a, Mysql>;

#[derive(Clone, Copy, Debug)]
pub(in crate::database) struct Mysql;

impl Layout for Mysql {
    const PRODUCT: &'static str = "MySQL or MariaDB";
    const MARKER: &'static str = "mysql";
    const HAS_LOG_DIRECTORY: bool = false;
    const MAY_STAY_IN_PLACE: bool = true;

    /// The server's PID file can be anywhere, but the server always works in its data directory.
    fn is_in_use(data: &Path) -> bool {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());

        // The directory of a process with capabilities is hidden even from its own user.
        let may_use = |pid| {
            has_process(data, pid).unwrap_or_else(|why| {
                why.kind() != io::ErrorKind::NotFound && !is_elsewhere(pid, data)
            })
        };
        processes.filter(|pid| is_own_server(*pid)).any(may_use)
    }

    /// `auto.cnf` is not kept: under its old UUID, the server would use the GTIDs of its lost
    /// transactions again.
    fn is_local(name: &str) -> bool {
        let is_kept = [".cnf", ".crt", ".flag", ".key", ".pem", "_upgrade_info"]
            .iter()
            .any(|end| name.ends_with(end));
        is_kept && !["auto.cnf", "backup-my.cnf"].contains(&name)
    }
}

/// Whether a server has locked the files of another data directory, as it does early in its start.
fn is_elsewhere(pid: i32, data: &Path) -> bool {
    let own = fs::read_dir(data)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| entry.metadata().ok());
    let own: Vec<u64> = own.map(|file| file.ino()).collect();
    let locked = locked_by(&fs::read_to_string("/proc/locks").unwrap_or_default(), pid);
    !own.is_empty() && !locked.is_empty() && !locked.iter().any(|inode| own.contains(inode))
}

/// The inodes that a process has locked, from lines such as
/// `1: POSIX ADVISORY WRITE 812 08:01:1053 0 EOF`.
fn locked_by(locks: &str, pid: i32) -> Vec<u64> {
    let inode = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, _, _, holder, file, ..] if holder.parse() == Ok(pid) => {
            file.rsplit(':').next()?.parse().ok()
        }
        _ => None,
    };
    locks.lines().filter_map(inode).collect()
}

/// The MyISAM, Aria, CSV and Archive tables of applications in a data directory, in order.
pub(super) fn non_transactional_tables(data: &Path) -> Vec<String> {
    tables(data, |_, extension| {
        ["MYD", "MAD", "CSV", "ARZ"].contains(&extension)
    })
}

/// MariaDB's MEMORY tables. `information_schema` shows only tables that the user may access, so the
/// definitions are read.
pub(super) fn memory_tables(data: &Path) -> Vec<String> {
    /// The engine's number in the header of a definition (`DB_TYPE_HEAP`).
    const HEAP: u8 = 6;
    tables(data, |file, extension| {
        extension == "frm"
            && matches!(
                read_start(file, 4).ok().flatten().as_deref(),
                Some([0xfe, 1, _, HEAP])
            )
    })
}

/// The applications' tables that have a file which is wanted, by its path and its extension.
fn tables(data: &Path, is_wanted: impl Fn(&Path, &str) -> bool) -> Vec<String> {
    let entries = |path: &Path| {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };

    let databases =
        entries(data).filter(|path| !["mysql", "sys"].iter().any(|own| path.ends_with(own)));
    let tables = databases
        .flat_map(|database| entries(&database))
        .filter_map(|file| {
            is_wanted(&file, file.extension()?.to_str()?).then_some(())?;
            Some(format!(
                "{}.{}",
                file.parent()?.file_name()?.display(),
                file.file_stem()?.display()
            ))
        });
    let mut tables: Vec<String> = tables.collect();
    tables.sort();
    tables
}

/// Whether a process is a database server of the agent's user.
fn is_own_server(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let field = |name| {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name)?.split_whitespace().next())
    };
    matches!(field("Name:"), Some("mariadbd" | "mysqld"))
        && field("Uid:") == Some(&rustix::process::geteuid().as_raw().to_string())
}

/// The settings of a running server.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub async fn of(node: &mut Node, task: Task<'_>) -> Result<Self, MysqlFailure> {
        let names = [&DIRECTORIES[..], &FILES, &FORMAT, &CREATED, &OTHERS]
            .concat()
            .join("', '");
        let rows = node
            .sql(
                task,
                &format!("SHOW GLOBAL VARIABLES WHERE Variable_name IN ('{names}')"),
            )
            .await?;
        Ok(Self(
            rows.iter()
                .filter_map(|row| row.first()?.clone().zip(row.get(1)?.clone()))
                .collect(),
        ))
    }

    /// Empty if the server has no such setting.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// The settings that the server needs to open its data.
    pub fn format(&self) -> [(&'static str, &str); 3] {
        FORMAT.map(|name| (name, self.get(name)))
    }

    /// The name of the first file of InnoDB's system tablespace.
    pub fn system_tablespace(&self) -> String {
        let first = self.get("innodb_data_file_path").split(':').next();
        let name = Path::new(first.unwrap_or_default()).file_name();
        name.unwrap_or_default().to_string_lossy().into_owned()
    }

    /// The first setting that puts files anywhere but directly into the data directory.
    pub fn outside(&self) -> Option<&'static str> {
        let data = Path::new(self.get("datadir"));
        let is_outside = |name: &&str| {
            let path = data.join(self.get(name));
            let directory = if FILES.contains(name) {
                path.parent()
            } else {
                Some(&*path)
            };
            !self.get(name).is_empty() && directory != Some(data)
        };

        DIRECTORIES.into_iter().chain(FILES).find(is_outside)
    }

    /// The first setting that names a file in a subdirectory of the data directory, which a copy
    /// may lack.
    pub fn in_subdirectory(&self) -> Option<&'static str> {
        let data = Path::new(self.get("datadir"));
        let is_below = |directory: &Path| directory != data && directory.starts_with(data);
        CREATED
            .into_iter()
            .find(|name| data.join(self.get(name)).parent().is_some_and(is_below))
    }

    /// The `server_id` in the newest binary log on this host.
    fn local_server_id(&self, data: &Path) -> Option<u32> {
        let index = fs::read_to_string(self.get("log_bin_index")).ok()?;
        let start = read_start(&data.join(index.lines().last()?), CREATOR.end as u64).ok()??;
        Some(u32::from_le_bytes(start.get(CREATOR)?.try_into().ok()?))
    }
}

/// Makes sure that the server with these settings is the one on this host. All hosts may use the
/// same paths.
pub(super) fn is_local(host: &Host, product: Product, variables: &Variables) -> Result<(), String> {
    if (product == Product::Mysql) != matches!(host.product.copy, CopyMethod::Clone { .. }) {
        return Err(format!(
            "the server at {} is not the product that the agent's file names",
            host.server
        ));
    }

    let is_same = |one: &Path, other: &Path| {
        one.canonicalize()
            .is_ok_and(|one| other.canonicalize().is_ok_and(|other| one == other))
    };
    if is_same(Path::new(variables.get("datadir")), &host.data)
        && variables
            .local_server_id(&host.data)
            .is_some_and(|id| id.to_string() == variables.get("server_id"))
        && Directory::of(host).is_in_use()
    {
        return Ok(());
    }

    Err(format!(
        "the server at {} is not seen to run on {} with a binary log: correct `server` and `data` \
         in the agent's file, and run the agent on the server's host, with its user",
        host.server,
        host.data.display()
    ))
}

/// Makes sure that the server would not accept writes if it was started.
pub(super) async fn starts_read_only(host: &Host, deadline: Deadline) -> io::Result<()> {
    let program = host.product.program.display();
    let options = host.product.options.display();
    let print = [
        program.to_string(),
        format!("--defaults-file={options}"),
        "--print-defaults".to_owned(),
    ];
    let arguments = command::run(&print, None, deadline).await?;
    let path = host.data.join("mysqld-auto.cnf");
    let persisted = match read_start(&path, u64::MAX)?.filter(|bytes| !bytes.is_empty()) {
        Some(bytes) => at(
            &path,
            serde_json::from_slice(&bytes).map_err(io::Error::from),
        )?,
        None => Value::Null,
    };

    if is_read_only(&arguments, &persisted) {
        Ok(())
    } else {
        Err(io::Error::other(format!(
            "{} would accept writes after a start: write `read_only = ON` under [mysqld] in \
             {options}",
            host.server
        )))
    }
}

/// `arguments`: the output of `--print-defaults`. `persisted`: the settings of `SET PERSIST`, which
/// take precedence.
fn is_read_only(arguments: &str, persisted: &Value) -> bool {
    let configured = |name: &str| {
        arguments.split_whitespace().rev().find_map(|argument| {
            let (option, value) = argument.split_once('=').unwrap_or((argument, "ON"));
            match option
                .replace('-', "_")
                .replace("loose_", "")
                .strip_suffix(name)?
            {
                "__" | "__enable_" => Some(value),
                "__skip_" | "__disable_" => Some("OFF"),
                _ => None,
            }
        })
    };
    ["read_only", "super_read_only"].into_iter().any(|name| {
        let mut sections = persisted
            .as_object()
            .into_iter()
            .flat_map(|sections| sections.values());
        let value = sections
            .find_map(|section| section[name]["Value"].as_str())
            .or_else(|| configured(name));
        value.is_some_and(means_read_only)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_option_and_persisted_settings_decide_how_a_server_starts() {
        for (arguments, expected) in [
            ("--port=1 --read_only", true),
            ("--read-only=0 --loose-read-only=on", true),
            ("--super-read-only=1 --read-only=0", true),
            ("--read-only=NO_LOCK", true),
            ("--read_only=no_lock_no_admin", true),
            ("--read_only=ON --read-only=OFF", false),
            ("--read_only --skip-read-only", false),
            ("--innodb-read-only=1 --transaction_read_only", false),
            ("", false),
        ] {
            assert_eq!(
                is_read_only(arguments, &Value::Null),
                expected,
                "{arguments}"
            );
        }

        let persisted = |name: &str, value: &str| json!({"Version": 2, "mysql_dynamic_variables": {name: {"Value": value}}});
        assert!(is_read_only("", &persisted("super_read_only", "ON")));
        assert!(!is_read_only("--read_only", &persisted("read_only", "OFF")));
    }

    #[test]
    fn logs_must_be_directly_in_the_data_directory() {
        for (name, value, is_outside) in [
            ("log_bin_basename", "/data/binlog", false),
            ("log_bin_basename", "/logs/binlog", true),
            ("relay_log_index", "/data/relay/index", true),
            ("relay_log_index", "", false),
            ("innodb_undo_directory", "./", false),
            ("aria_log_dir_path", "/data/", false),
            ("innodb_log_group_home_dir", "../redo", true),
        ] {
            let pairs = [("datadir", "/data/"), (name, value)]
                .map(|(name, value)| (name.into(), value.into()));
            assert_eq!(
                Variables(pairs.into()).outside(),
                is_outside.then_some(name),
                "{name} = {value}"
            );
        }
    }
}
