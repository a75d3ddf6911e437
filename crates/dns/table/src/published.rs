//! The table: everything that answering a query needs, immutable, and replaced as a whole.

use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Generation, Index, ServiceId};
use pointsman_policy::Note;
use pointsman_transfer::Zones;

use super::answers::Answers;
use super::dns_runtime::DnsRuntime;
use super::image::Image;
use super::signed::{Signed, SignedPart};
use super::views::Viewers;

/// Everything that answering a query needs. Each flip makes a new table, which shares the image and
/// the answers of all unchanged services with the one before.
#[derive(Clone, Debug)]
pub struct Table {
    generation: Generation,
    image: Arc<Image>,
    answers: Vec<Answers>,
    zones: Arc<Zones>,
    dns_runtime: Arc<DnsRuntime>,
    notes: Vec<Note>,
    signed: Option<Arc<Signed>>,
    unions: Vec<Option<Arc<SignedPart>>>,
    viewers: Option<Arc<Viewers>>,
}

impl Table {
    /// Creates a table. `answers` are those of the services that the image was built with, in the
    /// order of their ids. A service without answers gets SERVFAIL.
    pub fn new(generation: Generation, image: Arc<Image>, answers: Vec<Answers>) -> Self {
        Self {
            generation,
            image,
            answers,
            signed: None,
            unions: Vec::new(),
            dns_runtime: Arc::default(),
            notes: Vec::new(),
            zones: Arc::default(),
            viewers: None,
        }
    }

    /// Sets which clients see views of zones; by default, none does.
    #[must_use]
    pub fn with_viewers(self, viewers: Option<Arc<Viewers>>) -> Self {
        Self { viewers, ..self }
    }

    /// Which clients see views of zones.
    pub fn viewers(&self) -> Option<&Arc<Viewers>> {
        self.viewers.as_ref()
    }

    /// The labels by which a client sees views of zones.
    #[inline]
    pub fn labels(&self, client: IpAddr) -> &[Arc<str>] {
        self.viewers
            .as_ref()
            .map_or(&[], |viewers| viewers.labels(client))
    }

    /// Sets what secondary servers may fetch of each zone; by default, nothing.
    #[must_use]
    pub fn with_zones(self, zones: Arc<Zones>) -> Self {
        Self { zones, ..self }
    }

    /// What secondary servers may fetch of each zone.
    #[inline]
    pub fn zones(&self) -> &Arc<Zones> {
        &self.zones
    }

    /// Sets the DNS options. By default, answers contain nothing optional, and no client is
    /// limited.
    #[must_use]
    pub fn with_dns_runtime(self, dns_runtime: Arc<DnsRuntime>) -> Self {
        Self {
            dns_runtime,
            ..self
        }
    }

    /// Sets the notes on unusual states of services, in the order of the services.
    #[must_use]
    pub fn with_notes(self, notes: Vec<Note>) -> Self {
        Self { notes, ..self }
    }

    /// The unusual state, if any, that a service's answers result from.
    #[inline]
    pub fn note(&self, service: ServiceId) -> Note {
        self.notes
            .get(service.position())
            .copied()
            .unwrap_or_default()
    }

    /// The DNS options.
    #[inline]
    pub fn dns_runtime(&self) -> &DnsRuntime {
        &self.dns_runtime
    }

    /// Adds the signatures: those made for this image, and those over sets that combine regions,
    /// for each service in order.
    #[must_use]
    pub fn with_signatures(
        mut self,
        signed: Arc<Signed>,
        unions: Vec<Option<Arc<SignedPart>>>,
    ) -> Self {
        self.signed = Some(signed);
        self.unions = unions;
        self
    }

    /// The signatures; `None` if no zone is signed.
    #[inline]
    pub fn signed(&self) -> Option<&Signed> {
        self.signed.as_deref()
    }

    /// The signatures over those sets of a service that combine regions.
    #[inline]
    pub fn unions(&self, service: ServiceId) -> Option<&SignedPart> {
        self.unions.get(service.position())?.as_deref()
    }

    /// The table's number.
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// The static part: the zones' names and records.
    #[inline]
    pub fn image(&self) -> &Arc<Image> {
        &self.image
    }

    /// What a service answers.
    #[inline]
    pub fn answers(&self, service: ServiceId) -> Option<&Answers> {
        self.answers.get(service.position())
    }

    /// The answers of all services, in order, for making the next table.
    pub fn all_answers(&self) -> &[Answers] {
        &self.answers
    }
}
