//! Compiles the file of one zone with its views and the names of its services, and checks
//! everything that depends on them together.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use pointsman_base::{Diagnostics, Index as _, ServiceId, SourceSpan, SourceText};
use pointsman_config::{Records, Service};
use pointsman_update::Rrset;
use pointsman_wire::{
    Name, NameIndex, NameMap, RecordType, ShowName, hash_name, is_wildcard, parent, suffixes,
};
use pointsman_zone::{Owner, Zone, ZoneView};

use super::contents::sets_of;
use super::found::AliasRecord;
use super::image::Layout;
use super::node::{Flags, Node, TYPES_MAX, add_flags, fill_entry, link_service, push_node};
use super::set::Encoder;
use super::views::ViewNode;
use super::zone::{FileImage, ViewNames, ZoneImage};

/// Nodes are identified by the offset where they start, with 32 bits.
const OCTETS_MAX: usize = u32::MAX as usize;

/// One of the names of a service.
pub(super) struct ServiceName<'s> {
    pub service: ServiceId,
    /// Its position among the service's names.
    pub nth: usize,
    pub name: &'s Name,
    pub place: &'s SourceSpan,
}

struct Builder<'b> {
    zone: &'b Zone,
    number: u16,
    layout: &'b Layout,
    file: FileImage,
    aliases: Vec<AliasRecord>,
    covers: usize,
    has_wildcards: bool,
    encoder: Encoder,
    diagnostics: &'b mut Diagnostics,
}

