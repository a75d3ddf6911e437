//! Checks that need the whole zone.

use std::time::Duration;

use pointsman_base::{SourceSpan, show_span};
use pointsman_wire::{
    RecordType, ShowName, is_at_or_under, is_wildcard, parent, split_rdata, suffixes,
};

use super::model::{Owner, RecordSet, Zone};
use super::notes::ZoneFindings;

/// The highest negative TTL, in seconds, that gets no warning. A client that has cached a negative
/// answer misses a flip for this long.
const NEGATIVE_TTL_SANE: u32 = 3600;
/// Largest record set in octets: a set must fit into one message, even over TCP, with room for the
/// rest of it.
pub const SET_OCTETS_MAX: usize = 64_000;
/// Maximum number of record types per name, because the count is stored in 8 bits.
const TYPES_MAX: usize = 255;

/// Checks a zone that was read without errors. Missing records are reported at `whole`.
pub(super) fn check(zone: &Zone, whole: &SourceSpan, notes: &mut ZoneFindings) {
    check_apex(zone, whole, notes);
    let apex = zone.apex().as_wire();
    let twice = [&apex[..apex.len() - 1], apex].concat();
    for owner in zone.owners() {
        check_missing_final_dot(owner, &twice, notes);
        for set in owner.sets() {
            match set.rtype() {
                RecordType::SOA => check_soa(zone, owner, set, notes),
                RecordType::CNAME => check_cname(owner, set, notes),
                RecordType::ALIAS => check_alias(owner, set, notes),
                RecordType::DNAME => check_dname(zone, owner, set, notes),
                RecordType::NS => check_ns(zone, owner, set, notes),
                RecordType::MX | RecordType::SRV => check_targets(zone, set, notes),
                _ => {}
            }
            check_size(owner, set, notes);
        }

        if owner.sets().len() > TYPES_MAX
            && let Some(set) = owner.sets().next()
        {
            let message = format!(
                "{} has records of more than {TYPES_MAX} types",
                ShowName(owner.name())
            );
            notes.error(&set.place(0), message, None);
        }
    }

    check_covered(zone, notes);
}

/// Checks the records of a view, which replace some records of the zone.
pub(super) fn check_view(view: &Zone, notes: &mut ZoneFindings) {
    let apex = view.apex().as_wire();
    let twice = [&apex[..apex.len() - 1], apex].concat();
    for owner in view.owners() {
        check_missing_final_dot(owner, &twice, notes);
        for set in owner.sets() {
            let refused = match set.rtype() {
                RecordType::SOA => {
                    Some("delete it: the zone's SOA record is the same in all views")
                }
                RecordType::ALIAS => Some("write the addresses, or a CNAME record below the apex"),
                RecordType::CNAME if owner.name() == apex => {
                    Some("an apex cannot have a CNAME: write addresses")
                }
                RecordType::CNAME => {
                    check_cname(owner, set, notes);
                    None
                }
                _ => None,
            };

            if let Some(hint) = refused {
                let message = format!("a view cannot have this {} record", set.rtype());
                notes.error(&set.place(0), message, Some(hint.into()));
            }

            check_size(owner, set, notes);
        }
    }
}

