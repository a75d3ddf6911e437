//! What the model of a database reads from the engine.

use pointsman_database_types::{Promotion, PromotionJournal};

use crate::Engine;

impl PromotionJournal for Engine {
    fn last_promotion(&self, cluster: &str) -> Option<&Promotion> {
        Engine::last_promotion(self, cluster)
    }

    fn is_held(&self, cluster: &str) -> bool {
        self.holder(cluster).is_some()
    }
}