/// Compiles a zone. `services`: the names of services that lie in it.
pub(super) fn compile(
    zone: &Zone,
    number: u16,
    services: &[ServiceName<'_>],
    layout: &Layout,
    diagnostics: &mut Diagnostics,
) -> ZoneImage {
    let file = FileImage {
        apex: zone.apex().clone(),
        // A lower bound for the size of the names and records. Unused reserved memory costs
        // nothing.
        octets: Vec::with_capacity((zone.octets() + zone.len() * 16).min(OCTETS_MAX)),
        end: 0,
        index: NameIndex::with_capacity(zone.owners().len()),
        children: HashMap::new(),
        services: Vec::new(),
        aliases: Arc::default(),
        views: Vec::new(),
        is_vacant: zone.is_empty(),
    };
    let (aliases, encoder) = Default::default();
    let mut builder = Builder {
        zone,
        number,
        layout,
        file,
        aliases,
        covers: 0,
        has_wildcards: false,
        encoder,
        diagnostics,
    };
    if builder.owners() {
        services.iter().for_each(|service| builder.service(service));
        zone.views().iter().for_each(|view| builder.view(view));
    }

    builder.finish()
}

impl Builder<'_> {
    /// Appends the names of the file. Returns whether they fit.
    fn owners(&mut self) -> bool {
        let apex_len = self.zone.apex().as_wire().len();
        let mut deep = Vec::new();
        for owner in self.zone.owners() {
            self.owner(owner);
            if parent(owner.name()).is_some_and(|parent| parent.len() > apex_len) {
                deep.push(owner.name());
            }

            if self.file.octets.len() > OCTETS_MAX {
                self.diagnostics.error(
                    &apex_place(self.zone),
                    "the zone is too big: it takes more than 4 GiB",
                );
                return false;
            }
        }

        self.file.end = self.file.octets.len() as u32;
        deep.into_iter().for_each(|name| self.fill_above(name));
        true
    }

    fn owner(&mut self, owner: Owner<'_>) {
        let name = owner.name();
        let flags = Flags::of(
            owner.sets().map(|set| set.rtype()),
            name == self.zone.apex().as_wire(),
        );
        self.covers += usize::from(flags.has(Flags::CUT | Flags::DNAME));

        // Clients get the target's addresses, so the ALIAS record is not one of the node's sets.
        let sets = owner.sets().filter(|set| set.rtype() != RecordType::ALIAS);
        let at = self.add_node(name, flags, sets.clone().count() as u8);
        for (nth, set) in sets.enumerate() {
            let out = &mut self.file.octets;
            match self
                .encoder
                .encode(name, set.rtype(), set.ttl(), set.rdatas(), out)
            {
                Some(encoded) => fill_entry(out, at, nth, encoded),
                None => {
                    let message = format!(
                        "the {} records of {} do not fit in a message",
                        set.rtype(),
                        ShowName(name)
                    );
                    self.diagnostics.error(&set.place(0), message);
                }
            }
        }

        if flags.has(Flags::ALIAS)
            && let Some(alias) = owner.set(RecordType::ALIAS)
        {
            self.aliases.extend(alias_record(
                name,
                alias.ttl(),
                alias.rdatas().next(),
                self.number,
            ));
        }
    }

    fn add_node(&mut self, name: &[u8], flags: Flags, sets: u8) -> u32 {
        self.has_wildcards |= is_wildcard(name);
        let FileImage { index, octets, .. } = &mut self.file;
        let at = push_node(octets, name, flags, sets);
        add_to_index(index, octets, at);
        at
    }

    fn find(&self, name: &[u8]) -> Option<Node<'_>> {
        self.file.find(name, self.number)
    }

    /// The names between this one and the apex, from the bottom up.
    fn between<'n>(&self, name: &'n [u8]) -> impl Iterator<Item = &'n [u8]> + use<'n> {
        let apex_len = self.zone.apex().as_wire().len();
        suffixes(name)
            .skip(1)
            .take_while(move |above| above.len() > apex_len)
    }

    /// Counts a new name as a child of its parent, and makes nodes for the names that exist only
    /// because it lies below them (empty non-terminals, RFC 8499 §7).
    fn fill_above(&mut self, name: &[u8]) {
        for above in self.between(name) {
            let found = self.find(above).map(|node| node.at);
            let at = found.unwrap_or_else(|| self.add_node(above, Flags(0), 0));
            *self.file.children.entry(at).or_default() += 1;
            if found.is_some() {
                break;
            }
        }
    }

    fn service(&mut self, service: &ServiceName<'_>) {
        let name = service.name.as_wire();
        if let Some((message, help)) = self.service_problem(service) {
            let diagnostic = self.diagnostics.error(service.place, message);
            if let Some(help) = help {
                diagnostic.help(help);
            }
            return;
        }

        // A zone that could not be loaded answers no name.
        if self.file.is_vacant {
            return;
        }

        let at = self.find(name).map(|node| node.at).unwrap_or_else(|| {
            let at = self.add_node(name, Flags(0), 0);
            self.fill_above(name);
            at
        });
        link_service(&mut self.file.octets, at, service.service, service.nth);
        self.file.services.push(at);
        for above in self.between(name) {
            if let Some(at) = self.find(above).map(|node| node.at) {
                add_flags(&mut self.file.octets, at, Flags::ABOVE_SERVICE);
            }
        }
    }

    /// Why a service cannot have this name, and the fix.
    fn service_problem(
        &self,
        ServiceName { service, name, .. }: &ServiceName<'_>,
    ) -> Option<(String, Option<&'static str>)> {
        let given = &self.layout.services[service.position()].types;
        let leads = given.contains(&RecordType::CNAME);
        if leads && *name == self.zone.apex() {
            // RFC 2181 §10.1: a CNAME excludes all else, and an apex has a SOA record.
            let help = "give addresses, or an `https` record in alias form: \"0 target.\"";
            return Some((
                format!("{name} is the apex of a zone, which cannot have a CNAME"),
                Some(help),
            ));
        }

        let redirects =
            |node: &Node<'_>| node.flags().has(Flags::DNAME) && node.name() != name.as_wire();
        let nodes = suffixes(name.as_wire()).filter_map(|above| self.find(above));
        if let Some(cover) = nodes.filter(|node| node.is_cut() || redirects(node)).last() {
            let shown = ShowName(cover.name());
            return Some(if cover.is_cut() {
                (
                    format!("{name} lies at or below {shown}, which is delegated"),
                    Some("its name servers answer for it: configure the service there"),
                )
            } else {
                (
                    format!("{name} lies below the DNAME at {shown}"),
                    Some("the DNAME redirects it: choose another name"),
                )
            });
        }

        if self.find(name.as_wire())?.flags().has(Flags::SERVICE) {
            return Some((format!("{name} already belongs to a service"), None));
        }

        let set = self
            .zone
            .find(name.as_wire())?
            .sets()
            .find(|set| excludes(given, set.rtype()))?;
        let help = if leads {
            "delete that record: the service answers with a CNAME, which cannot coexist with other \
             records"
        } else {
            "delete that record: the service provides this type"
        };
        Some((
            format!(
                "{name} has a record of type {} at {}",
                set.rtype(),
                set.place(0)
            ),
            Some(help),
        ))
    }

    /// Compiles a view. The names of services must be linked already.
    fn view(&mut self, view: &ZoneView) {
        let mut index = NameIndex::default();
        let mut names = Vec::new();
        for owner in view.records.owners() {
            let (name, Some(first)) = (owner.name(), owner.sets().next()) else {
                continue;
            };

            if let Some(below) = self
                .layout
                .zone_of(name)
                .filter(|zone| *zone != self.number)
            {
                let below = &self.layout.zones[usize::from(below)].apex;
                self.diagnostics
                    .warn(
                        &first.place(0),
                        format!(
                            "{} lies in the zone {below}, which answers for it",
                            ShowName(name)
                        ),
                    )
                    .help(format!("write it into a view of {below}"));
                continue;
            }

            let common = self.find(name);
            let node = ViewNode::new(
                owner,
                &common.map(|node| sets_of(&node)).unwrap_or_default(),
                common,
                self.layout,
            );
            if node.types() > TYPES_MAX {
                let message = format!(
                    "{} has records of more than {TYPES_MAX} types",
                    ShowName(name)
                );
                self.diagnostics.error(&first.place(0), message);
            }

            let at = node.push(
                &mut self.file.octets,
                name,
                name == self.zone.apex().as_wire(),
            );
            add_to_index(&mut index, &self.file.octets, at);
            names.push(name);
        }

        for name in names {
            self.has_wildcards |= suffixes(name).any(is_wildcard);
            for above in self.between(name) {
                if self.file.find_by(&index, above, self.number).is_none() {
                    let at = push_node(&mut self.file.octets, above, Flags(0), 0);
                    add_to_index(&mut index, &self.file.octets, at);
                }
            }
        }

        self.file.views.push(ViewNames {
            view: view.clone(),
            index,
        });
    }

    fn finish(self) -> ZoneImage {
        let Self {
            zone,
            number,
            mut file,
            mut aliases,
            covers,
            has_wildcards,
            ..
        } = self;
        aliases.sort_by(|one, other| one.name.as_wire().cmp(other.name.as_wire()));
        file.aliases = Arc::new(aliases);
        file.octets.shrink_to_fit();
        let apex = zone.apex().as_wire();
        let apex_sets = file
            .find(apex, number)
            .map(|node| sets_of(&node))
            .unwrap_or_default();
        ZoneImage {
            number,
            apex_len: apex.len(),
            aliases: Arc::clone(&file.aliases),
            file: Arc::new(file),
            changed: NameMap::default(),
            updates: None,
            more_children: NameMap::default(),
            conflicts: NameMap::default(),
            negative: negative(apex, &apex_sets),
            covers,
            has_wildcards,
            is_withheld: false,
            records: zone.len(),
            digest_offset: 0,
            conflicts_digest: 0,
        }
    }
}

