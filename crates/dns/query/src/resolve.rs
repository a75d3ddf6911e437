//! Finds the records that answer a question (RFC 1034 §4.3.2).

use std::net::IpAddr;

use pointsman_base::ServiceId;
use pointsman_config::RateLimit;
use pointsman_table::{Answers, Client, Drawn, Found, Node, Set, SetId, Table, Variant};
use pointsman_wire::{NAME_OCTETS_MAX, Question, Rcode, RecordType, is_at_or_under};

use super::additional::Origin;
use super::counts::Counter;
use super::dnssec::Denied;
use super::explain::Explanation;
use super::limit::Kind;
use super::reply::{LINKS_MAX, Owner, Reply, Section};
use super::stop::{Outcome, Stop};
use super::walk::Walk;
use super::worker_state::WorkerState;

/// Fills a reply. `limit` is the rate limit that applies to the client, if there is one.
#[inline]
pub(super) fn resolve(
    reply: &mut Reply<'_>,
    question: &Question<'_>,
    table: &Table,
    client: IpAddr,
    limit: Option<&RateLimit>,
    worker: &mut WorkerState,
) -> Outcome {
    let client = Client {
        address: client,
        subnet: reply.subnet().map(|subnet| subnet.prefix),
    };
    let WorkerState {
        rng,
        counts,
        tally,
        signer,
        now,
        limiter,
        is_update: _,
    } = worker;
    let mut name = [0; NAME_OCTETS_MAX];
    let Some(lowered) = name.get_mut(..question.name.len()) else {
        return Ok(());
    };

    lowered.copy_from_slice(question.name);
    lowered.make_ascii_lowercase();
    let signed = if reply.wants_signatures() {
        table.signed()
    } else {
        None
    };
    if signed.is_some() {
        signer.set_time(*now, table.dns_runtime().dns_options.signatures_per_second);
    }

    let mut walk = Walk {
        signed,
        signer,
        limit: limit.map(|rules| (&*limiter, rules, *now)),
        owner: reply.question(),
        reply,
        table,
        labels: table.labels(client.address),
        client,
        scope: 0,
        rng,
        counts,
        tally,
        rtype: question.rtype,
        name: &mut name,
        links: 0,
        dnames: [0; LINKS_MAX],
    };
    walk.follow()
}

impl<'t> Walk<'_, '_, 't> {
    #[inline]
    fn follow(&mut self) -> Outcome {
        match self.locate() {
            Found::Elsewhere => {
                self.reply.set_rcode(Rcode::REFUSED);
                self.reply.explain(Explanation::NotAuthoritative);
                return Ok(());
            }
            // The zone could not be loaded. REFUSED or a denial would be false, and resolvers would
            // act on it.
            Found::Vacant => {
                self.reply.fail(Rcode::SERVFAIL);
                self.reply.explain(Explanation::Vacant);
                return Ok(());
            }
            Found::Cut(cut) => {
                self.reply.set_about(Kind::Referral, cut.tag());
                return self.refer(&cut);
            }
            found => {
                self.reply.set_authoritative();
                match &found {
                    Found::Node(node) | Found::Dname(node) => {
                        self.reply.set_about(Kind::Name, node.tag());
                    }
                    Found::Missing(apex) => self.reply.set_about(Kind::Absent, apex.tag()),
                    Found::Cut(_) | Found::Vacant | Found::Elsewhere => {}
                }

                if self.step(found)? {
                    return Ok(());
                }
            }
        }
        self.chain()
    }

