//! Random queries for random zones, answered by our engine and by hickory-server's in-memory
//! authority: header, response code and sections (as sets) must agree.
//!
//! Where hickory deviates from the RFCs, [`Difference`] names the deviation and the RFC section
//! that decides, and [`Oracle`] corrects hickory's answer, each in one place. No other difference
//! is tolerated, and a deviation that none of a fixed series of cases shows any more fails a test.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::zoo;
use hickory_proto::op::Message as TheirMessage;
use hickory_proto::rr::LowerName;
use hickory_server::net::BufDnsStreamHandle;
use hickory_server::net::runtime::TokioRuntimeProvider;
use hickory_server::net::runtime::TokioTime;
use hickory_server::net::xfer::Protocol;
use hickory_server::server::{Request, RequestHandler, ResponseHandle};
use hickory_server::store::in_memory::InMemoryZoneHandler;
use hickory_server::zone_handler::{AxfrPolicy, Catalog, ZoneType};
use pointsman_base::{Generation, Named};
use pointsman_query::{Asker, Transport, WorkerState, answer};
use pointsman_table::{Image, Table};
use pointsman_test_support::times;
use pointsman_wire::{Message, MessageRecord, Name, Rcode, RecordType, ask};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, TestRunner};
use tokio::runtime::Runtime;

/// A deviation of hickory, and the RFC section that makes it wrong or allows it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Difference {
    /// Sets AA in referrals. RFC 1034 §4.3.2 step 3b: a referral leads out of authoritative data.
    ReferralIsAuthoritative,
    /// Answers a query for NS at or below a cut. RFC 1034 §4.3.2 step 3b requires a referral.
    ReferralInAnswer,
    /// Uses the deepest of nested cuts. RFC 1034 §4.3.2 step 3 searches from the top: names below a
    /// cut are not in the zone (§4.2.1).
    DeepestCutWins,
    /// Answers from any wildcard further up, even for names that exist. RFC 4592 §3.3.1: only the
    /// wildcard at the closest encloser answers.
    AnyWildcardAnswers,
    /// Answers NXDOMAIN if the wildcard lacks the type. RFC 4592 §2.2.1: the wildcard matches the
    /// name, so this is NODATA.
    WildcardNodata,
    /// Does not match wildcards for a queried name that starts with `*` and does not exist. RFC
    /// 4592 §2.1.3 and §3.3.1: in a query the asterisk is a label like any other.
    AsteriskAsked,
    /// Answers NOERROR without an SOA record if a chain ends at a missing name or type. RFC 6604
    /// §3: the code is that of the last name; RFC 2308 §2.1, §2.2: the SOA record is included.
    ChainEndsInNothing,
    /// Puts the NS records into the answer section if a chain ends at a cut. RFC 1034 §4.3.2 step
    /// 3b again.
    ChainEndsAtCut,
    /// Gives the SOA record of negative answers its own TTL. RFC 2308 §3: no more than MINIMUM.
    NegativeTtl,
    /// Adds the zone's NS records to an SOA answer: allowed, but not required (RFC 1034 §3.7).
    ServersBesideSoa,
    /// Adds addresses only for the first target, only of the queried type, and never from below a
    /// cut. RFC 1034 §4.3.2 step 6 leaves the choice, but RFC 9471 §3 requires glue.
    Additional,
}

const ALL: [Difference; 11] = [
    Difference::ReferralIsAuthoritative,
    Difference::ReferralInAnswer,
    Difference::DeepestCutWins,
    Difference::AnyWildcardAnswers,
    Difference::WildcardNodata,
    Difference::AsteriskAsked,
    Difference::ChainEndsInNothing,
    Difference::ChainEndsAtCut,
    Difference::NegativeTtl,
    Difference::ServersBesideSoa,
    Difference::Additional,
];

const APEX: &str = "z.";
const TTL: u32 = 300;
const NEGATIVE_TTL: u32 = 60;
/// Longest CNAME chain that the engine follows.
const LINKS_MAX: usize = 8;

/// A record: owner and data in wire form.
type Entry = (Vec<u8>, RecordType, Vec<u8>);

