//! Finds the lines of the server's own log that explain why it does not start or replicate.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use pointsman_config::DatabaseHost;

use super::directory;

/// The file in the work directory that names the log of the server when it last ran.
const REMEMBERED: &str = "server-log";
/// How much of the end of a log is searched.
const TAIL_BYTES: u64 = 64 << 10;
const LINES_MAX: usize = 4;
const LINE_LETTERS_MAX: usize = 300;
/// Marks of a line about the server itself. Other errors belong to a client's statement, and may
/// quote its data.
const SERIOUS: [&str; 7] = [
    "FATAL:",
    "PANIC:",
    "WARNING:  hot standby",
    "LOG:  could not",
    "LOG:  invalid",
    "LOG:  new timeline",
    "[ERROR]",
];
/// Serious lines that every fence, start and stop causes.
const ROUTINE: [&str; 6] = [
    "the database system is",
    "is not permitted to log in",
    "due to administrator command",
    "invalid record length",
    "data from client",
    "data to client",
];

/// Remembers a log file of the running server, which cannot be asked once it fails to start.
pub(in crate::database) fn remember<P>(host: &DatabaseHost<P>, log: &Path) {
    let file = host.work.join(REMEMBERED);
    let log = log.to_string_lossy();
    if Path::new(&*log).is_file() && !fs::read_to_string(&file).is_ok_and(|known| known == log) {
        // Without it, a message only lacks these lines.
        let _ = directory::write(&file, &log);
    }
}

/// The last serious lines of the server's log, as the end of a message.
pub(in crate::database) fn explanation<P>(host: &DatabaseHost<P>) -> String {
    let mut files = files(host);
    files.sort_by_key(|path| {
        std::cmp::Reverse(path.metadata().and_then(|file| file.modified()).ok())
    });
    let mut found = files
        .iter()
        .take(2)
        .filter_map(|path| Some((path, serious_lines(&tail(path)?))));
    match found.find(|(_, lines)| !lines.is_empty()) {
        Some((path, lines)) => format!(". {} says: {}", path.display(), lines.join(" | ")),
        None => ". See the server's log, for example with journalctl".to_owned(),
    }
}

/// The files that may be the server's log.
fn files<P>(host: &DatabaseHost<P>) -> Vec<PathBuf> {
    let entries = |path: &Path| {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };

    let usual = entries(&host.data)
        .chain(entries(&host.data.join("log")))
        .chain(host.start.iter().map(PathBuf::from));

    // MySQL has binary files that end in `.log`, which have no serious lines.
    let usual = usual.filter(|path| {
        path.extension()
            .is_some_and(|end| end == "log" || end == "err")
    });

    // PostgreSQL's logging collector writes lines such as `stderr log/postgresql.log` into this
    // file.
    let collected = fs::read_to_string(host.data.join("current_logfiles")).unwrap_or_default();
    let collected = collected
        .lines()
        .filter_map(|line| Some(host.data.join(line.strip_prefix("stderr ")?)));
    let remembered = fs::read_to_string(host.work.join(REMEMBERED)).map(PathBuf::from);
    let mut files: Vec<PathBuf> = usual
        .chain(collected)
        .chain(remembered)
        .filter(|path| path.is_file())
        .collect();
    files.sort();
    files.dedup();
    files
}

fn tail(path: &Path) -> Option<String> {
    let mut file = File::open(path).ok()?;
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(
        file.metadata().ok()?.len().saturating_sub(TAIL_BYTES),
    ))
    .ok()?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// The last serious lines with their details, each text only once.
fn serious_lines(log: &str) -> Vec<String> {
    let mut found = Vec::<(&str, &str)>::new();
    let mut follows_serious = false;
    for line in log.lines() {
        let detail = if follows_serious {
            line.find("DETAIL:")
        } else {
            None
        };
        let mark = SERIOUS.iter().find_map(|mark| line.find(mark));
        let mark = if ROUTINE.iter().any(|routine| line.contains(routine)) {
            None
        } else {
            mark
        };
        follows_serious = mark.is_some();
        if let Some(text) = mark.or(detail).map(|at| &line[at..]) {
            found.retain(|(known, _)| *known != text);
            found.push((text, line));
        }
    }

    let printable = |line: &str| {
        line.chars()
            .filter(|it| !it.is_control())
            .take(LINE_LETTERS_MAX)
            .collect()
    };
    found[found.len().saturating_sub(LINES_MAX)..]
        .iter()
        .map(|(_, line)| printable(line))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_quoted_once_and_the_data_of_clients_is_not() {
        let log = "1 ERROR:  duplicate key\n1 DETAIL:  Key (card)=(4111) already exists.\n\
                   2 FATAL:  recovery aborted\n2 DETAIL:  max_connections = 40 is lower\n\
                   3 FATAL:  the database system is starting up\n3 DETAIL:  Not consistent yet.\n\
                   4 FATAL:  could not connect\n5 FATAL:  could not connect\n";
        assert_eq!(
            serious_lines(log),
            [
                "2 FATAL:  recovery aborted",
                "2 DETAIL:  max_connections = 40 is lower",
                "5 FATAL:  could not connect"
            ]
        );
    }
}
