//! Tests of an answer: of its octets, or of a value in its JSON.

use std::borrow::Cow;

use pointsman_base::push_escaped;
use regex::bytes::Regex;
use serde_json::Value;

/// How many characters of an expected or a found value a message quotes.
const SHOWN_CHARS_MAX: usize = 60;

/// A test of an answer's octets.
#[derive(Clone, Debug)]
pub enum Match {
    /// The answer contains these octets.
    Contains(Vec<u8>),
    /// The answer is this text, apart from white space around either.
    Equals(String),
    /// The answer contains a match of this regular expression.
    Regex(Box<Regex>),
}

/// Regular expressions are equal if their patterns are.
impl PartialEq for Match {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Contains(left), Self::Contains(right)) => left == right,
            (Self::Equals(left), Self::Equals(right)) => left == right,
            (Self::Regex(left), Self::Regex(right)) => left.as_str() == right.as_str(),
            (Self::Contains(_) | Self::Equals(_) | Self::Regex(_), _) => false,
        }
    }
}

impl Match {
    /// Whether an answer passes the test.
    pub fn holds(&self, answer: &[u8]) -> bool {
        match self {
            Self::Contains(wanted) => {
                wanted.is_empty() || answer.windows(wanted.len()).any(|window| window == wanted)
            }
            Self::Equals(wanted) => answer.trim_ascii() == wanted.trim().as_bytes(),
            Self::Regex(regex) => regex.is_match(answer),
        }
    }

    /// What the answer should be, for a message: "`+PONG`".
    pub fn shown(&self) -> String {
        match self {
            Self::Contains(wanted) => format!("`{}`", shown(wanted)),
            Self::Equals(wanted) => format!("exactly `{}`", shown(wanted.trim().as_bytes())),
            Self::Regex(regex) => format!("a match of `{}`", regex.as_str()),
        }
    }
}

/// A test of one value in a JSON document.
#[derive(Clone, PartialEq, Debug)]
pub struct JsonTest {
    /// A JSON pointer to the value (RFC 6901); the empty text is the whole document.
    pub pointer: String,
    /// What it must be.
    pub wanted: JsonWanted,
}

/// What a value must be.
#[derive(Clone, PartialEq, Debug)]
pub enum JsonWanted {
    /// This scalar. Numbers are compared by value, so that 1 equals 1.0.
    Scalar(Value),
    /// A text that passes this test, or a number or a boolean whose text does.
    Text(Match),
}

impl JsonTest {
    /// Whether the test holds for a document.
    ///
    /// # Errors
    /// What is there instead, as a message.
    pub fn check(&self, document: &Value) -> Result<(), String> {
        let place = if self.pointer.is_empty() {
            "the document"
        } else {
            self.pointer.as_str()
        };
        let Some(found) = document.pointer(&self.pointer) else {
            return Err(format!("there is no `{place}`, wanted {}", self.wanted()));
        };

        let holds = match &self.wanted {
            JsonWanted::Scalar(wanted) => match (wanted.as_f64(), found.as_f64()) {
                (Some(wanted), Some(found)) => wanted == found,
                _ => wanted == found,
            },
            JsonWanted::Text(test) => match found {
                Value::Object(_) | Value::Array(_) | Value::Null => false,
                Value::String(text) => test.holds(text.as_bytes()),
                other => test.holds(other.to_string().as_bytes()),
            },
        };

        if holds {
            Ok(())
        } else {
            Err(format!(
                "`{place}` is {}, wanted {}",
                shown(found.to_string().as_bytes()),
                self.wanted()
            ))
        }
    }

    fn wanted(&self) -> Cow<'static, str> {
        match &self.wanted {
            JsonWanted::Scalar(value) => value.to_string().into(),
            JsonWanted::Text(test) => test.shown().into(),
        }
    }
}

/// The beginning of an answer on one line, for messages.
pub fn shown(octets: &[u8]) -> String {
    let text = String::from_utf8_lossy(octets);
    let mut out = String::new();
    for (n, char) in text.trim().chars().enumerate() {
        if n == SHOWN_CHARS_MAX {
            out.push('…');
            break;
        }
        push_escaped(char, &mut out);
    }

    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn octets_are_matched() {
        let contains =
            |wanted: &[u8], answer: &[u8]| Match::Contains(wanted.to_vec()).holds(answer);
        assert!(contains(b"PONG", b"+PONG\r\n") && contains(b"\xff\x00", b"a\xff\x00b"));
        assert!(!contains(b"PONG", b"+PON") && !contains(b"pong", b"+PONG"));
        let equals = |wanted: &str, answer: &[u8]| Match::Equals(wanted.to_owned()).holds(answer);
        assert!(equals("ok", b"ok\r\n") && !equals("ok", b"not ok"));
        let regex = |wanted: &str, answer: &[u8]| {
            Match::Regex(Regex::new(wanted).unwrap().into()).holds(answer)
        };
        assert!(regex("^SSH-2\\.0-", b"SSH-2.0-OpenSSH_9.2") && !regex("^OK$", b"NOT OK"));

        // Octets that are not UTF-8 must not break the match.
        assert!(regex("ab", b"\xff\xfeab"));
    }

    #[test]
    fn values_are_found_by_their_pointer() {
        let document = json!({"status": "green", "shards": {"lost": 0, "a/b": true}, "list": [{"n": 1.0}], "none": null});
        let test = |pointer: &str, wanted: Value| {
            JsonTest {
                pointer: pointer.to_owned(),
                wanted: JsonWanted::Scalar(wanted),
            }
            .check(&document)
        };

        for (pointer, wanted) in [
            ("/status", json!("green")),
            ("/shards/lost", json!(0)),
            ("/shards/a~1b", json!(true)),
            ("/list/0/n", json!(1)),
            ("/none", json!(null)),
        ] {
            assert_eq!(test(pointer, wanted), Ok(()), "{pointer}");
        }

        assert_eq!(
            test("/status", json!("red")).unwrap_err(),
            "`/status` is \"green\", wanted \"red\""
        );
        assert_eq!(
            test("/shards/lost", json!("0")).unwrap_err(),
            "`/shards/lost` is 0, wanted \"0\""
        );
        assert_eq!(
            test("/nowhere", json!(1)).unwrap_err(),
            "there is no `/nowhere`, wanted 1"
        );
        let text = |pointer: &str, regex: &str| {
            let wanted = JsonWanted::Text(Match::Regex(Regex::new(regex).unwrap().into()));
            JsonTest {
                pointer: pointer.to_owned(),
                wanted,
            }
            .check(&document)
        };

        assert_eq!(text("/status", "^(green|yellow)$"), Ok(()));
        assert_eq!(text("/shards/lost", "^0$"), Ok(()));

        // Lists and mappings never match, whatever they would look like as text.
        assert!(text("/shards", "lost").is_err() && text("/none", "null").is_err());
    }

    #[test]
    fn quoted_responses_fit_on_one_line() {
        assert_eq!(shown(b"+PONG\r\nx\x01\xff"), "+PONG\\r\\nx\\x01\u{fffd}");
        assert_eq!(shown(&[b'a'; 1000]).chars().count(), SHOWN_CHARS_MAX + 1);
    }
}
