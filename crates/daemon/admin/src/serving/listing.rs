//! All published services as JSON. Each snapshot is rendered once, however many clients read it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Bytes;
use pointsman_base::stable_hash;
use pointsman_report::serving::ServingState;
use serde_json::json;

pub(super) struct Listing {
    snapshot: Arc<ServingState>,
    /// The member of a JSON object for each service.
    services: BTreeMap<Arc<str>, String>,
    whole: Bytes,
    version: String,
}

impl Listing {
    fn of(snapshot: Arc<ServingState>) -> Self {
        let each = snapshot.services().iter();
        let services: BTreeMap<_, _> = each
            .map(|(name, it)| {
                (
                    Arc::clone(name),
                    format!("{}:{}", json!(**name), json!(it.view())),
                )
            })
            .collect();
        let whole = document(&snapshot, services.values().cloned().collect());
        Self {
            version: format!("{:016x}", stable_hash(&whole)),
            snapshot,
            services,
            whole,
        }
    }

    /// A hash of the content. Unlike a generation, it means the same at every site and after a
    /// restart.
    pub(super) fn version(&self) -> &str {
        &self.version
    }

    pub(super) fn whole(&self) -> Bytes {
        self.whole.clone()
    }

    /// Like [`Self::whole`], with only the services that have changed. A removed service is `null`.
    pub(super) fn since(&self, earlier: &Self) -> Bytes {
        let changed = self
            .services
            .iter()
            .filter(|(name, it)| earlier.services.get(*name) != Some(it));
        let removed = earlier
            .services
            .keys()
            .filter(|name| !self.services.contains_key(*name));
        let removed = removed.map(|name| format!("{}:null", json!(**name)));
        document(
            &self.snapshot,
            changed.map(|(_, it)| it.clone()).chain(removed).collect(),
        )
    }
}

fn document(snapshot: &ServingState, services: Vec<String>) -> Bytes {
    format!(
        r#"{{"shared_state":"{}","services":{{{}}}}}"#,
        snapshot.shared_state(),
        services.join(",")
    )
    .into()
}

/// Keeps the listing that was rendered last.
#[derive(Clone, Default)]
pub(super) struct Listings(Arc<Mutex<Option<Arc<Listing>>>>);

impl Listings {
    pub(super) fn of(&self, snapshot: Arc<ServingState>) -> Arc<Listing> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        last.take_if(|last| !Arc::ptr_eq(&last.snapshot, &snapshot));
        Arc::clone(last.get_or_insert_with(|| Arc::new(Listing::of(snapshot))))
    }
}