/// The parts of a reply that are compared.
#[derive(Clone, PartialEq, Eq, Default)]
struct Reply {
    rcode: u16,
    authoritative: bool,
    answers: BTreeSet<MessageRecord>,
    authorities: BTreeSet<MessageRecord>,
    additionals: BTreeSet<MessageRecord>,
}

impl std::fmt::Debug for Reply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let aa = if self.authoritative { " aa" } else { "" };
        write!(f, "{}{aa}", Rcode(self.rcode))?;
        for section in [&self.answers, &self.authorities, &self.additionals] {
            f.write_str("\n  --")?;
            section
                .iter()
                .try_for_each(|record| write!(f, "\n  {record}"))?;
        }

        Ok(())
    }
}

impl From<Message> for Reply {
    fn from(message: Message) -> Self {
        let authoritative = message.flag_names().any(|word| word == "aa");
        let rcode = message.rcode().0;
        let [answers, authorities, additionals] = message
            .sections
            .map(|section| section.into_iter().collect());
        Self {
            rcode,
            authoritative,
            answers,
            authorities,
            additionals,
        }
    }
}

// ── hickory's answers, corrected ──

struct Oracle<'a> {
    entries: &'a [Entry],
    runtime: &'a tokio::runtime::Runtime,
    met: &'a mut BTreeSet<Difference>,
}

