//! Runs the client of MySQL or MariaDB as the administrator of one server process.

use std::fs;
use std::path::{Path, PathBuf};

use pointsman_agent::ServerProcess;

use super::host::Host;
use super::server::{account_of, administrators_password};
use crate::error::{FileOperation, Result, failure, refusal};
use crate::programs::{self, output_of};

/// The flags of a listening socket in /proc/net/unix.
const LISTENING: &str = "00010000";

/// A session as the administrator, over the server's local socket.
pub(super) struct Shell {
    program: PathBuf,
    socket: PathBuf,
    user: Option<String>,
    password: Option<String>,
}

impl Shell {
    /// Logs in, and makes sure that this process has answered.
    pub fn open(host: &Host, process: ServerProcess) -> Result<Self> {
        let mut shell = Self {
            program: find_client(process)?,
            socket: PathBuf::new(),
            user: host.record().options.login,
            password: administrators_password(host)?,
        };

        let mut first_failure = None;
        for socket in sockets_of(process) {
            shell.socket = socket;
            match shell.verify(process) {
                Ok(()) => return Ok(shell),
                Err(why) => first_failure = first_failure.or(Some(why)),
            }
        }
        Err(first_failure.unwrap_or_else(|| {
            refusal!(
                "its process {} has no local socket: set `socket`",
                process.id()
            )
        }))
    }

    pub fn run(&self, format: &str, statements: &str) -> Result<String> {
        let mut client = programs::command(&self.program)?;

        // Root's option files and variables may name another server. MySQL reads .mylogin.cnf in
        // spite of `--no-defaults`, unless this variable names another file.
        client
            .env_clear()
            .env("MYSQL_TEST_LOGIN_FILE", "/dev/null/none");
        client.envs(self.password.iter().map(|it| ("MYSQL_PWD", it)));
        client.args(["--no-defaults", "--protocol=socket"]);
        client.arg(format!("--socket={}", self.socket.display()));
        client.args(self.user.iter().map(|it| format!("--user={it}")));

        // With `--local-infile`, a server could ask for any file of root.
        client.args(["--local-infile=0", "--default-character-set=utf8mb4"]);
        client.args(["--batch", "--connect-timeout=10", format]);

        // MariaDB's client repeats a failed statement, with its password.
        output_of(&mut client, statements)
            .map_err(|why| failure!("{}", why.to_string().lines().last().unwrap_or_default()))
    }

    pub fn rows(&self, query: &str) -> Result<Vec<(String, String)>> {
        let text = self.run("--skip-column-names", query)?;
        let rows = text.lines().filter_map(|line| line.split_once('\t'));
        Ok(rows
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    pub fn change(&self, statements: &str) -> Result<()> {
        self.run("--skip-column-names", statements).map(drop)
    }

    /// Another server may have taken over the name of the socket.
    fn verify(&self, process: ServerProcess) -> Result<()> {
        let named = self.run("--skip-column-names", "SELECT @@pid_file")?;
        let path = process.directory().unwrap_or_default().join(named);
        let read = || fs::read_to_string(&path).map_err(FileOperation::Read.failed_on(&path));

        let id = process.id();
        if account_of(process)?.act(read)?.trim() != id.to_string() {
            return Err(refusal!(
                "another server than process {id} answers at {}, because its PID file {} has \
                 another number",
                self.socket.display(),
                path.display()
            ));
        }
        Ok(())
    }
}

/// Root runs the client, so the database's user must not be able to choose it.
fn find_client(process: ServerProcess) -> Result<PathBuf> {
    let beside = process.executable().map(|it| it.with_file_name(""));
    let directories = beside
        .into_iter()
        .chain(["/usr/bin", "/usr/local/bin"].map(PathBuf::from));
    let clients = directories.flat_map(|it| ["mariadb", "mysql"].map(|name| it.join(name)));
    programs::first_usable(clients)?
        .ok_or_else(|| refusal!("install the client `mysql` or `mariadb`"))
}

/// The files at which a process listens. The usual socket has the shortest name, as beside
/// `mysqld.sock-extra`.
fn sockets_of(process: ServerProcess) -> Vec<PathBuf> {
    let table = fs::read(format!("/proc/{}/net/unix", process.id())).unwrap_or_default();
    let table = String::from_utf8_lossy(&table);

    let own = table.lines().filter_map(listening_file);
    let own = own.filter(|(inode, _)| process.has_socket(*inode));
    let directory = process.directory().unwrap_or_default();
    let mut paths = Vec::from_iter(own.map(|(_, path)| directory.join(path)));
    paths.sort_by_key(|it| it.as_os_str().len());
    paths
}

/// The inode and the path in a line of /proc/net/unix, if the client could connect there. MySQL's X
/// plugin speaks another protocol.
fn listening_file(line: &str) -> Option<(u64, &Path)> {
    let mut fields = Vec::new();
    let mut rest = line;
    for _ in 0..7 {
        let (field, after) = rest.trim_start().split_once(' ')?;
        fields.push(field);
        rest = after;
    }

    let path = Path::new(rest);
    let is_classic = !path.file_name()?.to_str()?.contains("mysqlx");
    let is_usable = fields[3] == LISTENING && !rest.starts_with('@') && is_classic;
    is_usable.then_some((fields[6].parse().ok()?, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listening_file_of_the_classic_protocol_is_a_candidate() {
        let line = |flags, path| format!("0000: 00000002 00000000 {flags} 0001 01   812{path}");
        assert_eq!(
            listening_file(&line(LISTENING, " /srv/my db/s")),
            Some((812, Path::new("/srv/my db/s")))
        );

        for (flags, path) in [
            ("00000000", " /run/mysqld/mysqld.sock"),
            (LISTENING, " /run/mysqld/mysqlx.sock"),
            (LISTENING, " @mariadb"),
            (LISTENING, ""),
        ] {
            assert_eq!(listening_file(&line(flags, path)), None, "{path}");
        }
    }
}
