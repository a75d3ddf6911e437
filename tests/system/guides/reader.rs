//! Types the commands of a page into a shell, in order, as a reader would.

use std::collections::VecDeque;
use std::io::{PipeWriter, Write};
use std::path::Path;

use regex::Regex;
use rustix::process::Signal;

use crate::common::daemon::{BINARY, command_of};
use crate::common::{PATIENCE, Program, Scratch, until};

/// Commands that change nothing. A busy machine can be slower than a page says, so they are
/// repeated until they match.
const REPEATABLE: [&str; 5] = [
    "dig ",
    "pointsman status",
    "pointsman explain",
    "workflow report",
    "workflow ready",
];

/// A line of an `sh` block, or a `$` line of a `console` block with the output below it.
#[derive(Debug)]
struct Step {
    command: String,
    shown: Vec<String>,
}

pub struct Reader {
    page: String,
    steps: VecDeque<Step>,
    shell: Program,
    input: PipeWriter,
    scratch: Scratch,
}

/// The language and the text of each fenced block.
fn fenced_blocks(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("```")
        .skip(1)
        .step_by(2)
        .map(|block| block.split_once('\n').unwrap())
}

fn steps(page: &str) -> VecDeque<Step> {
    let mut steps = VecDeque::new();
    for (language, block) in fenced_blocks(page) {
        for line in block.lines().map(str::trim).filter(|line| !line.is_empty()) {
            match (language, line.strip_prefix("$ ").ok_or(line)) {
                ("sh", Err(command)) | ("console", Ok(command)) => {
                    steps.push_back(Step {
                        command: command.to_owned(),
                        shown: Vec::new(),
                    });
                }
                ("console", Err(output)) => steps.back_mut().unwrap().shown.push(output.to_owned()),
                _ => {}
            }
        }
    }

    steps
}

/// Whether the output has the shown lines in order. `…` is any text; spacing, seconds and IDs of
/// executions may differ.
fn has_lines(output: &str, shown: &[String]) -> bool {
    let varying = Regex::new(r"[\d.]+ [mµ]?s\b|-\d+-\w{4}\b| +").unwrap();
    let mut lines = output.lines().map(|line| varying.replace_all(line, ""));
    shown.iter().filter(|line| *line != "…").all(|line| {
        let pattern = regex::escape(&varying.replace_all(line, "")).replace('…', ".*");
        let pattern = Regex::new(&format!("^{pattern}$")).unwrap();
        lines.any(|line| pattern.is_match(&line))
    })
}

impl Reader {
    /// Opens a page below `docs/`, and a shell in `home`. The replacements give the page the test's
    /// addresses.
    pub fn open(page: &str, home: &Path, replacements: &[(&str, &str)]) -> Self {
        let mut page =
            std::fs::read_to_string(super::repository().join("docs").join(page)).unwrap();
        for (from, to) in replacements {
            assert!(page.contains(from), "the page no longer has `{from}`");
            page = page.replace(from, to);
        }

        let scratch = Scratch::new("reader");
        let (commands, input) = std::io::pipe().unwrap();
        let path = format!(
            "{}:/usr/bin:/bin",
            Path::new(BINARY).parent().unwrap().display()
        );
        let mut bash = command_of(Path::new("/bin/bash"));
        bash.env("PATH", path)
            .env("HOME", home)
            .env("POINTSMAN_CONFIG", home.join("pointsman.yaml"));
        bash.current_dir(home).stdin(commands);
        let shell = Program::start_with_input(&mut bash, "bash", &scratch.path().join("log"));
        Self {
            steps: steps(&page),
            page,
            shell,
            input,
            scratch,
        }
    }

    /// The page's blocks in this language, of which there must be `N`.
    #[track_caller]
    pub fn blocks<const N: usize>(&self, language: &str) -> [String; N] {
        let blocks = fenced_blocks(&self.page).filter(|(it, _)| *it == language);
        Vec::from_iter(blocks.map(|(_, text)| text.to_owned()))
            .try_into()
            .unwrap()
    }

    /// Runs the next commands, up to and including the first that contains `text`.
    #[track_caller]
    pub fn run_through(&mut self, text: &str) {
        let last = self
            .steps
            .iter()
            .position(|step| step.command.contains(text));
        for _ in 0..=last.unwrap_or_else(|| panic!("`{text}` is not among {:#?}", self.steps)) {
            self.run_next();
        }
    }

    /// Leaves out the next command, for which the test has a substitute.
    #[track_caller]
    pub fn skip(&mut self, command: &str) {
        assert_eq!(self.steps.pop_front().unwrap().command, command);
    }

    /// Leaves out the commands up to and including the first that contains `text`, because another
    /// test runs them.
    #[track_caller]
    pub fn skip_through(&mut self, text: &str) {
        let last = self
            .steps
            .iter()
            .position(|step| step.command.contains(text))
            .unwrap();
        self.steps.drain(..=last);
    }

    /// Runs all remaining commands.
    pub fn finish(mut self) {
        while !self.steps.is_empty() {
            self.run_next();
        }
    }

    fn run_next(&mut self) {
        let Step { command, shown } = self.steps.pop_front().unwrap();
        until(
            &format!("`{command}` to succeed with {shown:#?}"),
            PATIENCE,
            || {
                let (code, output) = self.execute(&command);

                // `status` exits with 1 if it lists a problem.
                let has_worked = code == 0 || code == 1 && command.ends_with("pointsman status");
                let is_as_shown = has_worked && has_lines(&output, &shown);
                let may_repeat = REPEATABLE.iter().any(|it| command.contains(it));
                assert!(
                    is_as_shown || may_repeat,
                    "`{command}` exits with {code}:\n{output}\nThe page shows {shown:#?}"
                );
                is_as_shown
            },
        );
    }

    /// The exit code and the output of a command. The output also goes to the log that a failed
    /// test prints.
    fn execute(&mut self, command: &str) -> (u8, String) {
        let [output, code] = ["output", "code"].map(|name| self.scratch.path().join(name));
        std::fs::write(&code, "").unwrap();
        let to = output.display();
        let status = code.display();

        // Background jobs keep the previous file open, so each command gets a new one.
        let line = format!(
            "rm -f {to}; {{ {command}\n}} </dev/null >{to} 2>&1; echo $? >{status}; cat {to}"
        );
        writeln!(self.input, "{line}").unwrap();
        let read = |file| std::fs::read_to_string(file).unwrap();
        until(&format!("`{command}` to end"), 2 * PATIENCE, || {
            read(&code).ends_with('\n')
        });
        (read(&code).trim().parse().unwrap(), read(&output))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.shell.expect_exit();
        self.shell.signal_group(Signal::KILL);
    }
}

#[test]
fn other_output_than_the_page_shows_is_noticed() {
    let shown = ["eu  healthy  5 s", "…", "192.0.2.1"].map(String::from);
    assert!(has_lines("REGION\neu healthy 12 s\n192.0.2.1", &shown));
    assert!(!has_lines("eu healthy 5 s\n192.0.2.10", &shown));
    assert!(!has_lines("192.0.2.1\neu healthy 5 s", &shown));
}
