//! CloudNativePG: a `Cluster` object for each server, and the operator that brings the server into
//! the declared role.

use pointsman_promotion::{Declaration, DemotionToken, ProviderChange};

use super::cluster::{Cluster, Object};
use super::log;
use super::server::Power;

impl Cluster {
    pub fn has_operator(&self) -> bool {
        !self.objects.is_empty()
    }

    pub fn declarations(&self) -> Vec<Result<Declaration, String>> {
        (0..self.objects.len())
            .map(|at| self.declaration(at))
            .collect()
    }

    pub fn declaration(&self, at: usize) -> Result<Declaration, String> {
        let object = &self.objects[at];
        if object.is_away || self.regions[at].is_hidden {
            return Err("the API does not answer".to_owned());
        }

        Ok(Declaration {
            name: at.to_string(),
            primary: object.primary.to_string(),
            source: object.source.to_string(),
            peers: self.all().map(|peer| peer.to_string()).collect(),
            version: object.generation.to_string(),
            is_demoting: object.is_demoting,
            requires_token: object.promotion_token.is_some(),
            token: object.demotion_token.clone(),
            ..Declaration::default()
        })
    }

    /// Whether all APIs answer, and all servers have their declared roles.
    pub fn is_settled(&self) -> bool {
        let is_settled = |(at, it): (usize, &Object)| {
            !it.is_away && !it.is_demoting && (it.primary == at) == self.servers[at].is_primary()
        };
        self.objects.iter().enumerate().all(is_settled)
    }

    pub fn patch(&mut self, at: usize, change: &ProviderChange) {
        let object = &mut self.objects[at];
        let number = |name: &String| name.parse().expect("names are numbers");
        match change {
            ProviderChange::SwitchOver(to) | ProviderChange::Rejoin(to) => {
                object.declare(number(to), number(to));
            }
            ProviderChange::Fence(to) => object.declare(number(to), at),
            ProviderChange::Force | ProviderChange::Promote(_) => object.declare(at, object.source),
        }

        if let ProviderChange::Promote(token) = change {
            object.promotion_token = Some(token.clone());
        }
    }

    /// Makes a server that is declared as a replica a standby of its declared source.
    pub fn follow_declaration(&mut self, at: usize) {
        let Some(object) = self.objects.get(at).filter(|it| it.primary != at) else {
            return;
        };

        let source = Some(object.source).filter(|source| *source != at);
        let server = &mut self.servers[at];
        server.is_detached = source.is_none();
        if std::mem::replace(&mut server.source, source) != source {
            server.connection = None;
        }
    }

    /// The token for a server's log as it is replayed.
    pub fn token(&self, at: usize) -> DemotionToken {
        let server = &self.servers[at];
        let last_record = server.log.after(server.replayed.saturating_sub(1)).position;
        DemotionToken {
            timeline: server.timeline(),
            last_record,
            text: format!("{}/{last_record}", server.timeline()),
        }
    }

    /// One step of a server's operator.
    pub fn reconcile(&mut self, at: usize) {
        let Some(object) = self.objects.get(at).filter(|it| !it.is_away).cloned() else {
            return;
        };

        let server = &self.servers[at];
        if object.is_demoting && server.power != Power::Dead {
            self.objects[at].is_demoting = false;
            self.objects[at].demotion_token = Some(self.token(at));
            self.start(at);
        } else if server.is_running() {
            match (object.primary == at, server.is_primary()) {
                (true, true) => self.objects[at].demotion_token = None,
                (true, false)
                    if object
                        .promotion_token
                        .is_none_or(|it| it == self.token(at).text) =>
                {
                    self.promote(at);
                }
                (true, false) => {}
                (false, true) => {
                    self.write(at, log::Change::Checkpoint);
                    self.all().for_each(|standby| self.replicate(standby));
                    self.servers[at].stop(Power::Stopped);
                    self.objects[at].is_demoting = true;
                    self.follow_declaration(at);
                }
                (false, false) => self.follow_declaration(at),
            }
        }
    }
}
