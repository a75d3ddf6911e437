//! PostgreSQL's `synchronous_standby_names`: which standbys a commit waits for.

/// The standbys that the commits of applications wait for on a server, or would wait for if it were
/// the writer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Synchronous {
    /// The value of `synchronous_standby_names`, which is not empty.
    pub setting: String,
    /// The `application_name`s of the standbys that are connected to the server.
    pub connected: Vec<String>,
    /// Pointsman's role may change the setting.
    pub can_change: bool,
    /// `ALTER SYSTEM` has set it, as far as that is visible.
    pub was_altered: bool,
}

impl Synchronous {
    /// The number of standbys that the setting asks for, and the names that count.
    fn demand(&self) -> (usize, Vec<String>) {
        // `[FIRST] 2 (a, b)` or `ANY 2 (a, b)`.
        if let Some((head, rest)) = self.setting.split_once('(')
            && let Some(number) = head.split_whitespace().last()
            && let Ok(wanted) = number.parse()
            && let Some(list) = rest.trim_end().strip_suffix(')')
        {
            return (wanted, names(list));
        }

        // `a, b` asks for one of them.
        (1, names(&self.setting))
    }

    /// Whether a standby with this `application_name` can confirm commits.
    pub fn counts(&self, standby: &str) -> bool {
        let (_, names) = self.demand();
        names
            .iter()
            .any(|name| name == "*" || name.eq_ignore_ascii_case(standby))
    }

    /// Whether the connected standbys are enough.
    pub fn is_met(&self) -> bool {
        self.is_met_with(&[])
    }

    /// Whether the connected standbys and these are enough.
    pub fn is_met_with(&self, more: &[&str]) -> bool {
        let (wanted, _) = self.demand();
        let connected = self.connected.iter().map(String::as_str);
        let standbys = connected.chain(more.iter().copied());
        standbys.filter(|standby| self.counts(standby)).count() >= wanted
    }

    /// Whether commits would wait if one standby with this name were not connected.
    pub fn depends_on(&self, standby: &str) -> bool {
        let mut rest = self.clone();
        if let Some(position) = rest.connected.iter().position(|name| name == standby) {
            rest.connected.remove(position);
        }

        self.counts(standby) && !rest.is_met()
    }

    /// The setting as an SQL literal.
    pub fn literal(&self) -> String {
        format!("'{}'", self.setting.replace('\'', "''"))
    }
}

/// The names of a list. Within double quotes a name may have commas and spaces, and `""` for a
/// quote.
fn names(list: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut name = String::new();
    let mut quoted = false;
    let mut letters = list.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if quoted && letters.next_if_eq(&'"').is_some() => name.push('"'),
            '"' => quoted = !quoted,
            ',' if !quoted => names.push(std::mem::take(&mut name)),
            letter if quoted || !letter.is_whitespace() => name.push(letter),
            _ => {}
        }
    }

    names.push(name);
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_standbys_that_it_names_count() {
        for (setting, connected, met) in [
            ("w2", &["W2"][..], true),
            ("e1", &["w2"], false),
            ("e1, w2", &["w2"], true),
            ("*", &["w2"], true),
            ("*", &[], false),
            ("2 (w2, w3)", &["w2", "e1"], false),
            ("FIRST 2 (w2, w3)", &["w2", "w3"], true),
            ("any 2(*) ", &["w2"], false),
            ("ANY 1 (\"w, \"\"2\"\" (b)\")", &["w, \"2\" (b)"], true),
            ("\"w (b)\"", &["w (b)"], true),
        ] {
            let connected: Vec<String> = connected.iter().map(|name| (*name).to_owned()).collect();
            let waits = Synchronous {
                setting: setting.to_owned(),
                connected,
                can_change: true,
                was_altered: true,
            };
            assert_eq!(waits.is_met(), met, "{waits:?}");
        }
    }
}