fn add_to_index(index: &mut NameIndex, memory: &[u8], at: u32) {
    let hash = |at: u32| hash_name(Node::new(memory, at, 0, false).name());
    index.insert(hash(at), at, hash);
}

pub(super) fn alias_record(
    name: &[u8],
    ttl: u32,
    target: Option<&[u8]>,
    zone: u16,
) -> Option<AliasRecord> {
    Some(AliasRecord {
        name: Name::from_wire(name).ok()?,
        target: Name::from_wire(target?).ok()?,
        ttl,
        zone,
    })
}

/// The SOA record for negative answers, from the sets at the apex. Its TTL is at most the record's
/// last number, the negative TTL (RFC 2308 §3).
pub(super) fn negative(apex: &[u8], sets: &[Rrset]) -> (Vec<u8>, Vec<u8>) {
    let Some(soa) = sets.iter().find(|set| set.rtype == RecordType::SOA) else {
        return Default::default();
    };

    let minimum = soa.records.first().and_then(|rdata| rdata.last_chunk());
    let ttl = soa
        .ttl
        .min(minimum.map_or(0, |octets| u32::from_be_bytes(*octets)));
    let mut records = Vec::new();
    let rdatas = soa.records.iter().map(Vec::as_slice);
    let encoded = Encoder::default().encode(apex, RecordType::SOA, ttl, rdatas, &mut records);
    let tail = records.split_off(encoded.map_or(0, |encoded| usize::from(encoded.records_len)));
    (records, tail)
}

/// The record types that a service provides in any of its regions. Addresses are always included:
/// either the service provides them, or the name has none.
pub(super) fn given_types(service: &Service) -> BTreeSet<RecordType> {
    let given = service
        .answers
        .values()
        .flat_map(Records::sets)
        .map(|(rtype, _)| rtype);
    [RecordType::A, RecordType::AAAA]
        .into_iter()
        .chain(given)
        .collect()
}

/// Whether a zone may have no records of this type at the name of a service that provides the types
/// `given`.
pub(super) fn excludes(given: &BTreeSet<RecordType>, rtype: RecordType) -> bool {
    given.contains(&RecordType::CNAME)
        || given.contains(&rtype)
        || matches!(rtype, RecordType::CNAME | RecordType::ALIAS)
}

/// The location for diagnostics about a whole zone: its SOA record.
pub(super) fn apex_place(zone: &Zone) -> SourceSpan {
    match zone.set(zone.apex().as_wire(), RecordType::SOA) {
        Some(soa) => soa.place(0),
        // The zone could not be loaded.
        None => SourceSpan::whole(&SourceText::new(zone.apex().to_string(), "")),
    }
}
