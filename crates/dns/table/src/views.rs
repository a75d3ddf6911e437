//! Views: records of a zone that some clients get in place of the common ones.
//!
//! A view has nodes of its own for the names that differ, and an index that leads to them; all
//! other names use the common nodes. So a view costs memory only for what it changes, and clients
//! without one are answered as if there were none. A client's views follow from the address that
//! its query comes from. EDNS Client Subnet is ignored, because any client can claim any subnet.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Index as _, Prefix, ServiceId};
use pointsman_geo::{Classes, ClassesError, GeoWorld};
use pointsman_update::Rrset;
use pointsman_wire::RecordType;
use pointsman_zone::{Owner, ZoneView};

use super::found::Found;
use super::image::{Image, Layout};
use super::node::{Flags, Node, add_flags, link_service, push_whole};
use super::set::Set;
use super::zone::ZoneImage;

/// Which clients see which views.
#[derive(Debug)]
pub struct Viewers {
    classes: Classes,
    /// By class: those of the views' labels that its clients have.
    labels: Vec<Vec<Arc<str>>>,
}

impl Viewers {
    /// Sorts clients by the labels that views have; `None` if no client has one.
    ///
    /// # Errors
    /// Too many networks.
    pub fn new(
        views: &BTreeSet<&str>,
        world: &GeoWorld,
    ) -> Result<Option<Arc<Self>>, ClassesError> {
        if views.is_empty() {
            return Ok(None);
        }

        let (classes, labels) = Classes::build(world, |facts| {
            facts
                .networks
                .iter()
                .filter(|label| views.contains(&***label))
                .cloned()
                .collect::<Vec<_>>()
        })?;
        Ok(labels
            .iter()
            .any(|labels| !labels.is_empty())
            .then(|| Arc::new(Self { classes, labels })))
    }

    /// The labels of a client's network.
    pub fn labels(&self, client: IpAddr) -> &[Arc<str>] {
        let class = self.classes.lookup(&Prefix::host(client));
        self.labels
            .get(usize::from(class.number))
            .map_or(&[], Vec::as_slice)
    }
}

/// The node that a view has for a name, before it is compiled.
pub(super) struct ViewNode {
    sets: Vec<Rrset>,
    /// The service that still answers for the name, and the name's position among the service's
    /// names.
    service: Option<(ServiceId, usize)>,
    /// Whether the zone's ALIAS record still gives the name's addresses.
    keeps_alias: bool,
}

impl ViewNode {
    /// Combines a view's sets at a name with the zone's: `common`, which are those of `node`.
    pub(super) fn new(
        own: Owner<'_>,
        common: &[Rrset],
        node: Option<Node<'_>>,
        layout: &Layout,
    ) -> Self {
        let has = |rtype: RecordType| own.set(rtype).is_some();

        // A CNAME cannot coexist with other records (RFC 1034 §3.6.2). A CNAME in the view replaces
        // all common records, and any record in the view replaces a common CNAME.
        let leads = has(RecordType::CNAME);
        let stays = |set: &&Rrset| {
            !leads && !matches!(set.rtype, RecordType::CNAME | RecordType::ALIAS) && !has(set.rtype)
        };
        let owned = own.sets().map(|set| Rrset {
            rtype: set.rtype(),
            ttl: set.ttl(),
            records: set.rdatas().map(<[u8]>::to_vec).collect(),
        });
        let mut sets: Vec<Rrset> = owned.chain(common.iter().filter(stays).cloned()).collect();
        sets.sort_by_key(|set| set.rtype);

        // Records of a type that a service gives replace the service.
        let service = node
            .and_then(|node| Some((node.service()?, node.service_name())))
            .filter(|(service, _)| {
                let given = &layout.services[service.position()].types;
                !leads
                    && !given.contains(&RecordType::CNAME)
                    && !given.iter().any(|rtype| has(*rtype))
            });
        let is_alias = node.is_some_and(|node| node.flags().has(Flags::ALIAS));
        Self {
            sets,
            service,
            keeps_alias: is_alias && !leads && !has(RecordType::A) && !has(RecordType::AAAA),
        }
    }

    /// Number of record types.
    pub(super) fn types(&self) -> usize {
        self.sets.len()
    }

    /// Appends the node, and returns its offset.
    pub(super) fn push(&self, memory: &mut Vec<u8>, name: &[u8], at_apex: bool) -> u32 {
        let at = push_whole(memory, name, at_apex, &self.sets);
        if let Some((service, nth)) = self.service {
            link_service(memory, at, service, nth);
        }
        add_flags(memory, at, if self.keeps_alias { Flags::ALIAS } else { 0 });
        at
    }
}

impl ZoneImage {
    /// The position of the first view that is for clients with one of these labels.
    #[inline]
    pub(super) fn view(&self, labels: &[Arc<str>]) -> Option<usize> {
        if labels.is_empty() {
            return None;
        }
        self.file
            .views
            .iter()
            .position(|names| labels.contains(&names.view.label))
    }
}

impl Image {
    /// The views of a zone.
    pub fn views(&self, zone: u16) -> impl Iterator<Item = &ZoneView> {
        self.numbered(zone)
            .into_iter()
            .flat_map(|zone| &zone.file.views)
            .map(|names| &names.view)
    }

    /// The label of the view that answers for a name in place of the zone or its service, for a
    /// client with these labels.
    pub fn answering_view(&self, labels: &[Arc<str>], name: &[u8]) -> Option<&str> {
        let zone = self.zone_of(name)?;
        let label = &zone.file.views.get(zone.view(labels)?)?.view.label;
        let is_replaced = match (
            self.locate_for(labels, name, false),
            self.locate(name, false),
        ) {
            (Found::Node(own), Found::Node(common)) => {
                self.service_at(&own) != self.service_at(&common)
            }
            (_, common) => matches!(common, Found::Node(_)),
        };

        is_replaced.then_some(label)
    }

    /// The node that a view has for the target of a node's ALIAS record, if it has addresses.
    pub fn alias_target_in_view(&self, labels: &[Arc<str>], node: &Node<'_>) -> Option<Node<'_>> {
        if labels.is_empty() || !node.flags().has(Flags::ALIAS) {
            return None;
        }

        let target = self
            .aliases()
            .get(self.alias_position(node)?)?
            .target
            .as_wire();
        let Found::Node(own) = self.locate_for(labels, target, false) else {
            return None;
        };

        let is_common =
            matches!(self.locate(target, false), Found::Node(common) if common.id() == own.id());
        let is_address = |set: Set<'_>| matches!(set.rtype, RecordType::A | RecordType::AAAA);
        (!is_common && own.sets().any(is_address)).then_some(own)
    }
}
