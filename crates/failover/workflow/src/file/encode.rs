//! Encodes the value that a parameter is given at a start for the place where it is substituted, so
//! that a value cannot change the structure of a URL, a document or a query.

use pointsman_config::yaml::{Node, Value};

use crate::agents::Agent;

/// A part of a workflow file, as far as it decides how a value is written there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Place {
    /// The mapping or list of stages. Its keys are names that the user chose.
    Stages,
    /// Free text, or a name that is looked up in the configuration.
    Text,
    /// A program's argument or variable, a host name, a file path or a DNS record. These have no
    /// quoting.
    Unquoted,
    Url,
    /// The mapping of headers. Its keys are names that the user chose.
    Headers,
    Header,
    Json,
    Xml,
    Form,
    Promql,
}

/// Who supplied a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trust {
    /// An operator, or a caller whose value matches the parameter's own pattern.
    Operator,
    /// Another program.
    Caller,
}

/// The keys of a reference to a secret.
const SECRET_KEYS: [&str; 3] = ["credential", "env", "file"];

fn is_unquoted(key: &str) -> bool {
    SECRET_KEYS.contains(&key) || Agent::all().any(|(_, agent)| agent.unquoted_keys.contains(&key))
}

impl Place {
    /// The place of `value`, which is the value of `key` in the mapping `parent` at this place.
    pub(super) fn below(self, parent: &Node, key: &str, value: &Node) -> Self {
        match (self, key) {
            (Self::Stages, _) => Self::Text,
            (Self::Headers, _) => Self::Header,
            (Self::Unquoted | Self::Header, _) => Self::Unquoted,
            (_, "url") => Self::Url,
            (_, "observe") if value.get("url").is_some() => Self::Text,
            (_, "headers") => Self::Headers,
            (_, "body") => Self::of_body(parent, value),
            (_, "query") => Self::Promql,
            (_, key) if is_unquoted(key) => Self::Unquoted,
            _ => Self::Text,
        }
    }

    /// The place of the items of a list at this place.
    pub(super) fn item(self) -> Self {
        if self == Self::Stages {
            Self::Text
        } else {
            self
        }
    }

    /// The format of a body, from its `content-type` header or else from its content.
    fn of_body(spec: &Node, body: &Node) -> Self {
        let text = |node: &Node| text(&node.value).to_ascii_lowercase();
        let kind = spec.get("headers").and_then(|headers| {
            let key = headers
                .keys()
                .find(|key| key.text.eq_ignore_ascii_case("content-type"))?;
            headers.get(&key.text).map(text)
        });
        let is = |name: &str| kind.as_ref().is_some_and(|kind| kind.contains(name));
        let body = crate::template::fill(text(body).trim(), &|_| Some("0".to_owned()));
        match body.as_bytes() {
            _ if is("json") => Self::Json,
            _ if is("xml") => Self::Xml,
            [b'{' | b'[' | b'"', ..] if is_json(&body) => Self::Json,
            [b'<', .., b'>'] => Self::Xml,
            _ if is("x-www-form-urlencoded") => Self::Form,
            _ => Self::Text,
        }
    }

    /// Encodes a value for this place, after the text `before`.
    ///
    /// # Errors
    /// The value is not allowed here. The error continues a sentence that starts with the
    /// parameter's name.
    pub(super) fn encode(self, before: &str, value: &str, trust: Trust) -> Result<String, String> {
        match self {
            Self::Stages | Self::Text => Ok(value.to_owned()),
            Self::Unquoted => unquoted(
                value,
                trust,
                "a command, a host name, a file path or a record",
            ),
            Self::Url => url(before, value, trust),
            Self::Headers | Self::Header
                if value.contains(|char: char| char.is_control() && char != '\t') =>
            {
                Err("is used in a header, which cannot contain control characters".to_owned())
            }
            Self::Headers | Self::Header => Ok(value.to_owned()),
            Self::Json if open_quote(before, &['"']).is_some() => {
                let quoted = serde_json::Value::from(value).to_string();
                Ok(quoted[1..quoted.len() - 1].to_owned())
            }
            Self::Json if is_json(value) => Ok(value.to_owned()),
            Self::Json => Err(
                "is used outside quotes in a JSON body, so it must be one JSON value".to_owned(),
            ),
            // The value is the whole body, so the file leaves its structure to the caller.
            Self::Xml | Self::Form if before.is_empty() => Ok(value.to_owned()),
            Self::Xml => Ok(xml(value)),
            Self::Form => Ok(percent(value, b"")),
            Self::Promql => promql(before, value, trust),
        }
    }
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

/// Where nothing can be quoted, a caller's value must not look like an option, a path, or syntax of
/// a shell.
fn unquoted(value: &str, trust: Trust, used_in: &str) -> Result<String, String> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let is_safe = value.bytes().next().is_some_and(plain)
        && value
            .bytes()
            .all(|byte| plain(byte) || b".:-".contains(&byte))
        && !value.contains("..");
    if is_safe || trust == Trust::Operator {
        Ok(value.to_owned())
    } else {
        Err(format!(
            "is used in {used_in}, so a webhook may give it only ASCII letters, digits, `_`, and \
             after those `.`, `:` and `-`. To allow other values, give the parameter a `pattern`"
        ))
    }
}

