//! Connection strings of libpq in the keyword and value form, with any keyword.

use crate::model::HostPort;

/// A connection string. It may hold a password, so `Debug` shows only its keywords.
#[derive(Clone, PartialEq, Eq)]
pub struct Conninfo(Vec<(String, String)>);

impl Conninfo {
    /// The keywords that name a server.
    pub const ADDRESS: [&'static str; 3] = ["host", "hostaddr", "port"];

    /// Reads a connection string; `None` if it is invalid, or a URI.
    pub fn parse(text: &str) -> Option<Self> {
        let mut pairs = Vec::new();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            let (keyword, after) = rest.split_once('=')?;
            let keyword = keyword.trim_end();
            let after = after.trim_start();
            if keyword.is_empty()
                || !keyword
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
            {
                return None;
            }

            let quoted = after.strip_prefix('\'');
            let mut letters = quoted.unwrap_or(after).chars();
            let mut value = String::new();
            loop {
                match (letters.next(), quoted) {
                    (Some('\\'), _) => value.extend(letters.next()),
                    (None, Some(_)) => return None,
                    (None, None) | (Some('\''), Some(_)) => break,
                    (Some(letter), None) if letter.is_whitespace() => break,
                    (Some(letter), _) => value.push(letter),
                }
            }

            pairs.push((keyword.to_owned(), value));
            rest = letters.as_str().trim_start();
        }

        Some(Self(pairs))
    }

    /// Whether it sets a keyword.
    pub fn has(&self, keyword: &str) -> bool {
        self.0.iter().any(|(known, _)| known == keyword)
    }

    /// Removes a keyword, and returns its value.
    pub fn take(&mut self, keyword: &str) -> Option<String> {
        self.0
            .extract_if(.., |(known, _)| known == keyword)
            .last()
            .map(|(_, value)| value)
    }

    /// Sets a keyword.
    #[must_use]
    pub fn with(mut self, keyword: &str, value: &str) -> Self {
        self.take(keyword);
        self.0.push((keyword.to_owned(), value.to_owned()));
        self
    }

    /// The same settings for another server.
    #[must_use]
    pub fn at(mut self, server: &HostPort) -> Self {
        self.0
            .retain(|(keyword, _)| !Self::ADDRESS.contains(&keyword.as_str()));
        self.with("host", &server.host)
            .with("port", &server.port.to_string())
    }

    /// The text for libpq, including any password.
    pub fn reveal(&self) -> String {
        let pair = |(keyword, value): &(String, String)| {
            if value.is_empty()
                || value.contains(|letter: char| letter.is_whitespace() || "'\\".contains(letter))
            {
                format!(
                    "{keyword}='{}'",
                    value.replace('\\', "\\\\").replace('\'', "\\'")
                )
            } else {
                format!("{keyword}={value}")
            }
        };
        self.0.iter().map(pair).collect::<Vec<_>>().join(" ")
    }
}

impl std::fmt::Debug for Conninfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list()
            .entries(self.0.iter().map(|(keyword, _)| keyword))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_changes() {
        let old = r"user = repl password='it\'s a \\ secret' hostaddr=192.0.2.1 host=a,b port=1,2 options=''";
        let new = Conninfo::parse(old).unwrap().at(&HostPort {
            host: "db2 user=x".to_owned(),
            port: 5433,
        });
        let text = r"user=repl password='it\'s a \\ secret' options='' host='db2 user=x' port=5433";
        assert_eq!(
            (new.reveal().as_str(), Conninfo::parse(text)),
            (text, Some(new.clone()))
        );
        assert!(!format!("{new:?}").contains("secret"));
    }

    #[test]
    fn other_forms_are_refused() {
        for text in [
            "postgresql://db1/?sslmode=require",
            "user",
            "user='open",
            "=x",
        ] {
            assert_eq!(Conninfo::parse(text), None, "{text}");
        }
    }
}
