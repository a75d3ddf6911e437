//! A cloud provider, and the steps that ask it for a promotion.

use pointsman_promotion::{RequestTerms, ServerId};
use pointsman_workflow::RequestState;

use super::World;
use super::attempt::{Attempt, End};
use super::cluster::Cluster;
use super::server::Power;
use super::steps::cut;

/// For how many seconds a promotion keeps its server down.
const RESTART: u64 = 12;

/// The provider of a database.
#[derive(Clone, Default, Debug)]
pub struct Cloud {
    /// What its program reports; `None`: a refusal.
    pub reply: Option<RequestState>,
    /// After how many seconds it performs a request that it has not refused; `None`: never.
    pub delay: Option<u64>,
    /// The requests that it has not refused.
    pub requests: u32,
    /// The server that it is going to promote, and when.
    pending: Option<(usize, u64)>,
}

impl Cloud {
    /// Whether it has yet to finish a promotion.
    pub fn is_promoting(&self) -> bool {
        self.pending.is_some()
    }

    /// An operator promotes a server at the provider's console.
    pub fn promote_unasked(&mut self, at: usize) {
        self.pending = Some((at, 0));
    }

    /// Promotes a server that is due, and restarts it, which erases its branch point.
    pub(super) fn work(&mut self, cluster: &mut Cluster) {
        let Some((at, due)) = self.pending.filter(|(_, due)| cluster.now >= *due) else {
            return;
        };
        if !cluster.servers[at].is_primary() {
            cluster.promote(at);
        } else if cluster.now < due + RESTART {
            cluster.servers[at].stop(Power::Stopped);
        } else {
            self.pending = None;
        }
    }
}

impl Attempt {
    /// Announces or sends a request. Either ends the attempt.
    pub fn ask_cloud(
        &mut self,
        world: &mut World,
        id: ServerId,
        terms: &RequestTerms,
        sends: bool,
    ) -> Result<(), End> {
        let at = self.session(world, id)?;
        let mut terms = terms.clone();
        terms.took_over = cut(world, at);
        let cloud = &mut world.cloud;
        let state = if sends {
            cloud.reply.ok_or(End::NotApplied)?
        } else {
            RequestState::Announced
        };
        if sends {
            cloud.requests += 1;
            cloud.pending = cloud.delay.map(|delay| (at, world.cluster.now + delay));
        }

        self.cloud_request = Some(terms.request(state));
        Ok(())
    }
}
