//! An agent's durable record of each stage: the newest token that it has seen, and the outcome of
//! the call.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_base::{Timestamp, Token, stable_hash};
use pointsman_io::replace_file;
use pointsman_workflow::{Act, Outcome, RetryAdvice};
use serde::{Deserialize, Serialize};

/// Stages that are not accessed for this long are forgotten. No execution takes that long.
const KEPT: Duration = Duration::from_secs(60 * 24 * 3600);

/// What is remembered of a stage.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The stage's key.
    pub key: String,
    /// The newest token that was seen.
    pub token: Token,
    pub state: State,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    /// A call was started, and must have ended by this time.
    Begun(Timestamp),
    /// The last call ended with this outcome.
    Ended(Outcome),
    /// A check asked about a call that never arrived.
    NeverCame,
}

/// What to do about a call.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Next {
    /// Perform the call.
    Act,
    /// Check whether the call took effect, with the operation's own check.
    Check,
    /// Wait for the running call.
    Join,
    /// The outcome is known.
    Answer(Outcome),
}

/// Decides what to do with a call. `under_way`: this process is running the stage. `now`: the time,
/// if a program can have outlived the agent that started it.
pub(crate) fn next(
    known: Option<&Entry>,
    (token, act): (Token, Act),
    under_way: bool,
    now: Option<Timestamp>,
) -> Next {
    let not_applied =
        |reason: &str| Next::Answer(Outcome::not_applied(reason, RetryAdvice::Backoff));
    let unknown = |reason: &str| {
        Next::Answer(Outcome::Unknown {
            reason: reason.to_owned(),
            shut: None,
        })
    };
    let Some(Entry {
        token: newest,
        state,
        ..
    }) = known
    else {
        return match act {
            Act::Apply => Next::Act,
            Act::Observe => not_applied("the call never came, and is refused from now on"),
        };
    };

    if token < *newest {
        let reason = format!("a newer call has come, with token {newest}");
        return Next::Answer(Outcome::Stale { reason });
    }

    match (act, state) {
        (Act::Apply, _) if under_way && token == *newest => Next::Join,
        (Act::Observe, _) if under_way => unknown("it is still running"),
        (Act::Apply, _) if under_way => unknown("an earlier call is still running"),
        // An applied stage is never repeated, whatever the token.
        (_, State::Ended(done @ Outcome::Applied { .. })) => Next::Answer(done.clone()),
        (Act::Apply, State::Ended(outcome)) if token == *newest => Next::Answer(outcome.clone()),
        (_, State::Begun(until)) if now.is_some_and(|now| now < *until) => {
            unknown("the agent was killed during the call, and what it has started may still run")
        }
        (Act::Apply, State::Begun(_)) if token == *newest => {
            unknown("the agent was killed during the call")
        }
        (Act::Apply, State::NeverCame) if token == *newest => not_applied("it was given up"),
        (Act::Apply, _) => Next::Act,
        (Act::Observe, State::Begun(_) | State::Ended(Outcome::Unknown { .. })) => Next::Check,
        (Act::Observe, State::Ended(outcome)) => not_applied(outcome.kind_and_text().1),
        (Act::Observe, State::NeverCame) => not_applied("the call never came"),
    }
}

/// The directory of an agent's ledger, with one file for each stage.
#[derive(Debug)]
pub(crate) struct CallLog(PathBuf);

impl CallLog {
    /// Opens the directory, and forgets what is too old to matter.
    pub fn open(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        for file in fs::read_dir(directory)? {
            let file = file?;
            let age = file.metadata()?.modified()?.elapsed().unwrap_or_default();
            if age > KEPT
                && file
                    .path()
                    .extension()
                    .is_some_and(|extension| extension == "json")
            {
                fs::remove_file(file.path())?;
            }
        }

        Ok(Self(directory.to_owned()))
    }

    fn path(&self, key: &str) -> PathBuf {
        let half = |which: &str| stable_hash(format!("{which} {key}").as_bytes());
        self.0
            .join(format!("{:016x}{:016x}.json", half("one"), half("two")))
    }

