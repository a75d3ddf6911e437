//! The orders that drain one address, or one region for one service.

use pointsman_config::SwitchedBy;
use pointsman_order::{Refused, RefusedKind};
use pointsman_policy::{DrainTarget, Override};
use pointsman_routing::places_of;
use pointsman_store_protocol::StateKey;

use crate::traffic::editor::TrafficEditor;
use crate::{Event, Situation};

impl Situation<'_> {
    /// Refuses a drain that would have no effect, here or at another site.
    pub(crate) fn check_drain_target(&self, target: &DrainTarget) -> Result<(), Refused> {
        if let Some((service, _)) = target.place()
            && self.switched_by(service)? == SwitchedBy::Workflow
        {
            let why = format!(
                "`{service}` is switched by workflows, so a drain does not move it: run its \
                 workflow, or dial it"
            );
            return Err(RefusedKind::Invalid.because(why));
        }

        if places_of(&self.setup.config, target).next().is_none() {
            return Err(RefusedKind::NotFound.because(match target.place() {
                Some((service, region)) => {
                    format!("region `{region}` is not in the policy of `{service}`")
                }
                None => format!("no pool has the address {target}"),
            }));
        }

        self.sites
            .map_or(Ok(()), |sites| sites.check_all_read_part_drains())
    }
}

impl TrafficEditor<'_> {
    pub(crate) fn drain_part(&mut self, target: DrainTarget, order: Override) {
        self.storage
            .put_local(StateKey::Drain(target.as_str()), &order);
        self.traffic.set_drain(&target, Some(order.clone()));
        let Override {
            owner,
            reason,
            expires,
            ..
        } = order;
        self.events.push(Event::PartDrained {
            target,
            owner,
            reason,
            expires: expires.at,
        });
    }

    /// `is_ordered`: the drain has not merely expired, so services need not wait for their
    /// failback.
    pub(crate) fn release_part(
        &mut self,
        target: DrainTarget,
        owner: Option<String>,
        reason: String,
        is_ordered: bool,
    ) {
        self.storage.remove_local(StateKey::Drain(target.as_str()));
        self.traffic.set_drain(&target, None);
        if is_ordered {
            self.traffic.release_target(&self.setup.config, &target);
        }

        self.events.push(Event::PartReleased {
            target,
            owner,
            reason,
        });
    }
}
