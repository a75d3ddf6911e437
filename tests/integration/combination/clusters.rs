//! The Kubernetes clusters that declare `app`.

use std::collections::BTreeMap;
use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_decide::Setup;
use pointsman_kube_services::{AcceptedObjects, ClusterObjects, Inputs, ObjectKind, reconcile};
use serde_json::{Value, json};

use super::layout::{Failback, Keys, Service, address};
use super::policy::Region;
use super::scenario::Api;

#[derive(Default)]
pub struct Clusters {
    watched: BTreeMap<String, Arc<ClusterObjects>>,
    pub ledger: Arc<AcceptedObjects>,
}

impl Clusters {
    pub fn set(&mut self, setup: &Setup, app: &Keys, region: Region, api: Api, now: Timestamp) {
        match api {
            Api::Silent => self.watched.remove(&region.to_string()),
            Api::Rebuilt => self.watched.insert(region.to_string(), Arc::default()),
            _ => self
                .watched
                .insert(region.to_string(), running(app, region, api == Api::Ready)),
        };

        let inputs = Inputs {
            config: setup.file_config(),
            image: &setup.image,
            clusters: &self.watched,
            is_follower: false,
            has_updates: true,
            accepted: &[],
            now,
        };
        let outcome = reconcile(&self.ledger, inputs);
        assert!(outcome.rejected.is_empty(), "{:?}", outcome.rejected);
        self.ledger = outcome.ledger;
    }
}

fn running(app: &Keys, region: Region, is_ready: bool) -> Arc<ClusterObjects> {
    let policy: Value = serde_json::from_str(&app.policy_text()).unwrap();
    let mut spec = json!({"names": [Service::App.host()], "policy": policy, "targetRef": {"kind": "Service", "name": "app"}});
    if let Failback::Auto { after, .. } = app.failback {
        spec["failbackAfter"] = format!("{after}s").into();
    }

    let metadata = json!({"namespace": "shop", "name": "app", "labels": {"kubernetes.io/service-name": "app"}});
    let mut cluster = ClusterObjects::default();
    for (kind, key, value) in [
        (ObjectKind::GlobalService, "spec", spec),
        (
            ObjectKind::Service,
            "status",
            json!({"loadBalancer": {"ingress": [{"ip": address(region)}]}}),
        ),
        (
            ObjectKind::EndpointSlice,
            "endpoints",
            json!([{"conditions": {"ready": is_ready}}]),
        ),
    ] {
        cluster.apply(
            kind,
            &json!({"metadata": metadata, key: value}).to_string(),
            false,
        );
    }

    Arc::new(cluster)
}
