//! Decides whether an order on traffic or to an execution is accepted. Orders and their previews
//! both ask here.

use std::time::Duration;

use pointsman_base::{Now, Timestamp, show_span};
use pointsman_config::SwitchedBy;
use pointsman_order::{OVERRIDE_SPAN_MAX, Order, OrderKind, Refused, RefusedKind};
use pointsman_workflow::By;

use crate::situation::Situation;
use crate::traffic::editor::may_dial;

impl Situation<'_> {
    /// Returns the order's reason, extended by the guards that it overrides. Changes nothing.
    /// Starts of workflows are checked by `against_start` instead.
    ///
    /// # Errors
    /// Why the order is refused, and what would be accepted.
    pub(crate) fn validate_order(&self, order: &Order, now: Now) -> Result<String, Refused> {
        let view = *self;
        let pass = || {
            // A refusal prints the order, which should not have a flag that it does not need.
            let what = view
                .against_bypass(&order.what)
                .map_or_else(|| order.what.clone(), |_| order.with_implied_flags());
            view.pass(
                &what,
                view.against_order(&order.what, now),
                &order.reason,
                now,
            )
        };

        match &order.what {
            OrderKind::Override {
                region,
                kind,
                expires,
                ..
            } => {
                let id = view.region(region)?;
                expiry(*expires, now)?;

                // A region has at most one override. If this one replaced the other, the other
                // would not return when this one expires.
                if let Some(other) = self
                    .traffic
                    .override_of(id)
                    .filter(|other| other.kind != *kind)
                {
                    return Err(RefusedKind::Conflict.because(format!(
                        "{region} already has an override: {other}; remove it first with \
                         `pointsman region release {region}`"
                    )));
                }

                pass()
            }
            OrderKind::Release { region } => {
                let id = view.region(region)?;
                let is_out = self.traffic.override_of(id).is_some()
                    || self.traffic.held_services(id).next().is_some();

                // Another site may hold it.
                let elsewhere = self.sites.is_some() && self.setup.config.sites.len() > 1;

                // Runbooks end a failback with this order, although a routine move begins no
                // cooldown.
                let was_left = self.was_left_recently(id, now.wall);
                let mut places = self
                    .traffic
                    .drains()
                    .keys()
                    .filter_map(|target| target.place());
                if let Some((service, _)) =
                    places.find(|(_, of)| of == region && !is_out && !elsewhere && !was_left)
                {
                    return Err(Refused::conflict(format!(
                        "{region} is drained only for {service}: add `--service {service}`"
                    )));
                }

                if !is_out && !elsewhere && !was_left {
                    return Err(RefusedKind::Conflict.because(format!(
                        "nothing to release: {region} has no override and no cooldown, and no \
                         service is waiting to fail back to it"
                    )));
                }

                pass()
            }
            OrderKind::DrainPart {
                target, expires, ..
            } => {
                self.check_drain_target(target)?;
                expiry(*expires, now)?;
                pass()
            }
            OrderKind::ReleasePart { target } => {
                self.traffic.drains().get(target).ok_or_else(|| {
                    Refused::conflict(format!("nothing to release: {target} is not drained"))
                })?;
                pass()
            }
            OrderKind::Dial {
                service,
                shares,
                expires,
                ..
            } => {
                let switched_by = self.switched_by(service)?;
                if let Some(expires) = expires {
                    expiry(*expires, now)?;
                    if switched_by == SwitchedBy::Workflow {
                        return Err(RefusedKind::Invalid.because(stays_dialled(service)));
                    }
                }

                let reason = pass()?;
                may_dial(
                    self.setup,
                    self.traffic,
                    self.outside,
                    service,
                    shares,
                    self.storage.order_token(),
                )
                .map_err(|why| Refused::conflict(why.to_string()))?;
                Ok(reason)
            }
            OrderKind::ReleaseDial { service } => {
                if self.switched_by(service)? == SwitchedBy::Workflow {
                    return Err(RefusedKind::Invalid.because(stays_dialled(service)));
                }

                let dial = self
                    .setup
                    .config
                    .services
                    .id(service)
                    .and_then(|id| self.traffic.dial(id));
                dial.ok_or_else(|| {
                    Refused::conflict(format!("`{service}` is not dialled: its policy decides"))
                })?;
                pass()
            }
            OrderKind::Steer {
                of, verb, question, ..
            } => {
                // This comes first, so that no flag is suggested for a question that the operator
                // has not read.
                let of = self.engine.asking(of, *verb, question.as_ref())?;
                let by = By {
                    who: order.owner.clone(),
                    why: pass()?,
                };
                let checked = self.engine.check_order(
                    question.as_ref(),
                    pointsman_workflow::ExecutionOrder {
                        of,
                        what: *verb,
                        by,
                    },
                );
                Ok(checked?.by.why)
            }
            OrderKind::AutomationOff { expires } => expiry(*expires, now).and_then(|()| pass()),
            OrderKind::AutomationOn if self.off.is_none() => {
                Err(RefusedKind::Conflict.because("automation is on already"))
            }
            OrderKind::AutomationOn
            | OrderKind::DrainSite { .. }
            | OrderKind::ReleaseSite { .. }
            | OrderKind::Run { .. }
            | OrderKind::Drill { .. }
            | OrderKind::EndDrill { .. }
            | OrderKind::Adopt
            | OrderKind::AdoptCopy { .. }
            | OrderKind::ConfirmStandby { .. }
            | OrderKind::Evacuate { .. }
            | OrderKind::SteerEvacuation { .. }
            | OrderKind::Revoke(_)
            | OrderKind::Reinstate(_)
            | OrderKind::StartEmpty
            | OrderKind::RollWithout { .. }
            | OrderKind::Update { .. }
            | OrderKind::ResetUpdates { .. }
            | OrderKind::ShareKeys { .. } => Ok(order.reason.clone()),
        }
    }
}

fn stays_dialled(service: &str) -> String {
    format!(
        "`{service}` is switched by workflows, so its dial cannot expire or be released. To move \
         its clients, dial it to another region"
    )
}

pub(crate) fn expiry(expires: Timestamp, now: Now) -> Result<(), Refused> {
    let span = Duration::try_from(expires.duration_since(now.wall)).unwrap_or(Duration::ZERO);
    if span.is_zero() {
        return Err(RefusedKind::Invalid.because("`--expires` must be in the future"));
    }

    if span > OVERRIDE_SPAN_MAX {
        return Err(RefusedKind::Invalid.because(format!(
            "`--expires` can be at most {}, so that a forgotten order ends",
            show_span(OVERRIDE_SPAN_MAX)
        )));
    }

    Ok(())
}