    pub fn read(&self, key: &str) -> io::Result<Option<Entry>> {
        match fs::read_to_string(self.path(key)) {
            Ok(text) => Ok(Some(serde_json::from_str(&text)?)),
            Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(why) => Err(why),
        }
    }

    /// Writes what is remembered of a stage. It is on disk when this returns.
    pub fn write(&self, entry: &Entry) -> io::Result<()> {
        let path = self.path(&entry.key);
        replace_file(&path, &path.with_extension("new"), 0o666, |file| {
            Ok(serde_json::to_writer(file, entry)?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(index: u64) -> Token {
        Token { epoch: 1, index }
    }

    fn entry(state: State) -> Entry {
        Entry {
            key: "move-7-abcd/freeze".to_owned(),
            token: token(5),
            state,
        }
    }

    fn applied() -> Outcome {
        Outcome::Applied {
            detail: "done".to_owned(),
            outputs: [].into(),
            owed: None,
            also_owed: Vec::new(),
        }
    }

    fn failed() -> Outcome {
        Outcome::not_applied("no", RetryAdvice::Never)
    }

    fn label(next: &Next) -> &str {
        match next {
            Next::Act => "act",
            Next::Check => "look",
            Next::Join => "join",
            Next::Answer(outcome) => outcome.kind_and_text().0,
        }
    }

    #[test]
    fn a_stage_happens_once_whatever_becomes_of_calls_and_answers() {
        let unknown = || Outcome::Unknown {
            reason: "?".to_owned(),
            shut: None,
        };
        let now = Timestamp::UNIX_EPOCH + Duration::from_secs(100);
        let over = now - Duration::from_secs(1);
        let later = now + Duration::from_secs(1);

        // The ledger's entry and whether the stage is running → the decisions for a call with an
        // older, the same and a newer token, and for a check with a newer token.
        let table = [
            (None, false, ["act", "act", "act", "not_applied"]),
            (
                Some(State::Begun(over)),
                true,
                ["stale", "join", "unknown", "unknown"],
            ),
            (
                Some(State::Begun(over)),
                false,
                ["stale", "unknown", "act", "look"],
            ),
            // A program that the killed agent has left behind may still run.
            (
                Some(State::Begun(later)),
                false,
                ["stale", "unknown", "unknown", "unknown"],
            ),
            (
                Some(State::Ended(applied())),
                false,
                ["stale", "applied", "applied", "applied"],
            ),
            (
                Some(State::Ended(failed())),
                false,
                ["stale", "not_applied", "act", "not_applied"],
            ),
            (
                Some(State::Ended(unknown())),
                false,
                ["stale", "unknown", "act", "look"],
            ),
            (
                Some(State::NeverCame),
                false,
                ["stale", "not_applied", "act", "not_applied"],
            ),
        ];
        for (state, under_way, expected) in table {
            let known = state.clone().map(entry);
            let calls = [
                (4, Act::Apply),
                (5, Act::Apply),
                (6, Act::Apply),
                (6, Act::Observe),
            ];
            let found = calls.map(|(index, act)| {
                next(known.as_ref(), (token(index), act), under_way, Some(now))
            });
            assert_eq!(
                found.each_ref().map(label),
                expected,
                "{state:?} {under_way}"
            );
        }
    }

    #[test]
    fn what_is_remembered_outlives_the_process() {
        let directory =
            std::env::temp_dir().join(format!("pointsman-ledger-{}", std::process::id()));
        let first = entry(State::Ended(applied()));
        CallLog::open(&directory).unwrap().write(&first).unwrap();
        let again = CallLog::open(&directory).unwrap();
        let known = again.read(&first.key).unwrap();
        let other = again.read("move-7-abcd/thaw").unwrap();
        fs::remove_dir_all(&directory).unwrap();
        assert_eq!((known, other), (Some(first), None));
    }
}
