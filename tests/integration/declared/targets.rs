//! Backends without endpoints, shared gateways, NAT, and the condition `Ready`.

use pointsman_kube_services::{ObjectKind, StatusReason};
use serde_json::{Value, json};

use super::{CONFIG, Site, object, parse, with};

fn balanced(namespace: &str, addresses: &[&str]) -> Value {
    let ingress: Vec<_> = addresses.iter().map(|it| json!({"ip": it})).collect();
    json!({"metadata": {"namespace": namespace, "name": "web"}, "status": {"loadBalancer": {"ingress": ingress}}})
}

#[test]
fn a_backend_without_endpoints_leaves_the_decision_to_the_checks() {
    let mut site = Site::new();
    let proxy = json!({"metadata": {"namespace": "shop", "name": "proxy"}, "spec": {"type": "ExternalName"}});
    site.put("eu", ObjectKind::Service, &proxy);
    site.endpoints("eu", "shop", &Value::Null);
    site.apply(
        "eu",
        &with(
            object("shop", "web", "web.apps"),
            "targetRef",
            json!({"kind": "Ingress", "name": "web"}),
        ),
    );
    let service = |name: &str| json!({"backend": {"service": {"name": name}}});
    let action =
        json!({"backend": {"service": {"name": "redirect", "port": {"name": "use-annotation"}}}});
    for (paths, reason) in [
        (json!([service("proxy")]), "NoOwnEndpoints"),
        (json!([service("typo")]), "NoReadyEndpoints"),
        (json!([action]), "NoOwnEndpoints"),
        (
            json!([action, service("proxy"), service("web")]),
            "NoReadyEndpoints",
        ),
        (
            json!([{"backend": {"resource": {"kind": "Bucket", "name": "web"}}}]),
            "NoOwnEndpoints",
        ),
    ] {
        let other = json!({"host": "other.test", "http": {"paths": [service("web")]}});
        let rules = json!([{"host": "web.apps.x.test", "http": {"paths": paths}}, other]);
        site.put(
            "eu",
            ObjectKind::Ingress,
            &with(balanced("shop", &["192.0.2.7"]), "rules", rules),
        );
        site.expect("192.0.2.7", reason);
    }
}

#[test]
fn the_most_precise_host_of_an_ingress_decides() {
    let mut site = Site::new();
    let target = json!({"kind": "Ingress", "name": "web"});
    site.apply(
        "eu",
        &with(object("shop", "web", "web.apps"), "targetRef", target),
    );
    let rule = |host, name| json!({"host": host, "http": {"paths": [{"backend": {"service": {"name": name}}}]}});
    for (other, reason) in [
        ("other.test", "NoReadyEndpoints"),
        ("web.apps.x.test", "Ready"),
    ] {
        let rules = json!([rule("*.apps.x.test", "dead"), rule(other, "web")]);
        site.put(
            "eu",
            ObjectKind::Ingress,
            &with(balanced("shop", &["192.0.2.7"]), "rules", rules),
        );
        site.expect("192.0.2.7", reason);
    }
}

#[test]
fn a_shared_gateway_serves_only_the_namespaces_that_may_use_it() {
    let mut site = Site::new();
    let through = |namespace: &str, gateway: &str| {
        with(
            object(namespace, "web", &format!("{namespace}.apps")),
            "gateway",
            json!(gateway),
        )
    };

    site.put("eu", ObjectKind::Service, &balanced("blog", &["192.0.2.7"]));
    site.apply("eu", &through("blog", "mesh"));
    site.apply("eu", &through("shop", "mesh"));
    assert_eq!(
        (site.reason("blog", "web", "eu"), site.served().len()),
        (Some(StatusReason::GatewayNotAllowed), 1)
    );
    site.expect("192.0.2.7", "Ready");
    for (namespace, reason) in [("blog", "NoGateway"), ("shop", "NoReadyEndpoints")] {
        let mut site = site.clone();
        site.endpoints("eu", namespace, &Value::Null);
        site.expect("192.0.2.7", reason);
    }

    site.apply("eu", &through("shop", "typo"));
    assert!(site.unready().is_empty(), "the last accepted gateway stays");
    site.config = parse(&CONFIG.replace("namespaces: [shop]}", "namespaces: []}")).unwrap();
    site.after(0, &[]);
    site.expect("192.0.2.7", "NoGateway");
}

#[test]
fn the_narrowest_network_gives_the_public_address() {
    let mut site = Site::new();
    site.apply("eu", &object("shop", "web", "web.apps"));
    site.put(
        "eu",
        ObjectKind::Service,
        &balanced("shop", &["10.0.0.1", "10.0.0.2", "10.0.0.5", "192.0.2.7"]),
    );
    site.expect("203.0.113.1,203.0.113.5,192.0.2.7", "Ready");
}

#[test]
fn an_object_is_ready_only_if_its_names_are_served() {
    let mut site = Site::new();
    let web = object("shop", "web", "web.apps");
    site.apply("eu", &object("shop", "web", "file.apps"));
    site.expect("", "NotServed");
    site.apply("eu", &with(web.clone(), "policy", json!("us")));
    site.expect("", "NotServed");
    site.apply("eu", &web);
    site.apply("us", &web);
    site.apply("eu", &with(web, "policy", json!("eu")));
    site.expect("192.0.2.1", "Ready");
    site.apply("eu", &object("shop", "web", "renamed.apps"));
    site.expect("192.0.2.1", "NotServed");
}

#[test]
fn a_new_target_gets_no_clients_at_the_address_of_the_old_one() {
    let mut cleared = Site::new();
    let web = object("shop", "web", "web.apps");
    let pending = balanced("shop", &[]);
    cleared.apply("eu", &web);
    cleared.put("eu", ObjectKind::Service, &pending);
    cleared.expect("192.0.2.1", "NoAddress");

    let mut recreated = cleared.clone();
    let mut replaced = cleared;
    recreated.event("eu", ObjectKind::Service, &pending, true);
    recreated.put("eu", ObjectKind::Service, &pending);
    replaced.put("eu", ObjectKind::Ingress, &pending);
    replaced.apply(
        "eu",
        &with(web, "targetRef", json!({"kind": "Ingress", "name": "web"})),
    );
    for (mut site, kind, reason) in [
        (recreated, ObjectKind::Service, "Ready"),
        (replaced, ObjectKind::Ingress, "NoOwnEndpoints"),
    ] {
        assert_eq!(site.unready(), ["eu"]);
        site.put("eu", kind, &balanced("shop", &["192.0.2.7"]));
        site.expect("192.0.2.7", reason);
    }
}
