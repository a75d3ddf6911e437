//! PostgreSQL's `synchronous_standby_names`: which standbys a commit waits for.

/// Whether standbys with these `application_name`s are enough for the setting.
pub(super) fn is_met(setting: &str, connected: &[String]) -> bool {
    // `[FIRST] 2 (a, b)`, `ANY 2 (a, b)`, or `a, b`, which asks for one.
    let counted = setting.split_once('(').and_then(|(head, list)| {
        Some((head.split_whitespace().last()?.parse().ok()?, list.trim_end().strip_suffix(')')?))
    });
    let (wanted, list): (usize, _) = counted.unwrap_or((1, setting));
    let names = names(list);
    let counts =
        |standby: &&String| names.iter().any(|name| name == "*" || name.eq_ignore_ascii_case(standby));
    connected.iter().filter(counts).count() >= wanted
}

/// The names of a list. Within double quotes a name may have commas and spaces, and `""` for a quote.
fn names(list: &str) -> Vec<String> {
    let (mut names, mut name, mut quoted) = (Vec::new(), String::new(), false);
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
            assert_eq!(is_met(setting, &connected), met, "{setting} {connected:?}");
        }
    }
}
