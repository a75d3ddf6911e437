//! Decides whether two replies to the same query are equivalent, and which differences are allowed.

use std::collections::BTreeSet;

use pointsman_wire::{Message, Name, Rcode, RecordType, is_at_or_under};

use super::peers::Kind;
use crate::conformance::reply::{ADDITIONAL, ANSWER, AUTHORITY, Reply};

/// Longest CNAME chain that the engine follows.
const LINKS_MAX: usize = 8;

/// A known difference of another server, and the RFC section that allows it or makes it wrong. EDNS
/// options are not compared, because each server has its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Difference {
    /// Adds the zone's NS records and their addresses to an answer: allowed, but not required (RFC
    /// 1034 §3.7, §4.3.2 step 6).
    ServersBesideAnswer,
    /// Omits, in a referral, addresses of name servers outside the delegated zone: RFC 9471 §3.2
    /// leaves the choice. Those inside (§3.1) are required.
    SiblingGlue,
    /// Includes or omits addresses that a resolver can also query; RFC 1034 §4.3.2 step 6 asks for
    /// what "may be useful":
    /// - of targets of SVCB and HTTPS records (RFC 9460 §4.1: SHOULD; some add CNAME, SVCB and
    ///   HTTPS records too) and of AFSDB records (RFC 1183 §1)
    /// - of targets that a wildcard matches (for a deeper target NSD gives them an owner name right
    ///   below the wildcard's parent)
    /// - of targets at or below a cut, which are not authoritative here except as glue
    OptionalTargets,
    /// Omits optional records from a datagram that would be too long if all names were written in
    /// full, since compression differs between servers. These are addresses, and the SOA record of
    /// a negative answer (RFC 2308 §2.2 allows that; the answer is then not cached). BIND leaves
    /// out the additional section at 512 bytes even if it would fit. The engine, which writes the
    /// target of a CNAME in full, may lack room for sibling glue (RFC 9471 §3.2).
    NoRoom,
    /// Answers ANY with all records, or with another set than the engine does. RFC 8482 §4.1: any
    /// one set is enough.
    AnySet,
    /// Follows, for ANY, the CNAME that was synthesised from a DNAME. RFC 1034 §4.3.2 step 3a: only
    /// "if QTYPE doesn't match CNAME", and ANY matches.
    AnyFollows,
    /// Only one of the two replies is truncated, since compression differs between servers. The
    /// contents of a truncated reply are not to be used (RFC 2181 §9).
    Truncated,
    /// Ends a CNAME chain that is circular or too long after another number of links, or with
    /// SERVFAIL. No RFC sets a limit, and the resolver detects circles itself (RFC 1034 §3.6.2).
    LongChain,
    /// Does not follow a CNAME for a query for RRSIG, NSEC or NSEC3, since these may exist
    /// alongside a CNAME (RFC 4035 §2.5). RFC 1034 §4.3.2 step 3a makes no such exception.
    ProofAtCname,
    /// Answers NXDOMAIN for a name whose wildcard owns no records but has names below it. RFC 4592
    /// §4.9 requires NOERROR. BIND 9.20 does this, and BIND 9.18 does not.
    EmptyWildcard,
    /// Treats an existing CNAME target as missing if either the target or the queried name has a
    /// zero byte, but not both. RFC 2181 §11 allows any byte in a label. Knot 3.4 does this, and
    /// Knot 3.2 does not.
    ZeroByteInChain,
}

impl Difference {
    /// Whether only some of the tested versions of a server show this difference.
    pub fn depends_on_version(self) -> bool {
        matches!(self, Self::EmptyWildcard | Self::ZeroByteInChain)
    }
}

/// The servers that show each difference. An entry that no reply shows any more fails the test,
/// unless it depends on the server's version.
pub const KNOWN: &[(Difference, &[Kind])] = {
    use Kind::{Bind, Knot, Nsd};
    &[
        (Difference::ServersBesideAnswer, &[Nsd, Bind]),
        (Difference::SiblingGlue, &[Bind]),
        (Difference::OptionalTargets, &[Knot, Nsd, Bind]),
        (Difference::NoRoom, &[Knot, Nsd, Bind]),
        (Difference::AnySet, &[Knot, Nsd, Bind]),
        (Difference::AnyFollows, &[Knot, Nsd, Bind]),
        (Difference::Truncated, &[Knot, Nsd, Bind]),
        (Difference::LongChain, &[Knot, Nsd, Bind]),
        (Difference::ProofAtCname, &[Knot, Nsd, Bind]),
        (Difference::EmptyWildcard, &[Bind]),
        (Difference::ZeroByteInChain, &[Knot]),
    ]
};

