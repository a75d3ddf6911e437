//! Who looks at the page, and which orders the page offers to that viewer.

use std::sync::Arc;

use axum::http::Extensions;
use pointsman_config::Action;
use pointsman_report::console::Offer;
use pointsman_report::problems::Problem;
use serde::Serialize;
use serde_json::{Value, json};

use super::paging::Page;
use crate::access::{Caller, HasSession, Listener, Whoami};

const MEMBERS_MAX: usize = 20;

#[derive(Clone)]
pub(super) struct Viewer {
    /// `None`: the listener needs no login.
    holder: Option<Arc<Whoami>>,
    /// Whether the listener accepts orders from a browser.
    takes_orders: bool,
    has_session: bool,
}

/// An offer that the viewer's roles allow.
#[derive(Serialize)]
pub(super) struct Allowed<'a> {
    #[serde(flatten)]
    offer: &'a Offer,
    /// The roles also allow overriding its guards.
    may_override: bool,
}

/// A problem, with the orders that the viewer can give in response.
#[derive(Serialize)]
pub(super) struct Actionable<'a> {
    #[serde(flatten)]
    problem: &'a Problem,
    offers: Vec<Allowed<'a>>,
    /// The first of the problems that it stands for.
    members: Page<Actionable<'a>>,
}

impl Viewer {
    /// Reads what the gate has added to a request.
    pub(super) fn of(request: &Extensions) -> Self {
        let holder = match request.get::<Caller>() {
            Some(Caller::Remote(holder)) => Some(Arc::clone(holder)),
            Some(Caller::Local { .. }) | None => None,
        };
        Self {
            holder,
            takes_orders: request.get::<Listener>() == Some(&Listener::Api),
            has_session: request.get::<HasSession>().is_some(),
        }
    }

    /// Who is signed in; null if nobody is.
    pub(super) fn login(&self) -> Value {
        let Some(holder) = &self.holder else {
            return Value::Null;
        };
        json!({
            "name": holder.name,
            "owner": holder.owner,
            "takes_orders": self.takes_orders,
            "has_session": self.has_session,
        })
    }

    /// The offers that the viewer's roles allow. The orders are authorised again when they are
    /// given.
    pub(super) fn allowed<'a>(
        &self,
        offers: impl IntoIterator<Item = &'a Offer>,
    ) -> Vec<Allowed<'a>> {
        let Some(holder) = self.holder.as_ref() else {
            return Vec::new();
        };
        if !self.takes_orders {
            return Vec::new();
        }

        let allowed = offers.into_iter().filter_map(|offer| {
            let may = |action| offer.reach.is_allowed(action, holder.roles.values());
            let is_allowed =
                offer.what.actions()?.into_iter().all(may) && offer.is_open_to(&holder.owner);
            is_allowed.then(|| Allowed {
                offer,
                may_override: may(Action::OverrideGuards),
            })
        });
        allowed.collect()
    }

    pub(super) fn actionable<'a>(
        &self,
        problem: &'a Problem,
        offers: &'a [Offer],
    ) -> Actionable<'a> {
        Actionable {
            problem,
            members: Page::first(MEMBERS_MAX, &problem.members)
                .map(|member| self.actionable(member, offers)),
            offers: self.allowed(offers.iter().filter(|offer| offer.responds_to(problem))),
        }
    }
}
