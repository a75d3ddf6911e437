//! Asks a region's Kubernetes cluster for the addresses of a service, an ingress or a gateway.
//!
//! A load balancer's endpoints are IP addresses or host names. Host names are resolved in DNS. If
//! an object lists no endpoint, the result is unknown rather than empty, because its controller may
//! only be restarting.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper::StatusCode;
use pointsman_config::{Config, Exposed, ExposedKind};
use pointsman_decide::{Lookup, Resolved};
use pointsman_io::{Contact, Net, kubernetes};
use pointsman_wire::{Name, RecordType};
use serde_json::Value;

use super::resolver;

/// The TTL of an address, in seconds. The cluster is asked again after half of this time.
const TTL: u32 = 20;
/// Time that the cluster has to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// Looks up the addresses of the Kubernetes object that the alias `target` refers to.
pub(super) async fn look_up(
    target: Name,
    object: &Exposed,
    config: &Config,
    net: &Net,
    resolvers: &[SocketAddr],
) -> Lookup {
    match read_endpoints(object, config, net).await {
        Ok(endpoints) => resolve_endpoints(target, endpoints, resolvers).await,
        Err(result) => Lookup {
            target,
            families: [result.clone(), result],
            via: Vec::new(),
        },
    }
}

/// Reads the endpoints of an object's load balancer from its cluster. If there are none, the error
/// is the result for both address families.
async fn read_endpoints(
    object: &Exposed,
    config: &Config,
    net: &Net,
) -> Result<Vec<String>, Resolved> {
    let Some(cluster) = &config.regions[object.region].kubernetes else {
        return Err(Resolved::Unknown(
            "its region has no Kubernetes cluster".to_owned(),
        ));
    };

    let path = api_path(object);
    let body = match kubernetes::read(net, cluster, &path, &mut Contact::new(ANSWER_WAIT)).await {
        Ok(body) => body,
        Err(error) if error.is(StatusCode::NOT_FOUND) => {
            return Err(Resolved::Nothing(error.to_string()));
        }
        Err(error) => return Err(Resolved::Unknown(error.to_string())),
    };

    let endpoints = endpoints_in(&body["status"]);
    if endpoints.is_empty() {
        let why = "it has no address yet, or its controller has withdrawn it";
        return Err(Resolved::Unknown(why.to_owned()));
    }

    Ok(endpoints)
}

/// The path of an object in the Kubernetes API.
fn api_path(object: &Exposed) -> String {
    let resource = match object.kind {
        ExposedKind::Gateway => "gateways",
        ExposedKind::Ingress => "ingresses",
        ExposedKind::Service => "services",
    };
    let group = match object.kind {
        ExposedKind::Gateway => "apis/gateway.networking.k8s.io/v1",
        ExposedKind::Ingress => "apis/networking.k8s.io/v1",
        ExposedKind::Service => "api/v1",
    };

    let Exposed {
        namespace, name, ..
    } = object;
    format!("/{group}/namespaces/{namespace}/{resource}/{name}")
}

/// The IP addresses and host names in an object's status.
fn endpoints_in(status: &Value) -> Vec<String> {
    let mut endpoints = Vec::new();

    // Services and ingresses list load balancers.
    let balancers = status["loadBalancer"]["ingress"].as_array();
    for balancer in balancers.into_iter().flatten() {
        let endpoint = balancer["ip"].as_str().or(balancer["hostname"].as_str());
        endpoints.extend(endpoint.map(str::to_owned));
    }

    // Gateways list addresses.
    for address in status["addresses"].as_array().into_iter().flatten() {
        endpoints.extend(address["value"].as_str().map(str::to_owned));
    }

    endpoints
}

/// Collects the IP addresses among the endpoints, and those that their host names resolve to.
async fn resolve_endpoints(
    target: Name,
    endpoints: Vec<String>,
    resolvers: &[SocketAddr],
) -> Lookup {
    let mut v4 = Vec::new();
    let mut v6 = Vec::new();
    let mut host_names = Vec::new();
    let mut ttl = TTL;
    let mut last_error = None;

    for endpoint in endpoints {
        if let Ok(address) = endpoint.parse::<IpAddr>() {
            match address {
                IpAddr::V4(_) => v4.push(address),
                IpAddr::V6(_) => v6.push(address),
            }
            continue;
        }

        let Ok(name) = Name::parse(&endpoint) else {
            continue;
        };
        for (family, rtype) in [(&mut v4, RecordType::A), (&mut v6, RecordType::AAAA)] {
            match resolver::resolve(&name, rtype, resolvers).await.result {
                Resolved::Addresses(addresses, record_ttl) => {
                    ttl = ttl.min(record_ttl);
                    family.extend(addresses);
                }
                Resolved::Nothing(_) => {}
                Resolved::Unknown(why) => last_error = Some(why),
            }
        }
        host_names.push(name);
    }

    let families = [v4, v6].map(|addresses| {
        if !addresses.is_empty() {
            Resolved::Addresses(addresses, ttl)
        } else if let Some(why) = &last_error {
            Resolved::Unknown(why.clone())
        } else {
            Resolved::Nothing("its load balancer has none of this family".to_owned())
        }
    });
    Lookup {
        target,
        families,
        via: host_names,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn reads_what_load_balancers_and_gateways_say() {
        let balancer =
            json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"hostname": "lb.test"}]}});
        assert_eq!(endpoints_in(&balancer), ["192.0.2.1", "lb.test"]);
        let gateway = json!({"addresses": [{"type": "IPAddress", "value": "2001:db8::1"}]});
        let endpoints = endpoints_in(&gateway);
        assert!(endpoints_in(&json!({"loadBalancer": {}})).is_empty());
        let Lookup {
            families: [v4, v6],
            via,
            ..
        } = resolve_endpoints(Name::root(), endpoints, &[]).await;
        assert!(matches!(v4, Resolved::Nothing(_)) && via.is_empty());
        assert_eq!(
            v6,
            Resolved::Addresses(vec!["2001:db8::1".parse().unwrap()], TTL)
        );
    }
}