/// A query, and what is needed to judge the replies to it.
pub struct Case<'a> {
    pub apex: &'a Name,
    pub rtype: RecordType,
    /// The engine's reply over TCP to the same query, and its size in bytes.
    pub whole: &'a Reply,
    pub whole_octets: usize,
    /// Size limit of a reply, and size of the other server's reply, in bytes.
    pub limit: usize,
    pub octets: usize,
    /// Names that own records, and those among them that are delegated.
    pub owners: &'a BTreeSet<Name>,
    pub cuts: &'a BTreeSet<Name>,
}

/// Compares another server's reply with the engine's; returns the known differences found.
///
/// # Errors
/// Any other difference, as text.
pub fn compare(
    kind: Kind,
    case: &Case<'_>,
    ours: &Message,
    theirs: &Message,
) -> Result<BTreeSet<Difference>, String> {
    let mut met = BTreeSet::new();
    if ours.questions != theirs.questions || ours.id != theirs.id {
        return Err("the question is not given back as it was".into());
    }

    let edns = |message: &Message| {
        message
            .opt
            .as_ref()
            .map(|opt| (opt.version, opt.rcode_high, opt.flags))
    };
    if edns(ours) != edns(theirs) {
        return Err(format!(
            "EDNS: {:?}, {kind:?} {:?}",
            edns(ours),
            edns(theirs)
        ));
    }

    let (asked, _, _) = &ours.questions[0];
    let mut ours = Reply::from(ours.clone());
    let mut theirs = Reply::from(theirs.clone());
    if ours.rcode == Rcode::NOERROR
        && theirs.rcode == Rcode::NXDOMAIN
        && ends_at_empty_wildcard(case, asked)
    {
        met.insert(Difference::EmptyWildcard);
        theirs.rcode = Rcode::NOERROR;
    }

    if ours.flags.contains("tc") || theirs.flags.contains("tc") {
        // Whether the engine had a reason to truncate its reply is checked in `our_answer`.
        let aa = |reply: &Reply| reply.flags.contains("aa");
        met.insert(Difference::Truncated);
        return if aa(&ours) == aa(&theirs) {
            Ok(met)
        } else {
            Err("truncated, but AA differs".into())
        };
    }

    if kind == Kind::Knot && loses_target_by_zero_byte(asked, &ours, &theirs) {
        met.insert(Difference::ZeroByteInChain);
        return Ok(met);
    }
    if case.rtype == RecordType::ANY && !ours.sections[ANSWER].is_empty() {
        return any(&ours, &theirs).map(|difference| difference.into_iter().collect());
    }
    if is_at_cname(kind, case.rtype, &ours, &theirs) {
        met.insert(Difference::ProofAtCname);
        return Ok(met);
    }

    if is_long_chain(case.whole) && ours != theirs {
        let one = &ours.sections[ANSWER];
        let other = &theirs.sections[ANSWER];
        let parts = one.is_subset(other) || other.is_subset(one);

        // After some more substitutions a growing name becomes too long, for one server earlier
        // than for the other.
        let gives_up = |rcode| matches!(rcode, Rcode::SERVFAIL | Rcode::YXDOMAIN);
        let code =
            gives_up(theirs.rcode) || ours.rcode == Rcode::YXDOMAIN || theirs.rcode == ours.rcode;
        met.insert(Difference::LongChain);
        return if parts && code {
            Ok(met)
        } else {
            Err("another chain".into())
        };
    }

    if let Some(lacking) = no_room(case, &ours, &theirs) {
        met.insert(Difference::NoRoom);
        for section in [AUTHORITY, ADDITIONAL] {
            ours.sections[section].retain(|line| !lacking.contains(line));
        }
    }

    additional(kind, case, &mut ours, &mut theirs, &mut met);
    if ours == theirs {
        Ok(met)
    } else {
        Err("different".into())
    }
}

/// Whether the queried name, or the end of its CNAME chain, is matched by a wildcard that is an
/// empty non-terminal.
fn ends_at_empty_wildcard(case: &Case<'_>, asked: &[u8]) -> bool {
    let links = || {
        case.whole.sections[ANSWER]
            .iter()
            .filter(|line| type_of(line) == "CNAME")
    };
    let last = links()
        .map(|line| data_of(line))
        .find(|target| links().all(|line| owner_of(line) != *target));
    let name = match last {
        Some(target) => Name::parse(target)
            .expect("it was a name")
            .as_wire()
            .to_vec(),
        None => asked.to_ascii_lowercase(),
    };

    let exists = |name: &[u8]| {
        case.owners
            .iter()
            .any(|owner| is_at_or_under(owner.as_wire(), name))
    };
    if exists(&name) {
        return false;
    }

    let mut encloser = name.as_slice();
    while !exists(encloser) {
        encloser = &encloser[1 + usize::from(encloser[0])..];
    }

    let wildcard = [b"\x01*", encloser].concat();
    exists(&wildcard) && !case.owners.iter().any(|owner| owner.as_wire() == wildcard)
}