impl Oracle<'_> {
    /// The correct reply. Follows CNAME chains itself, with one query to hickory for each name.
    fn reply(&mut self, name: &[u8], rtype: RecordType) -> Reply {
        let mut chain = Reply::default();
        let mut passed = vec![name.to_vec()];
        let mut name = name.to_vec();
        loop {
            let lead = self.one(&name, RecordType::CNAME);
            let is_cname =
                |record: &&MessageRecord| record.rtype == RecordType::CNAME && record.owner == name;
            let target = lead
                .answers
                .iter()
                .find(is_cname)
                .map(|record| record.rdata.clone());
            let followed = if rtype != RecordType::CNAME && passed.len() <= LINKS_MAX {
                target
            } else {
                None
            };
            let Some(target) = followed else {
                // A chain that is too long ends with the last link that the engine follows.
                let cut_short = passed.len() > LINKS_MAX && !lead.answers.is_empty();
                let last = if cut_short {
                    Reply::default()
                } else {
                    self.one(&name, rtype)
                };
                return self.chained(chain, last);
            };

            chain.authoritative = true;
            chain.answers.extend(lead.answers);
            if !target.ends_with(b"\x01z\x00") || passed.contains(&target) {
                return self.chained(chain, Reply::default());
            }

            passed.push(target.clone());
            name = target;
        }
    }

    fn chained(&mut self, chain: Reply, last: Reply) -> Reply {
        if chain.answers.is_empty() {
            return last;
        }

        if last.answers.is_empty() && !last.authorities.is_empty() {
            let at_cut = last
                .authorities
                .iter()
                .any(|record| record.rtype == RecordType::NS);
            self.met.insert(if at_cut {
                Difference::ChainEndsAtCut
            } else {
                Difference::ChainEndsInNothing
            });
        }

        Reply {
            authoritative: true,
            answers: &chain.answers | &last.answers,
            ..last
        }
    }

    /// The correct reply for one name, without following a chain.
    fn one(&mut self, name: &[u8], rtype: RecordType) -> Reply {
        let cut = self.topmost_cut(name, rtype);
        let mut visible = self.entries.to_vec();
        if let Some(cut) = &cut {
            let deeper = |(owner, rtype, _): &Entry| {
                is_below(owner, cut) && !matches!(*rtype, RecordType::A | RecordType::AAAA)
            };
            if visible.iter().any(|entry| {
                deeper(entry) && entry.1 == RecordType::NS && is_at_or_below(name, &entry.0)
            }) {
                self.met.insert(Difference::DeepestCutWins);
            }

            visible.retain(|entry| !deeper(entry));
        }

        // Wildcards that must not answer are hidden by renaming their first label, so that names
        // stay as deep as they are.
        let exists = self.exists(name);
        let source = (!exists).then(|| [b"\x01*", self.closest_encloser(name)].concat());
        for (owner, ..) in &mut visible {
            if owner.starts_with(b"\x01*") && *owner != name && Some(&*owner) != source.as_ref() {
                self.met.insert(Difference::AnyWildcardAnswers);
                owner[1] = b'#';
            }
        }

        // An asterisk in the query is replaced by an ordinary label, which hickory matches
        // correctly.
        let stands_in =
            (name.starts_with(b"\x01*") && !exists).then(|| [b"\x01q", &name[2..]].concat());
        if stands_in.is_some() {
            self.met.insert(Difference::AsteriskAsked);
        }

        let mut reply = self.ask_hickory(&visible, stands_in.as_deref().unwrap_or(name), rtype);
        if let Some(stands_in) = stands_in {
            reply.answers = reply
                .answers
                .into_iter()
                .map(|record| {
                    if record.owner == stands_in {
                        MessageRecord {
                            owner: name.to_vec(),
                            ..record
                        }
                    } else {
                        record
                    }
                })
                .collect();
        }

        self.put_right(&mut reply, rtype, cut, source);
        reply
    }

    fn put_right(
        &mut self,
        reply: &mut Reply,
        rtype: RecordType,
        cut: Option<Vec<u8>>,
        source: Option<Vec<u8>>,
    ) {
        if rtype == RecordType::SOA
            && reply
                .authorities
                .iter()
                .any(|record| record.rtype == RecordType::NS)
        {
            let is_asked_for = |record: &MessageRecord| {
                record.rtype != RecordType::NS || Some(&record.owner) == cut.as_ref()
            };
            self.met.insert(Difference::ServersBesideSoa);
            reply.authorities.retain(is_asked_for);
        }

        if cut.is_some() {
            self.met.insert(Difference::ReferralIsAuthoritative);
            reply.authoritative = false;
            if !reply.answers.is_empty() {
                self.met.insert(Difference::ReferralInAnswer);
                reply.authorities = std::mem::take(&mut reply.answers);
            }
        } else if reply.answers.is_empty() {
            if source.is_some_and(|source| self.exists(&source)) && reply.rcode == Rcode::NXDOMAIN.0
            {
                self.met.insert(Difference::WildcardNodata);
                reply.rcode = Rcode::NOERROR.0;
            }

            let authorities = std::mem::take(&mut reply.authorities);
            reply.authorities = authorities
                .into_iter()
                .map(|record| MessageRecord {
                    ttl: NEGATIVE_TTL,
                    ..record
                })
                .collect();
            self.met.insert(Difference::NegativeTtl);
        }

        let wanted = self.additionals(reply);
        if wanted != reply.additionals {
            self.met.insert(Difference::Additional);
        }

        reply.additionals = wanted;
    }

    /// Addresses of the targets of NS, MX and SRV records; those below a cut only for name servers.
    fn additionals(&self, reply: &Reply) -> BTreeSet<MessageRecord> {
        let mut wanted = BTreeSet::new();
        for record in reply.answers.iter().chain(&reply.authorities) {
            let Some(at) = record.rtype.target_at() else {
                continue;
            };

            let target = &record.rdata[at..];
            if record.rtype != RecordType::NS && self.topmost_cut(target, RecordType::A).is_some() {
                continue;
            }

            let addresses = self.entries.iter().filter(|(owner, rtype, _)| {
                owner == target && matches!(*rtype, RecordType::A | RecordType::AAAA)
            });
            wanted.extend(addresses.map(record_of));
        }

        wanted
    }

    /// The topmost delegation at or above this name. A DS query belongs to the parent side, so that
    /// a cut at the name itself does not count for it.
    fn topmost_cut(&self, name: &[u8], rtype: RecordType) -> Option<Vec<u8>> {
        let cuts = self.entries.iter().filter(|(owner, entry, _)| {
            *entry == RecordType::NS
                && owner != b"\x01z\x00"
                && is_at_or_below(name, owner)
                && !(rtype == RecordType::DS && owner == name)
        });
        cuts.map(|(owner, ..)| owner)
            .min_by_key(|owner| owner.len())
            .cloned()
    }

    /// Whether this name exists, or one below it.
    fn exists(&self, name: &[u8]) -> bool {
        self.entries
            .iter()
            .any(|(owner, ..)| is_at_or_below(owner, name))
    }

    fn closest_encloser<'n>(&self, name: &'n [u8]) -> &'n [u8] {
        pointsman_wire::suffixes(name)
            .skip(1)
            .find(|above| self.exists(above))
            .unwrap_or(name)
    }

    fn ask_hickory(&self, entries: &[Entry], name: &[u8], rtype: RecordType) -> Reply {
        // Records are passed to hickory in wire form, so that no text format is involved.
        let mut message = vec![0; 12];
        message[6..8].copy_from_slice(&(entries.len() as u16).to_be_bytes());
        for (owner, rtype, rdata) in entries {
            message.extend_from_slice(owner);
            message.extend(rtype.0.to_be_bytes());
            message.extend([0, 1]);
            message.extend(TTL.to_be_bytes());
            message.extend((rdata.len() as u16).to_be_bytes());
            message.extend_from_slice(rdata);
        }

        let records = TheirMessage::from_vec(&message).unwrap().answers;
        let origin = hickory_proto::rr::Name::from_ascii(APEX).unwrap();
        let mut zone = InMemoryZoneHandler::<TokioRuntimeProvider>::empty(
            origin.clone(),
            ZoneType::Primary,
            AxfrPolicy::Deny,
        );
        for record in records {
            assert!(zone.upsert_mut(record.clone(), 1), "{record}");
        }

        let mut catalog = Catalog::new();
        catalog.upsert(LowerName::new(&origin), vec![Arc::new(zone)]);

        let query = ask(1, &Name::from_wire(name).unwrap(), rtype, None);
        let from = SocketAddr::from(([127, 0, 0, 1], 53));
        let request = Request::from_bytes(query, from, Protocol::Tcp).unwrap();
        let (stream, mut replies) = BufDnsStreamHandle::new(from);
        let handle = ResponseHandle::new(from, stream, Protocol::Tcp);
        self.runtime
            .block_on(catalog.handle_request::<_, TokioTime>(&request, handle));
        let reply = replies.get_mut().get_mut().try_recv().expect("it answers");
        Message::read(reply.bytes()).unwrap().into()
    }
}

