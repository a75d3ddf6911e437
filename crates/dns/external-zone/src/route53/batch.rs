//! What a call changes in a hosted zone, as one batch: Route 53 carries out all of a batch or
//! nothing.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_wire::ShowName;
use pointsman_workflow::Weights;
use pointsman_zone::Zone;

use super::sets::{self, ExistingSet};

const CNAME: &str = "CNAME";
/// Route 53's limits for one batch: records, and characters in their values.
const RECORDS_MAX: usize = 1000;
const CHARACTERS_MAX: usize = 32_000;

/// All record sets of some names, by name.
pub(super) type Sets = BTreeMap<String, Vec<ExistingSet>>;

/// A record set that gets other values.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Change {
    /// What it is now; `None` if it does not exist.
    present: Option<String>,
    wanted: String,
    /// Whether the batch may go through only if the set is still as it was read.
    exact: bool,
}

impl Change {
    /// Puts a TXT record in place of the one that was read.
    pub fn of_fence(name: &str, present: Option<&ExistingSet>, text: &str) -> Self {
        let present = present.map(|set| set.xml.clone());
        Self {
            present,
            wanted: sets::written_text(name, text),
            exact: true,
        }
    }
}

/// The names that have these records or weights.
pub(super) fn names(records: &Zone, weights: &Weights) -> BTreeSet<String> {
    let owners = records
        .owners()
        .map(|owner| sets::name(&ShowName(owner.name()).to_string()));
    owners
        .chain(weights.keys().map(|name| sets::name(name)))
        .collect()
}

/// What to change so that names have these records, given the record sets that names have now.
///
/// # Errors
/// Route 53 would refuse it.
pub(super) fn of_records(records: &Zone, present: &Sets) -> Result<Vec<Change>, String> {
    let mut changes = Vec::new();
    for owner in records.owners() {
        let name = sets::name(&ShowName(owner.name()).to_string());
        let there = present.get(&name).map_or(&[][..], Vec::as_slice);
        let types: Vec<String> = owner.sets().map(|set| set.rtype().to_string()).collect();
        let has_cname = types
            .iter()
            .chain(there.iter().map(|set| &set.rtype))
            .any(|rtype| rtype == CNAME);
        if let Some(other) = there
            .iter()
            .find(|set| has_cname && !types.contains(&set.rtype))
        {
            return Err(format!(
                "{name} has {} records there, and a CNAME stands alone: remove them first, or \
                 write `records` of that type",
                other.rtype
            ));
        }

        for (set, rtype) in owner.sets().zip(&types) {
            let same = there.iter().find(|present| present.rtype == *rtype);
            if let Some(identifier) = same.and_then(|set| set.identifier.as_ref()) {
                return Err(format!(
                    "{name} {rtype} has record sets with identifiers, such as `{identifier}`, \
                     which `records` cannot replace: weighted ones can get other `weights`"
                ));
            }

            let present = same.map(|set| set.xml.clone());
            changes.push(Change {
                present,
                wanted: sets::written(&name, &set),
                exact: false,
            });
        }
    }

    Ok(changes)
}

/// What to change so that weighted record sets have these weights, given the record sets that names
/// have now.
///
/// # Errors
/// There is no such set, or traffic would go where it is not meant to.
pub(super) fn of_weights(weights: &Weights, present: &Sets) -> Result<Vec<Change>, String> {
    let mut changes = Vec::new();
    for (name, weights) in weights {
        let name = sets::name(name);
        let there = present.get(&name).into_iter().flatten();
        let there =
            there.filter_map(|set| Some((set, set.identifier.as_ref()?, set.weight.as_ref()?.0)));
        let known: BTreeSet<&String> = there.clone().map(|(_, identifier, _)| identifier).collect();
        if let Some(missing) = weights.keys().find(|wanted| !known.contains(wanted)) {
            let known: Vec<&str> = known.into_iter().map(String::as_str).collect();
            let known = if known.is_empty() {
                "none".to_owned()
            } else {
                known.join(", ")
            };
            return Err(format!(
                "{name} has no weighted record set `{missing}`; it has {known}"
            ));
        }

        let mut sums: BTreeMap<&str, u32> = BTreeMap::new();
        for (set, identifier, now) in there {
            let wanted = weights.get(identifier);
            *sums.entry(&set.rtype).or_default() += u32::from(*wanted.unwrap_or(&now));
            changes.extend(wanted.map(|weight| {
                let present = Some(set.xml.clone());
                let wanted = set.weighing(*weight);
                Change {
                    present,
                    wanted,
                    exact: true,
                }
            }));
        }

        if let Some((rtype, _)) = sums.iter().find(|(_, sum)| **sum == 0) {
            return Err(format!(
                "all record sets of {name} {rtype} would have weight 0, and Route 53 then answers \
                 with any of them"
            ));
        }
    }

    Ok(changes)
}