/// Whether the replies differ after a common CNAME record, and only one of its target and the
/// queried name has a zero byte.
fn loses_target_by_zero_byte(asked: &[u8], ours: &Reply, theirs: &Reply) -> bool {
    // The last byte of every name is zero.
    let has_zero = |name: &[u8]| name[..name.len() - 1].contains(&0);
    let common = ours.sections[ANSWER].intersection(&theirs.sections[ANSWER]);
    let mut targets = common
        .filter(|line| type_of(line) == "CNAME")
        .map(|line| Name::parse(data_of(line)).expect("it was a name"));
    let differs = ours.rcode != theirs.rcode || ours.sections[ANSWER] != theirs.sections[ANSWER];
    differs && targets.any(|target| has_zero(target.as_wire()) != has_zero(asked))
}

/// Whether the other server stops at a CNAME that the engine follows, because the queried type may
/// exist alongside a CNAME.
fn is_at_cname(kind: Kind, rtype: RecordType, ours: &Reply, theirs: &Reply) -> bool {
    let stops = match kind {
        Kind::Bind | Kind::Knot => matches!(rtype, RecordType::NSEC | RecordType::RRSIG),
        Kind::Nsd => rtype == RecordType::NSEC3,
    };
    let ours_answer = &ours.sections[ANSWER];
    let theirs_answer = &theirs.sections[ANSWER];
    let is_nodata = theirs.rcode == Rcode::NOERROR && types(theirs, AUTHORITY).contains("SOA");
    stops && is_nodata && theirs_answer.is_subset(ours_answer) && theirs_answer != ours_answer
}

fn any(ours: &Reply, theirs: &Reply) -> Result<Option<Difference>, String> {
    if ours == theirs {
        return Ok(None);
    }

    let one = types(ours, ANSWER);
    let other = types(theirs, ANSWER);
    if one.contains("DNAME")
        && one.contains("CNAME")
        && ours.sections[ANSWER].is_subset(&theirs.sections[ANSWER])
    {
        return Ok(Some(Difference::AnyFollows));
    }

    if ours.rcode != theirs.rcode || ours.flags != theirs.flags {
        return Err("code or flags of ANY".into());
    }

    let is_whole = |rtype: &String| only(ours, rtype) == only(theirs, rtype);
    match one.iter().next() {
        Some(rtype)
            if one.len() == 1
                && (other.contains(rtype) && is_whole(rtype) || !other.contains(rtype)) =>
        {
            Ok(Some(Difference::AnySet))
        }
        _ => Err("another answer to ANY".into()),
    }
}

fn only<'r>(reply: &'r Reply, rtype: &str) -> BTreeSet<&'r String> {
    reply.sections[ANSWER]
        .iter()
        .filter(|line| type_of(line) == rtype)
        .collect()
}

/// Whether the engine's chain is circular, grows until the name is too long, or has as many links
/// as the engine follows.
fn is_long_chain(whole: &Reply) -> bool {
    let of_type = |rtype| {
        whole.sections[ANSWER]
            .iter()
            .filter(move |line| type_of(line) == rtype)
    };
    let owners: BTreeSet<_> = of_type("CNAME").map(|line| owner_of(line)).collect();

    // In a circle every target is also an owner.
    let is_circle =
        !owners.is_empty() && of_type("CNAME").all(|line| owners.contains(data_of(line)));
    let grows = of_type("DNAME").any(|line| is_below(data_of(line), owner_of(line)));
    owners.len() >= LINKS_MAX || is_circle || (grows && whole.rcode == Rcode::YXDOMAIN)
}

/// The records that the other server omits, if all of them are optional and its reply would not fit
/// with names in full.
fn no_room(case: &Case<'_>, ours: &Reply, theirs: &Reply) -> Option<BTreeSet<String>> {
    let lacking = |section: usize| {
        ours.sections[section]
            .difference(&theirs.sections[section])
            .cloned()
    };
    let of_authority: BTreeSet<String> = lacking(AUTHORITY).collect();
    let is_needless = of_authority.iter().all(|line| type_of(line) == "SOA");
    let all: BTreeSet<String> = of_authority
        .into_iter()
        .chain(lacking(ADDITIONAL))
        .collect();
    let octets: usize = all.iter().map(|line| octets_in_full(line)).sum();
    (!all.is_empty() && is_needless && case.octets + octets > case.limit).then_some(all)
}

