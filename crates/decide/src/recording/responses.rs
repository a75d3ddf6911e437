//! Lists the responses that a recorded pick gave. It follows the rules of [`pointsman_table::Compiler`].

use pointsman_base::Prefix;
use pointsman_config::StickyPrefix;
use pointsman_region::Portion;
use pointsman_table::{bound_candidate, rank_of};

use super::frame::{Definition, Pick, Site};
use super::view::{Response, ResponseKind};

/// What a pick is read with.
pub(super) struct Responder<'a> {
    pub site: &'a Site,
    pub definition: &'a Definition,
    pub client: Option<Prefix>,
}

impl Responder<'_> {
    /// The possible responses. A pick without any records is replaced by all regions, and then by SERVFAIL.
    pub fn responses(&self, pick: &Pick) -> Vec<Response> {
        let all = || Pick::All(self.definition.records.iter().map(|(region, _)| *region).collect());
        let responses = self.given(pick).or_else(|| self.given(&all()));
        responses.unwrap_or_else(|| empty(ResponseKind::Servfail))
    }

    /// `None` if the pick has no records to give.
    fn given(&self, pick: &Pick) -> Option<Vec<Response>> {
        match pick {
            Pick::Nodata => Some(empty(ResponseKind::Nodata)),
            Pick::Servfail => Some(empty(ResponseKind::Servfail)),
            Pick::All(regions) => self.together(regions),
            Pick::Lot(parts) => {
                weighted(parts.iter().filter_map(|(pick, share)| Some((*share, self.given(pick)?))).collect())
            }
            Pick::Ranked(parts) => self.ranked(parts),
            Pick::Sticky { among, prefix: (ipv4, ipv6), salt } => {
                let usable = among.iter().filter_map(|(name, weight, pick)| {
                    Some(((*name, *weight), (*weight, self.given(pick)?)))
                });
                let (candidates, parts): (Vec<_>, Vec<_>) = usable.unzip();
                let Some(client) = &self.client else { return weighted(parts) };
                let (prefix, salt) =
                    (StickyPrefix { ipv4: *ipv4, ipv6: *ipv6 }, salt.unwrap_or(self.definition.salt));
                let bound = bound_candidate(&candidates, client, prefix, salt);
                parts.into_iter().nth(bound).map(|(_, responses)| responses)
            }
        }
    }

    fn ranked(&self, parts: &[(Portion, Pick)]) -> Option<Vec<Response>> {
        let given = parts.iter().filter_map(|(end, pick)| Some((end.ranks(), self.given(pick)?)));
        let mut parts: Vec<_> = given.collect();
        parts.last_mut()?.0 = Portion::ALL.ranks();
        if let Some(client) = &self.client {
            return parts.into_iter().find(|(end, _)| rank_of(client) < *end).map(|(_, responses)| responses);
        }
        let mut start = 0;
        let width = |(end, responses): (u16, _)| {
            (end.saturating_sub(std::mem::replace(&mut start, end)).into(), responses)
        };
        weighted(parts.into_iter().map(width).collect())
    }

    fn together(&self, regions: &[usize]) -> Option<Vec<Response>> {
        let given = self.definition.records.iter();
        let given = given.filter(|(region, records)| regions.contains(region) && !records.is_empty());
        let each = given.filter_map(|(region, records)| {
            let regions = vec![self.site.regions.get(*region)?.name.clone()];
            Some(Response { percent: 100.0, kind: ResponseKind::Records, regions, records: records.clone() })
        });
        let each: Vec<Response> = each.collect();
        // A name can have only one CNAME, so one region is drawn.
        let is_cname = |record: &String| record.split(' ').next() == Some("CNAME");
        if each.iter().flat_map(|response| &response.records).any(is_cname) {
            return weighted(each.into_iter().map(|response| (1, vec![response])).collect());
        }
        let united = each.into_iter().reduce(|mut all, mut next| {
            next.records.retain(|record| !all.records.contains(record));
            all.regions.append(&mut next.regions);
            all.records.append(&mut next.records);
            all
        });
        united.map(|response| vec![response])
    }
}

fn empty(kind: ResponseKind) -> Vec<Response> {
    vec![Response { percent: 100.0, kind, regions: Vec::new(), records: Vec::new() }]
}

fn weighted(parts: Vec<(u32, Vec<Response>)>) -> Option<Vec<Response>> {
    let total: f64 = parts.iter().map(|(share, _)| f64::from(*share)).sum();
    let scaled = parts.into_iter().flat_map(|(share, responses)| {
        let scale = move |it: Response| Response { percent: it.percent * f64::from(share) / total, ..it };
        responses.into_iter().map(scale)
    });
    Some(scaled.collect()).filter(|all: &Vec<Response>| !all.is_empty())
}
