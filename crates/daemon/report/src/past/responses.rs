//! Lists the responses that a recorded pick gave.

use pointsman_base::{Index as _, Prefix, RegionId};
use pointsman_policy::{Offer, Pick};
use pointsman_store_protocol::frame::{self, Definition, Site};
use pointsman_table::{bound_candidate, rank_of};

use super::view::{Response, ResponseKind};

/// What a pick is read with.
pub(super) struct Responder<'a> {
    pub site: &'a Site,
    pub definition: &'a Definition,
    pub client: Option<Prefix>,
}

impl Responder<'_> {
    /// The possible responses.
    pub fn responses(&self, pick: &frame::Pick) -> Vec<Response> {
        let all = self
            .definition
            .records
            .iter()
            .map(|(region, _)| RegionId::from_position(*region));
        let mut pick = pick
            .read(self.definition.salt)
            .answerable(all, &|id| self.offer(id))
            .into_owned();
        if let Some(client) = &self.client {
            pick = for_client(&pick, client);
        }

        match pick {
            Pick::Nodata => vec![self.response(ResponseKind::Nodata, &[], 1.0)],
            Pick::Servfail => vec![self.response(ResponseKind::Servfail, &[], 1.0)],
            pick => {
                let variants = pick.variants().into_iter();
                variants
                    .map(|(regions, share)| self.response(ResponseKind::Records, regions, share))
                    .collect()
            }
        }
    }

    fn offer(&self, region: RegionId) -> Offer {
        let own = self
            .definition
            .records
            .iter()
            .find(|(at, _)| *at == region.position());
        match own
            .map(|(_, records)| records.as_slice())
            .unwrap_or_default()
        {
            [] => Offer::Nothing,
            records if records.iter().any(|record| record.starts_with("CNAME ")) => Offer::Cname,
            _ => Offer::Records,
        }
    }

    fn response(&self, kind: ResponseKind, regions: &[RegionId], share: f64) -> Response {
        let mut response = Response {
            percent: 100.0 * share,
            kind,
            regions: Vec::new(),
            records: Vec::new(),
        };
        let given = self.definition.records.iter();
        for (at, records) in given.filter(|(at, _)| regions.iter().any(|id| id.position() == *at)) {
            response
                .regions
                .extend(self.site.regions.get(*at).map(|region| region.name.clone()));
            let new: Vec<_> = records
                .iter()
                .filter(|it| !response.records.contains(it))
                .cloned()
                .collect();
            response.records.extend(new);
        }

        response
    }
}

/// The part of a pick that one client can get.
fn for_client(pick: &Pick, client: &Prefix) -> Pick {
    let own = match pick {
        Pick::Weighted(parts) => {
            return Pick::Weighted(
                parts
                    .iter()
                    .map(|(part, share)| (for_client(part, client), *share))
                    .collect(),
            );
        }
        Pick::Ranked(parts) => parts
            .iter()
            .find(|(end, _)| rank_of(client) < end.ranks())
            .map(|it| &it.1),
        Pick::Sticky(sticky) => {
            let candidates: Vec<_> = sticky
                .among
                .iter()
                .map(|(name, weight, _)| (*name, *weight))
                .collect();
            sticky
                .among
                .get(bound_candidate(
                    &candidates,
                    client,
                    sticky.prefix,
                    sticky.salt,
                ))
                .map(|it| &it.2)
        }
        Pick::One(_) | Pick::All(_) | Pick::Nodata | Pick::Servfail => None,
    };
    own.map_or_else(|| pick.clone(), |own| for_client(own, client))
}