/// Removes records that are optional in the additional section: the zone's own name servers, and
/// addresses that a resolver can query.
fn additional(
    kind: Kind,
    case: &Case<'_>,
    ours: &mut Reply,
    theirs: &mut Reply,
    met: &mut BTreeSet<Difference>,
) {
    let mut servers = BTreeSet::new();
    if theirs.flags.contains("aa") && !theirs.sections[ANSWER].is_empty() {
        let apex = case.apex.to_string();
        theirs.sections[AUTHORITY].retain(|line| {
            let is_server = owner_of(line) == apex && type_of(line) == "NS";
            if is_server {
                servers.insert(data_of(line).to_owned());
            }
            !is_server
        });
        if !servers.is_empty() {
            met.insert(Difference::ServersBesideAnswer);
        }
    }

    let cut = ours.sections[AUTHORITY]
        .iter()
        .find(|line| type_of(line) == "NS")
        .map(|line| owner_of(line));
    let has = |rtypes: &[&str]| {
        ours.sections[ANSWER]
            .iter()
            .any(|line| rtypes.contains(&type_of(line)))
    };
    let is_service = has(&["SVCB", "HTTPS"]);
    let is_at_cut = |owner: &Name| {
        case.cuts
            .iter()
            .any(|cut| is_at_or_under(owner.as_wire(), cut.as_wire()))
    };
    let target =
        |line: &str| Name::parse(data_of(line).rsplit(' ').next().unwrap_or_default()).ok();
    let is_wild_target =
        |line: &String| target(line).is_some_and(|target| !case.owners.contains(&target));
    let owns_elsewhere = kind == Kind::Nsd && ours.sections[ANSWER].iter().any(is_wild_target);
    let is_optional = |line: &str| {
        let owner = Name::parse(owner_of(line)).expect("it was a name");
        let is_wild = !case.owners.contains(&owner) || owner.as_wire().starts_with(b"\x01*");
        is_service
            || is_wild
            || owns_elsewhere
            || (cut.is_none() && is_at_cut(&owner))
            || has(&["AFSDB"])
    };

    let is_crowded_out = |line: &str| {
        case.whole_octets > case.limit
            && case.whole.sections[ADDITIONAL].contains(line)
            && cut.is_some_and(|cut| !is_below(owner_of(line), cut))
    };
    let [one, other] = [&ours.sections[ADDITIONAL], &theirs.sections[ADDITIONAL]];
    let missing = one.difference(other).map(|line| {
        let excuse = match (kind, cut) {
            (Kind::Bind, _) if case.limit <= 512 && other.is_empty() => Some(Difference::NoRoom),
            (Kind::Bind, Some(cut)) if !is_below(owner_of(line), cut) => {
                Some(Difference::SiblingGlue)
            }
            (_, None) if is_service => Some(Difference::OptionalTargets),
            _ => None,
        };
        (line.clone(), excuse)
    });
    let extra = other.difference(one).map(|line| {
        let excuse = match () {
            () if servers.contains(owner_of(line)) => Some(Difference::ServersBesideAnswer),
            () if is_optional(line) => Some(Difference::OptionalTargets),
            () if is_crowded_out(line) => Some(Difference::NoRoom),
            () => None,
        };
        (line.clone(), excuse)
    });
    let excused: Vec<_> = missing
        .chain(extra)
        .filter_map(|(line, excuse)| excuse.map(|excuse| (line, excuse)))
        .collect();
    for (line, excuse) in excused {
        met.insert(excuse);
        ours.sections[ADDITIONAL].remove(&line);
        theirs.sections[ADDITIONAL].remove(&line);
    }
}

/// Size of an address or SOA record without compression, in bytes.
fn octets_in_full(line: &str) -> usize {
    let name = |text: &str| Name::parse(text).expect("it was a name").as_wire().len();
    let data = match type_of(line) {
        "A" => 4,
        "AAAA" => 16,
        // Two names and five numbers of four bytes.
        _ => data_of(line).split(' ').take(2).map(name).sum::<usize>() + 20,
    };
    name(owner_of(line)) + 10 + data
}

fn is_below(name: &str, above: &str) -> bool {
    let wire = |text: &str| Name::parse(text).expect("it was a name").as_wire().to_vec();
    is_at_or_under(&wire(name), &wire(above))
}

fn types(reply: &Reply, section: usize) -> BTreeSet<String> {
    reply.sections[section]
        .iter()
        .map(|line| type_of(line).to_owned())
        .collect()
}

/// A record is a line with tabs between owner, TTL, class, type and data.
fn owner_of(line: &str) -> &str {
    line.split('\t').next().unwrap_or_default()
}

fn type_of(line: &str) -> &str {
    line.split('\t').nth(3).unwrap_or_default()
}

fn data_of(line: &str) -> &str {
    line.rsplit('\t').next().unwrap_or_default()
}