fn is_at_or_below(name: &[u8], above: &[u8]) -> bool {
    pointsman_wire::is_at_or_under(name, above)
}

fn is_below(name: &[u8], above: &[u8]) -> bool {
    name != above && is_at_or_below(name, above)
}

fn record_of((owner, rtype, rdata): &Entry) -> MessageRecord {
    let class = pointsman_wire::Class::IN;
    MessageRecord {
        owner: owner.clone(),
        rtype: *rtype,
        class,
        ttl: TTL,
        rdata: rdata.clone(),
    }
}

// ── the engine's answers ──

fn our_reply(table: &Table, name: &[u8], rtype: RecordType) -> Reply {
    let query = ask(1, &Name::from_wire(name).unwrap(), rtype, None);
    let asker = Asker {
        client: [127, 0, 0, 1].into(),
        transport: Transport::Tcp,
    };
    let mut out = vec![0; 65_535];
    let mut worker = WorkerState::new(fastrand::Rng::with_seed(1), 0);
    let len = answer(&query, &mut out, table, &asker, &mut worker).expect("it answers");
    let message = Message::read(&out[..len]).unwrap();
    for section in &message.sections {
        let distinct: BTreeSet<_> = section.iter().collect();
        assert_eq!(
            distinct.len(),
            section.len(),
            "a record stands twice in {message}"
        );
    }

    message.into()
}

// ── random zones and queries ──

fn label() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "b", "c", "*"])
}

/// Up to four labels below the apex.
pub fn name() -> impl Strategy<Value = String> {
    prop::collection::vec(label(), 0..=4).prop_map(|labels| {
        labels
            .iter()
            .map(|label| format!("{label}."))
            .collect::<String>()
            + APEX
    })
}

/// Targets in record data: most are in the zone, some are not.
fn target() -> impl Strategy<Value = String> {
    prop_oneof![6 => name(), 1 => Just("far.away.".to_owned())]
}

pub fn line() -> impl Strategy<Value = (String, String)> {
    let data = prop_oneof![
        4 => any::<u8>().prop_map(|n| format!("A 192.0.2.{n}")),
        2 => any::<u8>().prop_map(|n| format!("AAAA 2001:db8::{n:x}")),
        1 => Just("TXT x".to_owned()),
        1 => (0..3u16, target()).prop_map(|(n, target)| format!("MX {n} {target}")),
        1 => target().prop_map(|target| format!("SRV 0 0 1 {target}")),
        3 => target().prop_map(|target| format!("CNAME {target}")),
        3 => target().prop_map(|target| format!("NS {target}")),
        1 => Just("DS 1 8 2 00".to_owned()),
    ];
    (name(), data)
}

