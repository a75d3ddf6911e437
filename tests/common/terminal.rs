//! Runs a command in a pseudo-terminal, types into it, and reads what it prints.

use std::io::{PipeWriter, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::daemon::command_of;
use super::{Program, find, until};

/// The demo plays its whole story before it takes a key.
const OUTPUT_MAX: Duration = Duration::from_secs(180);

pub struct Terminal {
    program: Program,
    keyboard: PipeWriter,
    log: PathBuf,
    /// How much of the output the earlier expectations have consumed.
    read: usize,
}

impl Terminal {
    /// Runs a line of the shell. The terminal's output is kept in `directory`.
    pub fn run(directory: &Path, line: &str) -> Self {
        let (keys, keyboard) = std::io::pipe().unwrap();

        // The shell survives Ctrl-C, so that it can report the exit code and the line settings.
        let script = format!(
            "trap : INT; before=$(stty -g); {line}; echo \"exit code $?\"; \
             [ \"$(stty -g)\" = \"$before\" ] && echo 'settings restored'"
        );
        let mut command = command_of(&find("script", "bsdutils", &[]));
        command
            .args(["--quiet", "--command", &script, "/dev/null"])
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("SHELL", "/bin/sh")
            .env("NO_COLOR", "1")
            .stdin(keys);

        let log = directory.join("terminal.log");
        let _ = std::fs::remove_file(&log);
        Self {
            program: Program::start_with_input(&mut command, "the terminal", &log).may_exit(),
            keyboard,
            log,
            read: 0,
        }
    }

    pub fn press(&mut self, keys: &str) {
        self.keyboard.write_all(keys.as_bytes()).unwrap();
    }

    /// All output so far.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.log).unwrap()).replace('\r', "")
    }

    /// Waits until this is printed after what the last call has waited for.
    #[track_caller]
    pub fn expect(&mut self, words: &str) {
        until(&format!("`{words}` in the terminal"), OUTPUT_MAX, || {
            let has_ended = self.program.has_ended();
            let text = self.text();
            let found = text[self.read..].find(words);
            assert!(found.is_some() || !has_ended, "no `{words}` in:\n{text}");

            if let Some(at) = found {
                self.read += at + words.len();
            }
            found.is_some()
        });
    }

    /// Waits until the command has ended with this code, and has left the terminal as it was.
    #[track_caller]
    pub fn expect_exit(&mut self, code: i32) {
        self.expect(&format!("exit code {code}\n"));
        self.expect("settings restored");
    }
}
