//! Writes values as YAML.

/// A text, in quotes if YAML could read it as anything else.
pub(crate) fn scalar(value: impl ToString) -> String {
    const KEYWORDS: [&str; 12] = [
        "true", "false", "null", "yes", "no", "on", "off", "y", "n", "nan", "inf", "infinity",
    ];
    let text = value.to_string();
    let is_plain = text.starts_with(|it: char| it.is_ascii_lowercase())
        && text
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
        && !KEYWORDS.contains(&text.as_str());
    if is_plain {
        text
    } else {
        serde_json::Value::from(text).to_string()
    }
}

/// A list of texts on one line.
pub(crate) fn list(values: impl Iterator<Item = impl ToString>) -> String {
    format!("[{}]", values.map(scalar).collect::<Vec<_>>().join(", "))
}