fn url(before: &str, value: &str, trust: Trust) -> Result<String, String> {
    // The value replaces whole `key=value` pairs, which an operator may supply.
    if before.ends_with(['?', '&']) && trust == Trust::Operator {
        return Ok(percent(value, b"&,/:=@"));
    }
    if before.contains(['?', '#']) {
        return Ok(percent(value, b",/:@"));
    }

    if !before
        .split_once("://")
        .is_some_and(|(_, rest)| rest.contains('/'))
    {
        return unquoted(value, trust, "the host of a URL");
    }

    // No encoding helps here: a URL's parser removes `%2e%2e` as it removes `..`.
    if value
        .split('/')
        .any(|segment| matches!(segment, "." | ".."))
    {
        return Err(
            "is used in the path of a URL, where `.` and `..` would lead to another resource"
                .to_owned(),
        );
    }

    if trust == Trust::Caller && (value.is_empty() || value.contains('/')) {
        let why =
            "is used in the path of a URL, so a webhook may not leave it empty or give it a `/`";
        return Err(format!(
            "{why}. To allow that, give the parameter a `pattern`"
        ));
    }

    Ok(percent(value, b"+,/:=@"))
}

/// Percent-encodes all but the unreserved characters (RFC 3986 §2.3) and those that are `kept`.
fn percent(value: &str, kept: &[u8]) -> String {
    let out = pointsman_base::percent_encoded(value, &[b"~", kept].concat());
    // These placeholders are filled in later, with names that need no encoding.
    crate::template::PLACEHOLDERS.iter().fold(out, |out, name| {
        out.replace(&format!("%24%7B{name}%7D"), &format!("${{{name}}}"))
    })
}

fn xml(value: &str) -> String {
    let entities = [
        ("&", "&amp;"),
        ("<", "&lt;"),
        (">", "&gt;"),
        ("\"", "&quot;"),
        ("'", "&apos;"),
    ];
    entities
        .iter()
        .fold(value.to_owned(), |text, (char, entity)| {
            text.replace(char, entity)
        })
}

fn promql(before: &str, value: &str, trust: Trust) -> Result<String, String> {
    match open_quote(before, &['"', '\'', '`']) {
        None => unquoted(value, trust, "a Prometheus query outside quotes"),
        Some('`') if value.contains('`') => Err(
            "is used between backticks in a Prometheus query, so it cannot contain one".to_owned(),
        ),
        Some('`') => Ok(value.to_owned()),
        Some(quote) => Ok(value
            .replace('\\', "\\\\")
            .replace(quote, &format!("\\{quote}"))
            .replace('\n', "\\n")),
    }
}

/// The quote of the string that is open at the end of a text. A backslash escapes, except between
/// backticks.
fn open_quote(text: &str, quotes: &[char]) -> Option<char> {
    let mut open = None;
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match open {
            None if quotes.contains(&char) => open = Some(char),
            Some(quote) if char == quote => open = None,
            Some(quote) if char == '\\' && quote != '`' => drop(chars.next()),
            _ => {}
        }
    }

    open
}

/// The value as it is inserted into a text.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Int(value) => value.to_string(),
        Value::Float(value) => value.to_string(),
        Value::Bool(value) => value.to_string(),
        Value::Text(value) => value.clone(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use url::Url;

    use super::*;

    /// Texts made of the characters that mean something in one of the formats.
    fn hostile() -> impl Iterator<Item = String> {
        let pieces = [
            "..", ".", "/", "\\", "%2e", "%", "?", "#", "&", "=", "+", "\"", "'", " ", "\n", "@",
            ",", "a", "ü",
        ];
        (0..5000).map(move |seed| {
            let mut rng = fastrand::Rng::with_seed(seed);
            (0..rng.usize(0..5))
                .map(|_| pieces[rng.usize(..pieces.len())])
                .collect()
        })
    }

    #[test]
    fn no_value_changes_the_structure_of_a_url() {
        let mut accepted = 0;
        for value in hostile() {
            let fill = |before: &str, after: &str| {
                let encoded = Place::Url.encode(before, &value, Trust::Caller).ok()?;
                Url::parse(&format!("{before}{encoded}{after}")).ok()
            };
            if let Some(url) = fill("https://h/jobs/", "/stop") {
                let segments: Vec<&str> = url.path_segments().unwrap().collect();
                assert!(
                    matches!(segments[..], ["jobs", job, "stop"] if !job.is_empty()),
                    "{value:?}: {url}"
                );
                accepted += 1;
            }

            let url = fill("https://h/?a=", "&b=1").unwrap();
            let pairs: Vec<(String, String)> = url.query_pairs().into_owned().collect();
            assert_eq!(
                pairs,
                [("a".into(), value.clone()), ("b".into(), "1".into())]
            );
            if let Some(url) = fill("https://", ".example.com/") {
                assert!(
                    url.host_str().unwrap().ends_with(".example.com"),
                    "{value:?}: {url}"
                );
            }
        }

        assert!(accepted > 1000, "{accepted}");
    }

    #[test]
    fn a_json_string_reads_back_as_the_value() {
        let before = r#"{"a": "\"", "note": ""#;
        for value in hostile() {
            let body = format!(
                "{before}{}\"}}",
                Place::Json.encode(before, &value, Trust::Caller).unwrap()
            );
            let read: serde_json::Value = serde_json::from_str(&body).unwrap();
            assert_eq!(read, serde_json::json!({"a": "\"", "note": value}));
        }
    }
}