/// Warns of names that were written in full, but without the final dot: `mail.shop.test` in the
/// zone shop.test means mail.shop.test.shop.test. `twice` is the apex appended to itself.
fn check_missing_final_dot(owner: Owner<'_>, twice: &[u8], notes: &mut ZoneFindings) {
    if twice.len() < 3 {
        return;
    }

    let hint = |name: &[u8]| {
        let full = &name[..name.len() - twice.len() / 2 - 1];
        Some(format!(
            "if the name is fully qualified, end it with a dot: `{}`",
            ShowName(&[full, &[0]].concat())
        ))
    };

    if let Some(first) = owner.sets().next()
        && is_at_or_under(owner.name(), twice)
    {
        let message = format!(
            "this is the name {}, which ends in the zone's name twice",
            ShowName(owner.name())
        );
        notes.warn(&first.place(0), message, hint(owner.name()));
    }

    for set in owner.sets().filter(|set| {
        set.rtype()
            .fields()
            .is_some_and(|all| all.iter().any(|it| it.is_name()))
    }) {
        for (nth, rdata) in set.rdatas().enumerate() {
            let parts = split_rdata(set.rtype(), rdata).unwrap_or_default();
            let names = parts
                .into_iter()
                .filter(|(field, _)| field.is_name())
                .map(|(_, name)| name);
            for name in names.filter(|name| is_at_or_under(name, twice)) {
                let message = format!(
                    "this {} record points to {}, which ends in the zone's name twice",
                    set.rtype(),
                    ShowName(name)
                );
                notes.warn(&set.place(nth), message, hint(name));
            }
        }
    }
}

/// Checks that the zone has an SOA record (RFC 1035 §5.2) and NS records (RFC 1034 §4.2.1).
fn check_apex(zone: &Zone, whole: &SourceSpan, notes: &mut ZoneFindings) {
    let apex = zone.apex();
    let owner = zone.find(apex.as_wire());
    let has = |rtype| owner.is_some_and(|owner| owner.set(rtype).is_some());
    if !has(RecordType::SOA) {
        let help = format!("write `{apex} IN SOA ns1 hostmaster 1 1h 10m 2w 30s`");
        notes.error(
            whole,
            format!("the zone has no SOA record at {apex}"),
            Some(help),
        );
    }

    if !has(RecordType::NS) {
        let help = "list its name servers: `@ IN NS ns1`";
        notes.error(
            whole,
            format!("the zone has no NS record at {apex}"),
            Some(help.into()),
        );
    }
}

fn check_soa(zone: &Zone, owner: Owner<'_>, soa: RecordSet<'_>, notes: &mut ZoneFindings) {
    if !owner.is_apex(zone) {
        let message = format!(
            "an SOA record at {}: the zone starts at {}",
            ShowName(owner.name()),
            zone.apex()
        );
        notes.error(&soa.place(0), message, None);
        return;
    }

    if soa.rdatas().len() > 1 {
        notes.error(
            &soa.place(1),
            "a second SOA record; a zone has exactly one",
            None,
        );
    }

    let minimum = soa.rdatas().next().and_then(|rdata| rdata.last_chunk());
    let kept = minimum
        .map_or(0, |octets| u32::from_be_bytes(*octets))
        .min(soa.ttl());
    if kept > NEGATIVE_TTL_SANE {
        let span = show_span(Duration::from_secs(kept.into()));
        let help = "a resolver that has cached a negative answer misses a flip for that long; \
                    lower the last number of the SOA";
        notes.warn(
            &soa.place(0),
            format!("resolvers keep negative answers for {span}"),
            Some(help.into()),
        );
    }
}

/// Checks that a CNAME is alone at its name (RFC 1034 §3.6.2, RFC 2181 §10.1), except for
/// signatures and NSEC records (RFC 4035 §2.5).
fn check_cname(owner: Owner<'_>, cname: RecordSet<'_>, notes: &mut ZoneFindings) {
    let shown = ShowName(owner.name());
    let allowed_with_cname = [RecordType::CNAME, RecordType::RRSIG, RecordType::NSEC];
    if let Some(other) = owner
        .sets()
        .find(|set| !allowed_with_cname.contains(&set.rtype()))
    {
        let message = format!(
            "{shown} has a CNAME and {} records; a CNAME cannot coexist with other records",
            other.rtype()
        );
        notes.error(&cname.place(0), message, None);
    }

    if cname.rdatas().len() > 1 {
        notes.error(
            &cname.place(1),
            format!("a second CNAME at {shown}; a name has at most one"),
            None,
        );
    }
}

