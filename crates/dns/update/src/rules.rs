//! Who may change which records.

use std::fmt;
use std::net::IpAddr;

use pointsman_config::UpdateRule;
use pointsman_wire::{Name, RecordType};

use super::UpdateMessage;

/// Types that an update changes only if a rule names them.
const OF_THE_ZONE: [RecordType; 3] = [RecordType::SOA, RecordType::NS, RecordType::DS];

/// Who has sent an update.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sender {
    /// The key that has signed it; `None` if it is not signed.
    pub key: Option<Name>,
    /// The client's address; `None` if it is unverified, as for an unsigned datagram.
    pub address: Option<IpAddr>,
}

impl Sender {
    /// Whether a rule is for this sender.
    pub fn is_subject_of(&self, rule: &UpdateRule) -> bool {
        let is_within = |prefix: pointsman_base::Prefix| {
            self.address.is_some_and(|address| prefix.contains(address))
        };
        rule.from.is_none_or(is_within) && (rule.key.is_none() || rule.key == self.key)
    }
}

impl fmt::Display for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.key, self.address) {
            (Some(key), _) => key.fmt(f),
            (None, Some(address)) => address.fmt(f),
            (None, None) => f.write_str("unknown"),
        }
    }
}

fn allows(rule: &UpdateRule, zone: &Name, name: &Name, rtype: RecordType) -> bool {
    let fits_type = if rule.types.is_empty() {
        !OF_THE_ZONE.contains(&rtype)
    } else {
        rule.types.contains(&rtype)
    };
    let full = name.to_string();
    let apex = zone.to_string();
    let relative = if name == zone {
        "@"
    } else {
        full.strip_suffix(apex.as_str())
            .map_or(full.as_str(), |head| head.trim_end_matches('.'))
    };
    let full = full.trim_end_matches('.');
    let fits = |pattern: &String| {
        let pattern = pattern.trim_end_matches('.').to_ascii_lowercase();
        matches(pattern.as_bytes(), full.as_bytes())
            || matches(pattern.as_bytes(), relative.as_bytes())
    };
    fits_type && (rule.names.is_empty() || rule.names.iter().any(fits))
}

/// The first change that a sender may not make, as text; `None` if it may make all of them.
/// `there`: the types that a name has, for a change that deletes all of them.
pub fn refused(
    rules: &[UpdateRule],
    zone: &Name,
    sender: &Sender,
    request: &UpdateMessage,
    there: &dyn Fn(&Name) -> Vec<RecordType>,
) -> Option<String> {
    let own: Vec<&UpdateRule> = rules
        .iter()
        .filter(|rule| sender.is_subject_of(rule))
        .collect();
    let who = if sender.key.is_some() {
        "the key"
    } else {
        "the client"
    };
    if own.is_empty() {
        return Some(format!("{who} {sender} may not change {zone}"));
    }

    let mut changes = request.changes().flat_map(|(name, rtype)| {
        let types = match rtype {
            // The zone's own records stay when everything is deleted at its apex.
            RecordType::ANY if name == *zone => there(&name)
                .into_iter()
                .filter(|rtype| !OF_THE_ZONE.contains(rtype))
                .collect(),
            RecordType::ANY => there(&name),
            rtype => vec![rtype],
        };
        types.into_iter().map(move |rtype| (name.clone(), rtype))
    });
    let change =
        changes.find(|(name, rtype)| !own.iter().any(|rule| allows(rule, zone, name, *rtype)));
    change.map(|(name, rtype)| format!("{who} {sender} may not change {name} {rtype}"))
}

/// Whether a text matches a pattern in which `*` stands for one or more characters.
fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match pattern.split_first() {
        None => text.is_empty(),
        Some((b'*', rest)) => (1..=text.len()).any(|taken| matches(rest, &text[taken..])),
        Some((octet, rest)) => text
            .split_first()
            .is_some_and(|(first, text)| first == octet && matches(rest, text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_name_what_a_key_may_change() {
        let zone = Name::parse("x.test").unwrap();
        let allows = |pattern: &str, name: &str| {
            let rule = UpdateRule {
                key: None,
                from: None,
                names: vec![pattern.to_owned()],
                types: Vec::new(),
            };
            allows(&rule, &zone, &Name::parse(name).unwrap(), RecordType::TXT)
        };

        assert!(allows("_acme-challenge.*", "_acme-challenge.x.test"));
        assert!(allows("_acme-challenge.*", "_acme-challenge.www.x.test"));
        assert!(!allows("_acme-challenge.*", "www.x.test"));
        assert!(!allows("_acme-challenge.*", "a._acme-challenge.x.test"));
        assert!(allows("www", "www.x.test") && allows("www.x.test.", "www.x.test"));
        assert!(!allows("www", "a.www.x.test"));
        assert!(allows("*.dyn", "a.b.dyn.x.test") && !allows("*.dyn", "dyn.x.test"));
        assert!(allows("@", "x.test") && allows("LB-*", "lb-7.x.test"));
    }

    #[test]
    fn soa_ns_and_ds_need_an_explicit_rule() {
        let zone = Name::parse("x.test").unwrap();
        let rule = |types: &[RecordType]| UpdateRule {
            key: None,
            from: None,
            names: Vec::new(),
            types: types.to_vec(),
        };
        assert!(!allows(&rule(&[]), &zone, &zone, RecordType::NS));
        assert!(allows(
            &rule(&[RecordType::NS]),
            &zone,
            &zone,
            RecordType::NS
        ));
        assert!(!allows(
            &rule(&[RecordType::TXT]),
            &zone,
            &zone,
            RecordType::A
        ));
    }
}
