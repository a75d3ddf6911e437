//! Which Gateways a route is answered with.

use pointsman_kube_services::ObjectKind;
use serde_json::{Value, json};

use super::{Site, object, with};

const A: &str = "192.0.2.10";
const B: &str = "192.0.2.20";
/// The generation of all objects.
const NOW: i64 = 5;

fn resource(name: &str, spec: Value, status: Value) -> Value {
    json!({"metadata": {"namespace": "shop", "name": name, "generation": NOW}, "spec": spec, "status": status})
}

fn verdict(status: &str, generation: i64) -> Value {
    json!({"conditions": [{"type": "Accepted", "status": status, "observedGeneration": generation}]})
}

fn gateway(name: &str, address: &str) -> Value {
    resource(name, json!({}), json!({"addresses": [{"value": address}]}))
}

/// The parent `set` is a `ListenerSet`.
fn route(parents: &[&str], entries: &[(&str, &str, i64)]) -> Value {
    let reference = |name: &&str| json!({"kind": if *name == "set" { "ListenerSet" } else { "Gateway" }, "name": name});
    let entries = entries.iter().map(|(name, status, generation)| {
        json!({"parentRef": reference(name), "conditions": verdict(status, *generation)["conditions"]})
    });
    let parents: Vec<_> = parents.iter().map(reference).collect();
    let spec = json!({"parentRefs": parents, "rules": [{"backendRefs": [{"name": "web"}]}]});
    resource("web", spec, json!({"parents": Vec::from_iter(entries)}))
}

/// A route on the Gateway `a`. There is a Gateway `b` too.
fn attached(kind: ObjectKind) -> Site {
    let mut site = Site::new();
    site.put("eu", ObjectKind::Gateway, &gateway("a", A));
    site.put("eu", ObjectKind::Gateway, &gateway("b", B));
    site.put("eu", kind, &route(&["a"], &[("a", "True", NOW)]));
    let target = json!({"kind": kind.as_str(), "name": "web"});
    site.apply(
        "eu",
        &with(object("shop", "web", "web.apps"), "targetRef", target),
    );
    site.expect(A, "Ready");
    site
}

#[test]
fn only_a_current_status_of_a_named_parent_withdraws_it() {
    for kind in [
        ObjectKind::HttpRoute,
        ObjectKind::GrpcRoute,
        ObjectKind::TcpRoute,
        ObjectKind::TlsRoute,
    ] {
        for (route, addresses, reason) in [
            (
                route(&["b"], &[("a", "True", NOW), ("b", "True", NOW)]),
                B,
                "Ready",
            ),
            (route(&["a"], &[]), A, "Ready"),
            (route(&["a"], &[("a", "False", NOW - 1)]), A, "Ready"),
            (route(&["a", "b"], &[("a", "True", NOW - 1)]), A, "Ready"),
            (
                route(&["a", "a"], &[("a", "False", NOW), ("a", "True", NOW)]),
                A,
                "Ready",
            ),
            (
                route(&["a", "b"], &[("a", "False", NOW), ("b", "True", NOW)]),
                B,
                "Ready",
            ),
            (
                route(&["a"], &[("a", "True", NOW - 1), ("a", "False", NOW)]),
                A,
                "NoGateway",
            ),
            (route(&["typo"], &[("a", "True", NOW - 1)]), A, "NoGateway"),
        ] {
            let mut site = attached(kind);
            site.put("eu", kind, &route);
            site.expect(addresses, reason);
        }
    }
}

#[test]
fn a_cleared_status_changes_nothing_but_a_deleted_gateway_does() {
    let mut site = attached(ObjectKind::HttpRoute);
    site.put(
        "eu",
        ObjectKind::HttpRoute,
        &route(&["a", "b"], &[("b", "True", NOW)]),
    );
    let unprogrammed = json!({"conditions": [{"type": "Programmed", "status": "False"}]});
    site.put(
        "eu",
        ObjectKind::Gateway,
        &resource("b", json!({}), unprogrammed),
    );
    site.put("eu", ObjectKind::HttpRoute, &route(&["a", "b"], &[]));
    site.expect(&format!("{A},{B}"), "Ready");
    site.event("eu", ObjectKind::Gateway, &gateway("a", A), true);
    site.expect(B, "Ready");
    site.put(
        "eu",
        ObjectKind::Gateway,
        &resource("b", json!({}), verdict("False", NOW)),
    );
    site.expect(B, "NoGateway");
    site.put("eu", ObjectKind::Gateway, &gateway("b", B));
    site.expect(B, "NoGateway");
}

#[test]
fn a_route_whose_backends_have_no_weight_is_unready() {
    let mut site = attached(ObjectKind::HttpRoute);
    let mut route = route(&["a"], &[("a", "True", NOW)]);
    route["spec"]["rules"] = json!([{"backendRefs": [{"name": "web", "weight": 0}]}]);
    site.put("eu", ObjectKind::HttpRoute, &route);
    site.expect(A, "NoReadyEndpoints");
}

#[test]
fn a_listener_set_leads_to_the_gateway_that_has_accepted_it() {
    let mut site = attached(ObjectKind::HttpRoute);
    site.put(
        "eu",
        ObjectKind::HttpRoute,
        &route(&["set"], &[("set", "True", NOW)]),
    );
    for (gateway, status, addresses, reason) in [
        ("b", verdict("Unknown", 0), A, "NoGateway"),
        ("b", verdict("True", NOW), B, "Ready"),
        ("b", json!({}), B, "Ready"),
        ("b", verdict("False", NOW), B, "NoGateway"),
        ("a", verdict("True", NOW - 1), B, "NoGateway"),
        ("a", verdict("True", NOW), A, "Ready"),
    ] {
        site.put(
            "eu",
            ObjectKind::ListenerSet,
            &resource("set", json!({"parentRef": {"name": gateway}}), status),
        );
        site.expect(addresses, reason);
    }

    site.cannot_read(ObjectKind::ListenerSet);
    site.expect(A, "Unknown");
}

#[test]
fn an_unreadable_kind_affects_only_what_depends_on_it() {
    for (kind, reason, without_pods) in [
        (ObjectKind::Ingress, "Ready", "NoReadyEndpoints"),
        (ObjectKind::ListenerSet, "Ready", "NoReadyEndpoints"),
        (ObjectKind::Gateway, "Unknown", "NoReadyEndpoints"),
        (ObjectKind::HttpRoute, "Unknown", "Unknown"),
        (ObjectKind::EndpointSlice, "Unknown", "Unknown"),
    ] {
        let mut site = attached(ObjectKind::HttpRoute);
        site.cannot_read(kind);
        site.expect(A, reason);
        assert_eq!(site.outcome.unreadable.is_empty(), reason == "Ready");
        site.endpoints("eu", "shop", &Value::Null);
        site.expect(A, without_pods);
    }
}

#[test]
fn the_saved_objects_suit_the_earlier_release() {
    let copy = "/entries/web.shop/copies/eu";
    assert!(
        json!(attached(ObjectKind::TcpRoute).outcome.ledger)
            .pointer(copy)
            .unwrap()["target"]
            .is_null()
    );

    let mut site = attached(ObjectKind::HttpRoute);
    site.put("eu", ObjectKind::HttpRoute, &route(&["a"], &[]));
    let mut saved = json!(site.outcome.ledger);
    saved
        .pointer_mut(copy)
        .unwrap()
        .as_object_mut()
        .unwrap()
        .remove("attachments")
        .unwrap();
    site.outcome.ledger = serde_json::from_str(&saved.to_string()).unwrap();
    site.after(0, &[]);
    site.expect(A, "Ready");
}