/// The batch that makes these changes.
pub(super) fn apply(changes: &[Change], comment: &str) -> String {
    batch(actions(changes), comment)
}

fn actions(changes: &[Change]) -> impl Iterator<Item = (&str, &String)> {
    let changes = || {
        changes
            .iter()
            .filter(|change| !change.exact || change.present.as_ref() != Some(&change.wanted))
    };
    let deletes = changes()
        .filter(|change| change.exact)
        .filter_map(|change| change.present.as_ref());
    let sets = changes().map(|change| {
        (
            if change.exact { "CREATE" } else { "UPSERT" },
            &change.wanted,
        )
    });
    deletes.map(|set| ("DELETE", set)).chain(sets)
}

/// Refuses a batch that is too large. Route 53 does so with the same code as for the trial batch of
/// a readiness check, which would therefore pass.
pub(super) fn check_size(changes: &[Change]) -> Result<(), String> {
    let mut records = 0;
    let mut characters = 0;
    for (action, set) in actions(changes) {
        let times = if action == "UPSERT" { 2 } else { 1 };
        for (value, _) in set
            .split("<Value>")
            .skip(1)
            .filter_map(|rest| rest.split_once("</Value>"))
        {
            // An entity such as `&quot;` is one character.
            let entities = value
                .split('&')
                .skip(1)
                .filter_map(|rest| Some(rest.find(';')? + 1));
            records += times;
            characters += times * (value.len() - entities.sum::<usize>());
        }
    }

    if records <= RECORDS_MAX && characters <= CHARACTERS_MAX {
        Ok(())
    } else {
        Err(format!(
            "Route 53 takes {RECORDS_MAX} records and {CHARACTERS_MAX} characters at once, and \
             counts this change as {records} and {characters}: split the stage"
        ))
    }
}

/// A batch for the same record sets that always fails: it creates what exists and deletes what does
/// not. A sender without permission gets a permission error instead. The first change is the fence,
/// whose new text is never in the zone, so its deletion fails even if all other sets have changed
/// in the meantime.
pub(super) fn refusable(changes: &[Change]) -> String {
    let parts = changes.iter().map(|change| match &change.present {
        Some(present) => ("CREATE", present),
        None => ("DELETE", &change.wanted),
    });
    let never = changes.first().map(|fence| ("DELETE", &fence.wanted));
    batch(parts.chain(never), "a check that changes nothing")
}

fn batch<'a>(parts: impl Iterator<Item = (&'a str, &'a String)>, comment: &str) -> String {
    let changes: String = parts
        .map(|(action, set)| format!("<Change><Action>{action}</Action>{set}</Change>"))
        .collect();
    format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <ChangeResourceRecordSetsRequest \
         xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\"><ChangeBatch>\
         <Comment>Pointsman: {comment}</Comment><Changes>{changes}</Changes>\
         </ChangeBatch></ChangeResourceRecordSetsRequest>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_record_counts_twice_against_the_limits() {
        let fits = |count: usize, value: &str| {
            let wanted =
                format!("<ResourceRecord><Value>{value}</Value></ResourceRecord>").repeat(count);
            check_size(&[Change {
                present: None,
                wanted,
                exact: false,
            }])
            .is_ok()
        };

        assert!(fits(500, "192.0.2.1") && !fits(501, "192.0.2.1"));
        assert!(fits(100, &"&lt;".repeat(160)) && !fits(100, &"a".repeat(161)));
    }
}