/// Zone text that can be loaded: a CNAME has no other records at its name, and no wildcard is
/// delegated.
pub fn zone_text(lines: Vec<(String, String)>) -> String {
    let mut text =
        format!("$TTL {TTL}\n@ SOA ns.far.away. h 1 2 3 4 {NEGATIVE_TTL}\n@ NS ns.far.away.\n");
    let mut kept: Vec<(String, String)> = vec![(APEX.to_owned(), "SOA".to_owned())];
    for (owner, data) in lines {
        let is_cname = data.starts_with("CNAME");
        let beside = kept.iter().filter(|(other, _)| *other == owner);
        let clash = if is_cname {
            beside.count() > 0
        } else {
            beside.clone().any(|(_, data)| data.starts_with("CNAME"))
        };
        let odd = (data.starts_with("NS") && owner.starts_with('*'))
            || (data.starts_with("DS") && owner == APEX);
        if !clash && !odd && !kept.contains(&(owner.clone(), data.clone())) {
            text.push_str(&format!("{owner} {data}\n"));
            kept.push((owner, data));
        }
    }

    text
}

pub fn rtype() -> impl Strategy<Value = RecordType> {
    prop::sample::select(vec![1u16, 28, 2, 5, 6, 15, 16, 33, 43]).prop_map(RecordType)
}

/// The text of a zone, and questions about it.
type Case = (String, Vec<(String, RecordType)>);

fn case() -> impl Strategy<Value = Case> {
    let question = (
        prop_oneof![12 => name(), 1 => Just("out.side.".to_owned())],
        rtype(),
    );
    (
        prop::collection::vec(line(), 0..14).prop_map(zone_text),
        prop::collection::vec(question, 16),
    )
}

/// Compares the answers, and returns the deviations that had to be corrected.
fn compare(
    (text, questions): Case,
    runtime: &Runtime,
) -> Result<BTreeSet<Difference>, TestCaseError> {
    let zone = zoo::zone("z", &text);
    let entries: Vec<Entry> = zone
        .owners()
        .flat_map(|owner| owner.sets().map(move |set| (owner, set)))
        .flat_map(|(owner, set)| {
            set.rdatas()
                .map(move |rdata| (owner.name().to_vec(), set.rtype(), rdata.to_vec()))
        })
        .collect();
    let (image, _) = Image::with_services(&[zone], &Named::default()).unwrap();
    let table = Table::new(Generation(1), image, Vec::new());
    let mut met = BTreeSet::new();
    for (name, rtype) in questions {
        let name = Name::parse(&name).unwrap();
        let ours = our_reply(&table, name.as_wire(), rtype);
        let mut oracle = Oracle {
            entries: &entries,
            runtime,
            met: &mut met,
        };
        let theirs = if name.to_string().ends_with(".z.") || name.to_string() == APEX {
            oracle.reply(name.as_wire(), rtype)
        } else {
            oracle.ask_hickory(&entries, name.as_wire(), rtype)
        };
        prop_assert_eq!(&ours, &theirs, "{} {}\n{}", name, rtype, text);
    }

    Ok(met)
}

#[test]
fn agrees_with_hickory() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let mut runner = TestRunner::new(Config {
        cases: times(300),
        failure_persistence: None,
        ..Config::default()
    });
    runner
        .run(&case(), |case| compare(case, &runtime).map(drop))
        .unwrap_or_else(|why| panic!("{why}"));
}

#[test]
#[ignore = "long"]
fn hickory_still_has_every_deviation() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let cases = case();
    let mut runner = TestRunner::deterministic();
    let mut unmet = BTreeSet::from(ALL);
    for _ in 0..10_000 {
        let met = compare(cases.new_tree(&mut runner).unwrap().current(), &runtime).unwrap();
        unmet.retain(|difference| !met.contains(difference));
        if unmet.is_empty() {
            return;
        }
    }

    panic!("no case needs these any more: {unmet:?}");
}