/// Checks that an ALIAS record is where all addresses of its name come from.
fn check_alias(owner: Owner<'_>, alias: RecordSet<'_>, notes: &mut ZoneFindings) {
    let shown = ShowName(owner.name());
    let is_address = |set: &RecordSet<'_>| matches!(set.rtype(), RecordType::A | RecordType::AAAA);
    if let Some(other) = owner.sets().find(is_address) {
        let message = format!(
            "{shown} has an ALIAS and {} records; only one of them can provide its addresses",
            other.rtype()
        );
        notes.error(
            &alias.place(0),
            message,
            Some("delete either the ALIAS or the address records".into()),
        );
    }

    if alias.rdatas().len() > 1 {
        let message = format!("a second ALIAS at {shown}; a name has at most one");
        let help = "a service in the configuration can answer with several names at once: `policy: \
             {all: …}`";
        notes.error(&alias.place(1), message, Some(help.into()));
    }

    if alias.rdatas().any(|target| target == owner.name()) {
        notes.error(
            &alias.place(0),
            format!("this ALIAS points from {shown} to itself"),
            None,
        );
    }
}

/// Checks that a name has only one DNAME, and none at a delegation (RFC 6672 §2.3, §2.4).
fn check_dname(zone: &Zone, owner: Owner<'_>, dname: RecordSet<'_>, notes: &mut ZoneFindings) {
    let shown = ShowName(owner.name());
    if dname.rdatas().len() > 1 {
        notes.error(
            &dname.place(1),
            format!("a second DNAME at {shown}; a name has at most one"),
            None,
        );
    }

    if owner.is_cut(zone) {
        let message =
            format!("{shown} is delegated and has a DNAME, which belongs in the child zone");
        notes.error(&dname.place(0), message, None);
    }

    if is_wildcard(owner.name()) {
        // RFC 4592 §4.4: there is no agreement on what it does to names that the wildcard matches.
        notes.warn(
            &dname.place(0),
            "a DNAME at a wildcard redirects only the names below `*` itself",
            None,
        );
    }
}

fn check_ns(zone: &Zone, owner: Owner<'_>, ns: RecordSet<'_>, notes: &mut ZoneFindings) {
    if is_wildcard(owner.name()) {
        // RFC 4592 §4.2: there is no agreement on what a delegation at a wildcard means.
        let message = format!(
            "{} cannot be delegated: a wildcard cannot be a zone",
            ShowName(owner.name())
        );
        notes.error(&ns.place(0), message, None);
    }
    check_targets(zone, ns, notes);
}

/// Checks that NS, MX and SRV records refer to names with addresses of their own (RFC 2181 §10.3).
fn check_targets(zone: &Zone, set: RecordSet<'_>, notes: &mut ZoneFindings) {
    let rtype = set.rtype();
    for (nth, rdata) in set.rdatas().enumerate() {
        let Some(target) = rtype.target_at().and_then(|at| rdata.get(at..)) else {
            continue;
        };
        if !is_at_or_under(target, zone.apex().as_wire()) {
            continue;
        }

        let apex = zone.apex().as_wire();
        if is_at_or_under(target, &[&apex[..apex.len() - 1], apex].concat()) {
            // The missing dot was already reported, and explains the missing address.
            continue;
        }

        let shown = ShowName(target);
        let answering = zone.answering(target);
        if answering.is_some_and(|owner| owner.set(RecordType::CNAME).is_some()) {
            let message = format!("{shown} is a CNAME, which {rtype} records must not point to");
            notes.warn(
                &set.place(nth),
                message,
                Some("name the host itself (RFC 2181 section 10.3)".into()),
            );
        } else if rtype == RecordType::NS
            && !answering.is_some_and(|owner| owner.has_address())
            // A name below another delegation has its address in that zone.
            && zone.cover(target).is_none_or(|cover| cover.set(RecordType::NS).is_some_and(|cut| cut.leads_to(target)))
        {
            let message = format!("the name server {shown} has no address in this zone");
            notes.warn(
                &set.place(nth),
                message,
                Some("add an A or AAAA record for it".into()),
            );
        }
    }
}

