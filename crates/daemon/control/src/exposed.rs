//! Asks a region's Kubernetes cluster for the addresses of a service, an ingress or a gateway.
//!
//! Some load balancers have addresses, others a name, whose addresses a resolver is then asked for.
//! An object without either has not lost its addresses: its controller may be restarting. So that
//! counts as no answer.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hyper::StatusCode;
use pointsman_config::{Config, Exposed, ExposedKind};
use pointsman_decide::{Lookup, Resolved};
use pointsman_io::{Contact, Net, kubernetes};
use pointsman_wire::{Name, RecordType};
use serde_json::Value;

use super::resolver::ask;

/// For how many seconds an address is valid. The cluster is asked again when half of that is over.
const TTL: u32 = 20;
/// Time that the cluster has for an answer.
const WAIT: Duration = Duration::from_secs(5);

pub(super) async fn look_up(
    target: Name,
    object: &Exposed,
    config: &Config,
    net: &Net,
    resolvers: &[SocketAddr],
) -> Lookup {
    let (families, via) = match places(object, config, net).await {
        Ok(places) => families(places, resolvers).await,
        Err(message) => ([message.clone(), message], Vec::new()),
    };
    Lookup {
        target,
        families,
        via,
    }
}

/// The addresses and names of the object's load balancer, or why there are none.
async fn places(object: &Exposed, config: &Config, net: &Net) -> Result<Vec<String>, Resolved> {
    let Exposed {
        kind,
        namespace,
        name,
        region,
    } = object;
    let unknown = |why: String| Resolved::Unknown(why);
    let Some(cluster) = &config.regions[*region].kubernetes else {
        return Err(unknown("its region has no Kubernetes cluster".to_owned()));
    };

    let (group, kinds) = match kind {
        ExposedKind::Gateway => ("apis/gateway.networking.k8s.io/v1", "gateways"),
        ExposedKind::Ingress => ("apis/networking.k8s.io/v1", "ingresses"),
        ExposedKind::Service => ("api/v1", "services"),
    };
    let path = format!("/{group}/namespaces/{namespace}/{kinds}/{name}");
    match kubernetes::read(net, cluster, &path, &mut Contact::new(WAIT)).await {
        Ok(object) => {
            let places = places_of(&object["status"]);
            let none =
                || unknown("it has no address yet, or its controller has withdrawn it".to_owned());
            if places.is_empty() {
                Err(none())
            } else {
                Ok(places)
            }
        }
        Err(trouble) if trouble.is(StatusCode::NOT_FOUND) => {
            Err(Resolved::Nothing(trouble.to_string()))
        }
        Err(trouble) => Err(unknown(trouble.to_string())),
    }
}

/// The addresses and names in an object's status.
fn places_of(status: &Value) -> Vec<String> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let balancers = list(&status["loadBalancer"]["ingress"]).into_iter();
    let balancers = balancers.map(|one| {
        if one["ip"].is_string() {
            one["ip"].clone()
        } else {
            one["hostname"].clone()
        }
    });
    let gateways = list(&status["addresses"])
        .into_iter()
        .map(|one| one["value"].clone());
    balancers
        .chain(gateways)
        .filter_map(|place| place.as_str().map(str::to_owned))
        .collect()
}

/// All addresses at these places, by family, and the names among them.
async fn families(places: Vec<String>, resolvers: &[SocketAddr]) -> ([Resolved; 2], Vec<Name>) {
    let mut families = [const { Vec::new() }; 2];
    let mut via = Vec::new();
    let mut ttl = TTL;
    let mut trouble = None;
    for place in places {
        match place.parse::<IpAddr>() {
            Ok(address) => families[usize::from(address.is_ipv6())].push(address),
            Err(_) => {
                let Ok(name) = Name::parse(&place) else {
                    continue;
                };

                for (family, rtype) in families.iter_mut().zip([RecordType::A, RecordType::AAAA]) {
                    match ask(&name, rtype, resolvers).await.0 {
                        Resolved::Addresses(addresses, valid) => {
                            ttl = ttl.min(valid);
                            family.extend(addresses);
                        }
                        Resolved::Nothing(_) => {}
                        Resolved::Unknown(why) => trouble = Some(why),
                    }
                }

                via.push(name);
            }
        }
    }

    let families = families.map(|addresses| match (addresses.is_empty(), &trouble) {
        (false, _) => Resolved::Addresses(addresses, ttl),
        (true, Some(why)) => Resolved::Unknown(why.clone()),
        (true, None) => Resolved::Nothing("its load balancer has none of this family".to_owned()),
    });
    (families, via)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn reads_what_load_balancers_and_gateways_say() {
        let balancer =
            json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"hostname": "lb.test"}]}});
        assert_eq!(places_of(&balancer), ["192.0.2.1", "lb.test"]);
        let gateway = json!({"addresses": [{"type": "IPAddress", "value": "2001:db8::1"}]});
        let places = places_of(&gateway);
        assert!(places_of(&json!({"loadBalancer": {}})).is_empty());
        let ([v4, v6], via) = families(places, &[]).await;
        assert!(matches!(v4, Resolved::Nothing(_)) && via.is_empty());
        assert_eq!(
            v6,
            Resolved::Addresses(vec!["2001:db8::1".parse().unwrap()], TTL)
        );
    }
}
