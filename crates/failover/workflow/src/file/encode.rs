//! Encodes the value that a parameter is given at a start for the place where it is substituted, so
//! that a value cannot change the structure of a URL, a document or a query.

use pointsman_config::yaml::{Node, Value};

use crate::agents::Agent;

/// A kind of place in a workflow file. It decides how a parameter's value is encoded there.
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
pub(super) const SECRET_KEYS: [&str; 3] = ["credential", "env", "file"];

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
        let content_type = content_type(spec).unwrap_or_default();
        if content_type.contains("json") {
            return Self::Json;
        }
        if content_type.contains("xml") {
            return Self::Xml;
        }

        // `0` stands in for each placeholder, because it is valid inside and outside quotes.
        let template = scalar_text(&body.value).to_ascii_lowercase();
        let sample = crate::template::fill(template.trim(), &|_| Some("0".to_owned()));
        if sample.starts_with(['{', '[', '"']) && is_json(&sample) {
            Self::Json
        } else if sample.starts_with('<') && sample.ends_with('>') {
            Self::Xml
        } else if content_type.contains("x-www-form-urlencoded") {
            Self::Form
        } else {
            Self::Text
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
            Self::Unquoted => encode_unquoted(
                value,
                trust,
                "a command, a host name, a file path or a record",
            ),
            Self::Url => encode_url(before, value, trust),
            Self::Headers | Self::Header => encode_header(value),
            Self::Json => encode_json(before, value),
            // The value is the whole body, so the file leaves its structure to the caller.
            Self::Xml | Self::Form if before.is_empty() => Ok(value.to_owned()),
            Self::Xml => Ok(encode_xml(value)),
            Self::Form => Ok(percent_encode(value, b"")),
            Self::Promql => encode_promql(before, value, trust),
        }
    }
}

/// The `content-type` header of a request, in lower case.
fn content_type(spec: &Node) -> Option<String> {
    let headers = spec.get("headers")?;
    let key = headers
        .keys()
        .find(|key| key.text.eq_ignore_ascii_case("content-type"))?;
    let header = headers.get(&key.text)?;
    Some(scalar_text(&header.value).to_ascii_lowercase())
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

fn encode_header(value: &str) -> Result<String, String> {
    if value.contains(|char: char| char.is_control() && char != '\t') {
        return Err("is used in a header, which cannot contain control characters".to_owned());
    }

    Ok(value.to_owned())
}

fn encode_json(before: &str, value: &str) -> Result<String, String> {
    // Inside a string, the value is escaped, and the file supplies the quotes.
    if open_quote(before, &['"']).is_some() {
        let quoted = serde_json::Value::from(value).to_string();
        return Ok(quoted[1..quoted.len() - 1].to_owned());
    }

    if !is_json(value) {
        return Err(
            "is used outside quotes in a JSON body, so it must be one JSON value".to_owned(),
        );
    }

    Ok(value.to_owned())
}

/// Where nothing can be quoted, a caller's value must not look like an option, a path, or syntax of
/// a shell.
fn encode_unquoted(value: &str, trust: Trust, used_in: &str) -> Result<String, String> {
    let is_word_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let is_safe = value.bytes().next().is_some_and(is_word_byte)
        && value
            .bytes()
            .all(|byte| is_word_byte(byte) || b".:-".contains(&byte))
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

/// Encodes a value for the query, the path or the host of a URL. `before` shows which part it is
/// in.
fn encode_url(before: &str, value: &str, trust: Trust) -> Result<String, String> {
    // The value replaces whole `key=value` pairs, which an operator may supply.
    if before.ends_with(['?', '&']) && trust == Trust::Operator {
        return Ok(percent_encode(value, b"&,/:=@"));
    }

    let is_in_query_or_fragment = before.contains(['?', '#']);
    if is_in_query_or_fragment {
        return Ok(percent_encode(value, b",/:@"));
    }

    let is_in_path = before
        .split_once("://")
        .is_some_and(|(_, rest)| rest.contains('/'));
    if is_in_path {
        encode_url_path(value, trust)
    } else {
        encode_unquoted(value, trust, "the host of a URL")
    }
}

fn encode_url_path(value: &str, trust: Trust) -> Result<String, String> {
    // No encoding helps here: a URL's parser removes `%2e%2e` as it removes `..`.
    let has_dot_segment = value
        .split('/')
        .any(|segment| matches!(segment, "." | ".."));
    if has_dot_segment {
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

    Ok(percent_encode(value, b"+,/:=@"))
}

/// Percent-encodes all but the unreserved characters (RFC 3986 §2.3) and those that are `exempt`.
fn percent_encode(value: &str, exempt: &[u8]) -> String {
    let mut encoded = pointsman_base::percent_encoded(value, &[b"~", exempt].concat());

    // Built-in placeholders must survive. They are filled in later, with names that need no
    // encoding.
    for name in crate::template::PLACEHOLDERS {
        encoded = encoded.replace(&format!("%24%7B{name}%7D"), &format!("${{{name}}}"));
    }

    encoded
}

fn encode_xml(value: &str) -> String {
    value
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
        .replace('\'', "&apos;")
}

fn encode_promql(before: &str, value: &str, trust: Trust) -> Result<String, String> {
    match open_quote(before, &['"', '\'', '`']) {
        None => encode_unquoted(value, trust, "a Prometheus query outside quotes"),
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
pub(super) fn scalar_text(value: &Value) -> String {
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
