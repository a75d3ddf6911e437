//! Which regions serve each published service, for proxies and for the health checks of other DNS
//! providers.
//!
//! A [`ServingState`] is derived from the choices that the DNS table is compiled from, and decides
//! nothing of its own.

mod question;
mod service;
mod standing;

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::Generation;
use pointsman_decide::{Daemon, Knowledge};

pub use self::question::{Missing, Question};
pub use self::service::{ServiceView, ShownService};
pub use self::standing::{Standing, State};

/// The published services at one moment.
#[derive(Debug)]
pub struct ServingState {
    basis: Basis,
    services: BTreeMap<Arc<str>, ShownService>,
}

/// Changes whenever a snapshot would. A region without clients can fail without a new table.
#[derive(PartialEq, Eq, Debug)]
struct Basis {
    table: Generation,
    traffic: u64,
    shared_state: &'static str,
}

impl Basis {
    fn of(daemon: &Daemon) -> Self {
        let shared_state = daemon
            .storage()
            .knowledge()
            .unwrap_or(&Knowledge::Current)
            .as_str();
        Self {
            table: daemon.generation(),
            traffic: daemon.traffic().revision(),
            shared_state,
        }
    }
}

impl ServingState {
    /// The state after the daemon's last conclusion.
    pub fn of(daemon: &Daemon) -> Self {
        let all = &daemon.setup().config.services;
        let shown = all.ids().filter(|id| all[*id].publish.has_serving());
        let services =
            shown.filter_map(|id| Some((Arc::clone(all.name(id)), ShownService::of(daemon, id)?)));
        Self {
            basis: Basis::of(daemon),
            services: services.collect(),
        }
    }

    /// Whether [`Self::of`] would return the same.
    pub fn is_current(&self, daemon: &Daemon) -> bool {
        self.basis == Basis::of(daemon)
    }

    /// The generation of the DNS table that has the same choices.
    pub fn generation(&self) -> Generation {
        self.basis.table
    }

    /// One of [`Knowledge::NAMES`].
    pub fn shared_state(&self) -> &'static str {
        self.basis.shared_state
    }

    /// The published services, by name.
    pub fn services(&self) -> &BTreeMap<Arc<str>, ShownService> {
        &self.services
    }

    /// Whether a region, or one address in it, serves a service.
    ///
    /// # Errors
    /// The part of the question that does not exist. A service that is not published does not exist
    /// here.
    pub fn answer(&self, question: &Question<'_>) -> Result<Standing, Missing> {
        self.services
            .get(question.service)
            .ok_or(Missing::Service)?
            .answer(question)
    }
}