    /// Follows a chain of CNAMEs after its first link.
    #[inline(never)]
    fn chain(&mut self) -> Outcome {
        let mut before = [self.reply.question(); LINKS_MAX + 1];
        loop {
            let name = self.reply.name(self.owner);
            let (passed, free) = before.split_at_mut(self.links);
            if passed
                .iter()
                .any(|owner| self.reply.name(*owner).eq_ignore_ascii_case(name))
            {
                // The chain is a loop: stop here.
                return Ok(());
            }

            if let Some(here) = free.first_mut() {
                *here = self.owner;
            }

            match self.locate() {
                // Other servers answer the rest. For a zone that could not be loaded, the resolver
                // gets the error when it asks for that name.
                Found::Elsewhere | Found::Vacant => return Ok(()),
                Found::Cut(cut) => return self.refer(&cut),
                found => {
                    if self.step(found)? {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Whether the rate limit will withhold this answer. Then it is not signed, so that random
    /// names, asked for with forged source addresses, do not use up the budget for everybody's
    /// signatures.
    pub(super) fn is_withheld(&self) -> bool {
        self.limit.is_some_and(|(limiter, rules, now)| {
            limiter.withholds(rules, self.client.address, self.reply.about(), now)
        })
    }

    #[inline]
    fn locate(&self) -> Found<'t> {
        let len = self.owner.end - self.owner.at;
        let name = self.name.get(..len).unwrap_or_default();
        let above_cuts = self.rtype == RecordType::DS;
        self.table.image().locate_for(self.labels, name, above_cuts)
    }

    /// Answers for one name. Returns `false` if the answer leads to another name.
    #[inline]
    fn step(&mut self, found: Found<'t>) -> Result<bool, Stop> {
        match found {
            Found::Node(node) => self.node(&node),
            Found::Missing(apex) => {
                self.reply.set_rcode(Rcode::NXDOMAIN);
                self.deny(&apex, u32::MAX, Denied::Name).map(|()| true)
            }
            Found::Dname(node) => self.redirect(&node),
            Found::Cut(_) | Found::Vacant | Found::Elsewhere => Ok(true),
        }
    }

    #[inline]
    fn node(&mut self, node: &Node<'t>) -> Result<bool, Stop> {
        if let Some(service) = self.table.image().service_at(node) {
            if !self.labels.is_empty() && self.alias_in_view(node, service)? {
                return Ok(true);
            }
            match self.table.answers(service) {
                Some(answers) if answers.gives(self.rtype) => {
                    if let Some(explanation) = Explanation::of(self.table.note(service)) {
                        self.reply.explain(explanation);
                    }
                    return self.service(node, service, answers);
                }
                Some(_) => {}
                None => {
                    self.reply.fail(Rcode::SERVFAIL);
                    return Ok(true);
                }
            }
        }
        match node.set(self.rtype) {
            Some(set) => self.put(node, &set),
            None => self.other(node),
        }
    }

    /// Answers for an ALIAS record whose target has other addresses in the client's view. Returns
    /// whether it did.
    #[inline(never)]
    fn alias_in_view(&mut self, node: &Node<'t>, service: ServiceId) -> Result<bool, Stop> {
        let is_address = matches!(self.rtype, RecordType::A | RecordType::AAAA);
        let target = if is_address {
            self.table.image().alias_target_in_view(self.labels, node)
        } else {
            None
        };
        let Some(target) = target else {
            return Ok(false);
        };

        let ttl = self.table.answers(service).map_or(0, Answers::ttl);
        let Some(set) = target.set(self.rtype) else {
            return self.nodata(node, ttl);
        };

        self.put_borrowed(node, &target, &set, ttl).map(|()| true)
    }

    /// Answers from a service. If the drawn region has no records of the type, the negative TTL is
    /// capped at the service's TTL, so that it does not outlive a flip.
    #[inline]
    fn service(
        &mut self,
        node: &Node<'t>,
        service: ServiceId,
        answers: &'t Answers,
    ) -> Result<bool, Stop> {
        self.counts.add(Counter::Dynamic);
        let is_any = self.rtype == RecordType::ANY;
        let static_set = if is_any {
            node.sets().next()
        } else {
            node.set(self.rtype)
        };
        let (drawn, scope) = answers.draw(&self.client, self.rng);
        if scope > self.scope {
            self.scope = scope;
            self.reply.set_scope(scope);
        }

        match drawn {
            Drawn::Sets(variant) => {
                let asked = if is_any {
                    variant.sets().next()
                } else {
                    variant.set(self.rtype)
                };
                if let Some((id, set)) = asked {
                    self.tally.note(service, &variant, set.rtype);
                    return self.put_drawn(node, id, &set, variant);
                }

                if let Some((id, cname)) = variant.set(RecordType::CNAME) {
                    // A chain that is too long ends without this record.
                    let has_ended = self.follow_cname(node, &cname, Some(id))?;
                    if !has_ended {
                        self.tally.note(service, &variant, RecordType::CNAME);
                    }
                    return Ok(has_ended);
                }
            }
            Drawn::Servfail if static_set.is_none() => {
                self.reply.fail(Rcode::SERVFAIL);
                return Ok(true);
            }
            Drawn::Servfail | Drawn::Nodata => {}
        }

        match static_set {
            Some(set) => self.put(node, &set),
            None => self.nodata(node, answers.ttl()),
        }
    }

    /// Puts one of the drawn sets of a service into the answer.
    #[inline]
    fn put_drawn(
        &mut self,
        node: &Node<'t>,
        id: SetId,
        set: &Set<'t>,
        drawn: Variant<'t>,
    ) -> Result<bool, Stop> {
        if matches!(set.rtype, RecordType::A | RecordType::AAAA) {
            self.reply
                .put_addresses(set, self.owner, self.rng)
                .ok_or(Stop::Truncated)?;
            self.add_service_signatures(Section::Answer, node, id, set, self.owner)?;
        } else {
            let at = self
                .reply
                .put_set(Section::Answer, set, self.owner)
                .ok_or(Stop::Truncated)?;
            self.add_service_signatures(Section::Answer, node, id, set, self.owner)?;
            self.add_targets(Origin {
                node,
                set,
                at,
                drawn: Some(drawn),
            });
        }
        Ok(true)
    }

    /// Answers for a name that has no records of the type in question.
    fn other(&mut self, node: &Node<'t>) -> Result<bool, Stop> {
        if self.rtype == RecordType::ANY
            && let Some(set) = node.sets().next()
        {
            // One of the sets at the name is enough (RFC 8482 §4.1).
            return self.put(node, &set);
        }

        if let Some(signed) = self.table.signed()
            && self.put_own(signed, node)?
        {
            return Ok(true);
        }

        if node.has_cname()
            && let Some(cname) = node.set(RecordType::CNAME)
        {
            return self.follow_cname(node, &cname, None);
        }

        self.nodata(node, u32::MAX)
    }

    /// Puts a set into the answer, and the addresses of its targets if there is room.
    #[inline]
    fn put(&mut self, node: &Node<'t>, set: &Set<'t>) -> Result<bool, Stop> {
        if matches!(set.rtype, RecordType::A | RecordType::AAAA) {
            self.reply
                .put_addresses(set, self.owner, self.rng)
                .ok_or(Stop::Truncated)?;
            self.add_signatures(Section::Answer, node, set, self.owner)?;
        } else if set.rtype == RecordType::DNAME
            && self.dnames.contains(&node.id())
            && !self.is_expanded(node)
        {
            // This DNAME led here, so it is in the answer already, and no set may appear twice in a
            // message. If a wildcard matched the name, the set there is a different one.
            return Ok(true);
        } else {
            let at = self
                .reply
                .put_set(Section::Answer, set, self.owner)
                .ok_or(Stop::Truncated)?;
            self.add_signatures(Section::Answer, node, set, self.owner)?;
            if set.rtype == RecordType::SOA {
                self.renumber(node.zone(), set, at);
            }

            self.add_targets(Origin {
                node,
                set,
                at,
                drawn: None,
            });
        }
        Ok(true)
    }

    /// Follows a CNAME record, which comes from the zone or from a service.
    fn follow_cname(
        &mut self,
        node: &Node<'t>,
        cname: &Set<'t>,
        drawn: Option<SetId>,
    ) -> Result<bool, Stop> {
        if self.is_long() {
            return Ok(true);
        }

        let at = self
            .reply
            .put_set(Section::Answer, cname, self.owner)
            .ok_or(Stop::Truncated)?;
        let target = cname.first_data();
        let start = at + cname.records.len() - target.len();
        match drawn {
            Some(id) => {
                self.add_service_signatures(Section::Answer, node, id, cname, self.owner)?;
            }
            None => self.add_signatures(Section::Answer, node, cname, self.owner)?,
        }

        self.go_to(
            Owner {
                at: start,
                end: start + target.len(),
            },
            &[],
            target,
        );
        Ok(false)
    }

    /// Follows a DNAME record above the name (RFC 6672 §3.2).
    fn redirect(&mut self, node: &Node<'t>) -> Result<bool, Stop> {
        let Some(dname) = node.set(RecordType::DNAME) else {
            return Ok(true);
        };
        if self.is_long() {
            return Ok(true);
        }

        let above = self.owner.ancestor(node.name().len());

        // A chain whose names grow with each turn passes the same DNAME again, but no set may
        // appear twice in a message.
        if !self.dnames.contains(&node.id()) {
            self.reply
                .put_set(Section::Answer, &dname, above)
                .ok_or(Stop::Truncated)?;
            self.add_signatures(Section::Answer, node, &dname, above)?;
            if let Some(slot) = self.dnames.get_mut(self.links - 1) {
                *slot = node.id();
            }
        }

        let target = dname.first_data();
        let mut prefix = [0; NAME_OCTETS_MAX];
        let prefix_len = above.at - self.owner.at;
        if prefix_len + target.len() > NAME_OCTETS_MAX {
            self.reply.set_rcode(Rcode::YXDOMAIN);
            return Ok(true);
        }
        let Some(prefix) = prefix.get_mut(..prefix_len) else {
            return Ok(true);
        };

        prefix.copy_from_slice(self.reply.name(Owner {
            at: self.owner.at,
            end: above.at,
        }));
        let owner = self
            .reply
            .put_cname(self.owner, dname.ttl(), prefix, target)
            .ok_or(Stop::Truncated)?;

        // The synthesised CNAME may be what was asked for.
        if matches!(self.rtype, RecordType::CNAME | RecordType::ANY) {
            return Ok(true);
        }

        prefix.make_ascii_lowercase();
        self.go_to(owner, prefix, target);
        Ok(false)
    }

    /// Continues with the name at `owner`, which consists of `prefix` and `rest`, both in lower
    /// case.
    fn go_to(&mut self, owner: Owner, prefix: &[u8], rest: &[u8]) {
        if let Some((front, back)) = self.name.split_at_mut_checked(prefix.len())
            && let Some(back) = back.get_mut(..rest.len())
        {
            front.copy_from_slice(prefix);
            back.copy_from_slice(rest);
            self.owner = owner;
        }
    }

    /// Counts one more link, and returns whether the chain exceeds `LINKS_MAX`. The resolver
    /// follows the rest.
    fn is_long(&mut self) -> bool {
        self.links += 1;
        self.links > LINKS_MAX
    }

    fn nodata(&mut self, node: &Node<'t>, ttl_max: u32) -> Result<bool, Stop> {
        self.counts.add(Counter::Nodata);
        match self.table.image().apex(node) {
            Some(apex) => self
                .deny(&apex, ttl_max, Denied::Type(*node))
                .map(|()| true),
            None => Ok(true),
        }
    }

    /// Corrects the serial of an SOA record, if this server counts the zone's versions itself. The
    /// image has only the serial of the zone file.
    #[inline]
    pub(super) fn renumber(&mut self, zone: u16, soa: &Set<'t>, at: usize) {
        if let Some(serial) = self.table.zones().moved_serial(zone) {
            // The serial is the first of the five numbers at the end of the record.
            self.reply.patch(
                at + soa.records.len().saturating_sub(20),
                &serial.0.to_be_bytes(),
            );
        }
    }

    /// Refers the client to the name servers of a delegated zone. If the addresses of servers
    /// within that zone do not all fit, the reply is truncated (RFC 9471 §3.1); other addresses are
    /// added as far as they fit (§3.2).
    #[inline(never)]
    fn refer(&mut self, cut: &Node<'t>) -> Outcome {
        self.counts.add(Counter::Referral);
        let Some(ns) = cut.set(RecordType::NS) else {
            return Ok(());
        };

        let owner = self.owner.ancestor(cut.name().len());
        let at = self
            .reply
            .put_set(Section::Authority, &ns, owner)
            .ok_or(Stop::Truncated)?;
        self.add_delegation_proof(cut, owner)?;
        let image = self.table.image();
        let labels = self.labels;
        let servers = |within: bool| {
            let mut buffer = [0; NAME_OCTETS_MAX];
            ns.targets().filter_map(move |at| {
                let name = ns
                    .name_at(at, cut.name(), &mut buffer)
                    .filter(|name| is_at_or_under(name, cut.name()) == within);
                Some((at, image.target(labels, name?, Some(cut.zone()))?))
            })
        };

        for (target, node) in servers(true) {
            self.add_addresses(&node, at + target)
                .ok_or(Stop::Truncated)?;
        }

        for (target, node) in servers(false) {
            if self.add_addresses(&node, at + target).is_none() {
                break;
            }
        }

        Ok(())
    }
}
