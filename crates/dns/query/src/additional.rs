//! Fills the additional section with records at the names that an answer refers to, because
//! resolvers ask for these next. Only whole record sets are added, as far as they fit.

use pointsman_table::{Answers, Drawn, Node, Set, Variant};
use pointsman_wire::{NAME_OCTETS_MAX, RecordType};

use super::reply::{Owner, Section};
use super::walk::Walk;

/// Number of targets that records are added for. Records of more targets would not fit anyway.
const TARGETS_MAX: usize = 16;

/// A record set in the reply that refers to other names, its targets.
pub(super) struct Origin<'s, 't> {
    /// The node that the set belongs to.
    pub(super) node: &'s Node<'t>,
    pub(super) set: &'s Set<'t>,
    /// Offset of the set in the reply.
    pub(super) at: usize,
    /// What was drawn for the answer, if the set comes from a service.
    pub(super) drawn: Option<Variant<'t>>,
}

/// The record sets that a service provides at a target.
struct Given<'t> {
    answers: &'t Answers,
    /// `None` if the sets must not appear in the additional section.
    drawn: Option<Variant<'t>>,
}

impl<'t> Walk<'_, '_, 't> {
    /// Adds records for the targets of a set.
    #[inline]
    pub(super) fn add_targets(&mut self, origin: Origin<'_, 't>) {
        if origin.set.rtype.target_at().is_some() {
            self.add_each_target(origin);
        }
    }

    fn add_each_target(&mut self, origin: Origin<'_, 't>) {
        let Origin { node, set, .. } = origin;
        let image = self.table.image();
        let labels = self.labels;

        // The addresses of a zone's own name servers are needed even if they lie below a
        // delegation.
        let glue_of = (set.rtype == RecordType::NS).then_some(node.zone());
        let mut buffer = [0; NAME_OCTETS_MAX];
        let targets = set.targets().filter_map(|at| {
            if set.is_own_target(at) {
                Some((at, *node))
            } else {
                Some((
                    at,
                    image.target(labels, set.name_at(at, node.name(), &mut buffer)?, glue_of)?,
                ))
            }
        });
        let mut added = [0; TARGETS_MAX];
        for (nth, (at, target)) in targets.take(TARGETS_MAX).enumerate() {
            if added.contains(&target.id()) {
                continue;
            }
            if let Some(slot) = added.get_mut(nth) {
                *slot = target.id();
            }
            if self.add_target(&origin, &target, at).is_none() {
                return;
            }
        }
    }

    /// Adds the records of one target; `None` if one of the sets does not fit.
    fn add_target(&mut self, origin: &Origin<'_, 't>, target: &Node<'t>, at: usize) -> Option<()> {
        // A target that equals the owner name is the name that was asked for. With a wildcard, that
        // is not the node's name.
        let own = origin.set.is_own_target(at).then_some(self.owner);
        let at = origin.at + at;
        let given = if origin.set.rtype.is_binding() {
            self.given(origin, target)
        } else {
            None
        };
        for rtype in origin.set.rtype.additional_types() {
            if *rtype == origin.set.rtype && target.id() == origin.node.id() {
                // This set is the answer itself, and no set may appear twice in a message.
                continue;
            }

            let before = self.reply.mark();
            let added = match given.as_ref().filter(|given| given.answers.gives(*rtype)) {
                Some(given) => {
                    let Some((id, set)) = given.drawn.and_then(|drawn| drawn.set(*rtype)) else {
                        continue;
                    };

                    let owner = own.unwrap_or(Owner { at, end: at });
                    let put = self.reply.put_set(Section::Additional, &set, owner);
                    put.and_then(|_| {
                        self.add_service_signatures(Section::Additional, target, id, &set, owner)
                            .ok()
                    })
                }
                None => match (target.set(*rtype), own) {
                    (None, _) => continue,
                    (Some(set), None) => self.add_set(target, &set, at),
                    (Some(set), Some(owner)) => {
                        let put = self.reply.put_set(Section::Additional, &set, owner);
                        put.and_then(|_| {
                            self.add_signatures(Section::Additional, target, &set, owner)
                                .ok()
                        })
                    }
                },
            };

            if added.is_none() {
                self.reply.go_back(before);
                return None;
            }
        }

        Some(())
    }

    /// What the service at a target answers this time; `None` if there is no service. Resolvers
    /// cache the additional section for all their clients, so records that were chosen for the
    /// network of one client are left out (RFC 9460 §4.4).
    fn given(&mut self, origin: &Origin<'_, 't>, target: &Node<'t>) -> Option<Given<'t>> {
        let answers = self.table.answers(self.table.image().service_at(target)?)?;
        let (drawn, scope) = match origin.drawn {
            // The same draw as for the answer, so that both come from the same region.
            Some(drawn) if target.id() == origin.node.id() => (Some(drawn), self.scope),
            _ => match answers.draw(&self.client, self.rng) {
                (Drawn::Sets(drawn), scope) => (Some(drawn), scope),
                (Drawn::Nodata | Drawn::Servfail, scope) => (None, scope),
            },
        };

        Some(Given {
            answers,
            drawn: if scope == 0 { drawn } else { None },
        })
    }

    /// Adds the addresses of the name server whose name is at offset `at` of the reply; `None` if
    /// one of the address families does not fit.
    pub(super) fn add_addresses(&mut self, node: &Node<'t>, at: usize) -> Option<()> {
        for rtype in [RecordType::A, RecordType::AAAA] {
            let Some(set) = node.set(rtype) else { continue };
            let before = self.reply.mark();
            if self.add_set(node, &set, at).is_none() {
                self.reply.go_back(before);
                return None;
            }
        }
        Some(())
    }

    fn add_set(&mut self, node: &Node<'t>, set: &Set<'t>, at: usize) -> Option<()> {
        self.reply.put_glue(set, at, node.name())?;
        self.add_glue_signatures(node, set.rtype, at)
    }
}