fn check_size(owner: Owner<'_>, set: RecordSet<'_>, notes: &mut ZoneFindings) {
    // Owner (as a pointer), type, class, TTL and length take twelve octets.
    let octets: usize = set.rdatas().map(|rdata| rdata.len() + 12).sum();
    if octets > SET_OCTETS_MAX {
        let shown = ShowName(owner.name());
        let rtype = set.rtype();
        let message = format!(
            "the {rtype} records of {shown} take {octets} octets, but at most {SET_OCTETS_MAX} fit \
             in a message"
        );
        notes.error(&set.place(0), message, None);
    }
}

/// Warns of records below a delegation or a DNAME: they are never answered, except for the
/// addresses of name servers.
fn check_covered(zone: &Zone, notes: &mut ZoneFindings) {
    let covers = |owner: Owner<'_>| owner.is_cut(zone) || owner.set(RecordType::DNAME).is_some();
    if !zone.owners().any(covers) {
        return;
    }

    for owner in zone.owners() {
        let (cover, answered_types): (_, &[RecordType]) = match zone.cover(owner.name()) {
            Some(cover) if cover.is_cut(zone) => (cover, &[RecordType::A, RecordType::AAAA]),
            Some(cover) => (cover, &[]),
            None if owner.is_cut(zone) => (owner, &AT_A_CUT),
            None => continue,
        };
        let Some(idle) = owner
            .sets()
            .find(|set| !answered_types.contains(&set.rtype()))
        else {
            continue;
        };

        let what = if cover.is_cut(zone) {
            "delegation of"
        } else {
            "DNAME at"
        };
        let rtype = idle.rtype();
        let shown = ShowName(cover.name());
        notes.warn(
            &idle.place(0),
            format!("this {rtype} record is never answered: the {what} {shown} covers it"),
            None,
        );
    }
}

/// Record types that the parent zone answers for at a delegation: its NS records, their proof (RFC
/// 4035 §2.3, §2.4), and the addresses of a name server that is named like the child zone. A DNAME
/// there is reported by [`check_dname`].
const AT_A_CUT: [RecordType; 7] = [
    RecordType::NS,
    RecordType::DS,
    RecordType::NSEC,
    RecordType::RRSIG,
    RecordType::A,
    RecordType::AAAA,
    RecordType::DNAME,
];

impl Zone {
    /// The highest delegation or DNAME above a name.
    fn cover(&self, name: &[u8]) -> Option<Owner<'_>> {
        let apex = self.apex().as_wire();
        let above = suffixes(name)
            .skip(1)
            .take_while(|above| above.len() >= apex.len());
        let owners = above.filter_map(|above| self.find(above));
        owners
            .filter(|owner| owner.is_cut(self) || owner.set(RecordType::DNAME).is_some())
            .last()
    }

    /// The owner whose records answer for a name: the name itself, or the wildcard under its
    /// parent.
    fn answering(&self, name: &[u8]) -> Option<Owner<'_>> {
        self.find(name)
            .or_else(|| self.find(&[b"\x01*", parent(name)?].concat()))
    }
}

impl Owner<'_> {
    fn is_apex(&self, zone: &Zone) -> bool {
        self.name() == zone.apex().as_wire()
    }

    fn is_cut(&self, zone: &Zone) -> bool {
        self.set(RecordType::NS).is_some() && !self.is_apex(zone)
    }

    fn has_address(&self) -> bool {
        self.set(RecordType::A).is_some() || self.set(RecordType::AAAA).is_some()
    }
}

impl RecordSet<'_> {
    fn leads_to(&self, target: &[u8]) -> bool {
        self.rdatas().any(|rdata| rdata == target)
    }
}
