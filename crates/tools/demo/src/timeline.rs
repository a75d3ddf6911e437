//! Prints the demo line by line: either as a story in plain words, or as a log of the daemon's
//! events.

use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_decide::Event;
use pointsman_io::Clock;

/// Longest line, in columns.
const COLUMNS: usize = 100;
/// Column at which the text of a line begins. Further lines are indented a little more.
const INDENT: usize = 19;
/// The same for the lines of the story.
const STORY_INDENT: usize = 9;

/// Prints lines with the time since the demo began.
#[derive(Clone, Copy, Debug)]
pub struct Timeline {
    began: Mono,
    colour: bool,
    /// Whether the log is printed instead of the story.
    is_log: bool,
}

/// Subject of a line, which decides its colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    World,
    Sample,
    Daemon,
    Bad,
    Good,
    Workflow,
    Client,
}

impl Timeline {
    pub fn begin(is_log: bool) -> Self {
        let colour = std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        Self {
            began: Clock.mono(),
            colour,
            is_log,
        }
    }

    pub fn elapsed(&self) -> Duration {
        Clock.mono().since(self.began)
    }

    /// Prints a line without a time, in the story and in the log.
    pub fn say(&self, text: &str) {
        // Errors are ignored: if the reader stops early (`| head`), the demo continues.
        let _ = writeln!(std::io::stdout(), "{text}");
    }

    /// Prints a line of the story without a time.
    pub fn narrate(&self, text: &str) {
        if !self.is_log {
            self.say(text);
        }
    }

    /// Prints a line of the story with its time.
    pub fn tell(&self, who: Who, text: &str) {
        if !self.is_log {
            let head = format!("{:6.1}s  ", self.elapsed().as_secs_f64());
            self.print(who, head, STORY_INDENT, text);
        }
    }

    /// Prints the answer to a key, in the story and in the log.
    pub fn answer(&self, text: &str) {
        self.tell(Who::World, text);
        self.act(text);
    }

    /// Prints a line of the log without a time.
    pub fn log(&self, text: &str) {
        if self.is_log {
            self.say(text);
        }
    }

    /// Logs what the demo does to the regions or the database.
    pub fn act(&self, text: &str) {
        self.line(Who::World, "─────", text);
    }

    /// Prints a line of the log with its time.
    pub fn line(&self, who: Who, what: &str, text: &str) {
        if self.is_log {
            let head = format!("{:6.1}s  {what:<9} ", self.elapsed().as_secs_f64());
            self.print(who, head, INDENT, text);
        }
    }

    fn print(&self, who: Who, head: String, indent: usize, text: &str) {
        let code = match who {
            Who::World => "1",
            Who::Sample => "2",
            Who::Daemon => "",
            Who::Bad => "31",
            Who::Good => "32",
            Who::Workflow => "35",
            Who::Client => "36",
        };

        // Written in one piece, so that lines of other tasks cannot come in between.
        let text =
            head + &wrap(text, COLUMNS - indent).join(&format!("\n{}", " ".repeat(indent + 2)));
        if self.colour && !code.is_empty() {
            self.say(&format!("\x1b[{code}m{text}\x1b[0m"));
        } else {
            self.say(&text);
        }
    }

    /// Logs an event if it concerns the failover.
    pub fn event(&self, event: &Event) {
        match event {
            Event::Verdict {
                check, to, reason, ..
            } => {
                self.line(
                    Who::Daemon,
                    "verdict",
                    &format!("{check}: {}: {reason}", to.as_str()),
                );
            }
            // Groups inside a region are already shown by their verdicts.
            Event::Standing {
                group, to, reason, ..
            } if !group.contains('/') => {
                self.line(
                    Who::Daemon,
                    "standing",
                    &format!("{group}: {}: {reason}", to.as_str()),
                );
            }
            Event::Flip {
                region,
                from,
                to,
                generation,
                ..
            } => {
                let who = if to.is_bad() { Who::Bad } else { Who::Good };
                self.line(
                    who,
                    "flip",
                    &format!("{region}: {from} -> {to} (flip {generation} of this region)"),
                );
            }
            Event::Duty { region, to, .. } => {
                self.line(Who::Daemon, "duty", &format!("{region} is {}", to.as_str()));
            }
            Event::Answers { table, services } => {
                for answer in services {
                    let regions: Vec<_> = answer
                        .regions
                        .iter()
                        .map(|(region, _)| region.as_str())
                        .collect();
                    let words = format!(
                        "table {table} is live: {} answers {} ({}), TTL {} s",
                        answer.service,
                        regions.join("+"),
                        answer.rule,
                        answer.ttl
                    );
                    self.line(Who::Daemon, "table", &words);
                }
            }
            Event::Trigger {
                workflow,
                state,
                description,
            } if state != "idle" => {
                self.line(
                    Who::Workflow,
                    "workflow",
                    &format!("{workflow}: {state}: {description}"),
                );
            }
            _ => {}
        }
    }
}

/// Breaks a text into lines at spaces. A single word may exceed the width.
fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        // Lines after the first are indented by two more columns.
        let room = columns - if lines.len() > 1 { 2 } else { 0 };
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.chars().count() + 1 + word.chars().count() <= room => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }

    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_between_words() {
        assert_eq!(wrap("as it is", 8), ["as it is"]);
        assert_eq!(wrap("as it is, and more", 9), ["as it is,", "and", "more"]);
        assert_eq!(wrap("unbreakable words", 4), ["unbreakable", "words"]);
        assert_eq!(wrap("", 4), [""]);
    }
}
