//! Writes the settings of a new etcd cluster.

use url::{Host, Url};

use crate::answers::Etcd;

const TLS: &str = "\
# Each member's certificate must name its host, and allow both server and client authentication.
ETCD_CERT_FILE=/etc/etcd/member.pem
ETCD_KEY_FILE=/etc/etcd/member.key
ETCD_PEER_CERT_FILE=/etc/etcd/member.pem
ETCD_PEER_KEY_FILE=/etc/etcd/member.key
ETCD_PEER_TRUSTED_CA_FILE=/etc/etcd/ca.pem
ETCD_PEER_CLIENT_CERT_AUTH=true
";
const CLIENT_CERTIFICATES: &str =
    "ETCD_TRUSTED_CA_FILE=/etc/etcd/ca.pem\nETCD_CLIENT_CERT_AUTH=true\n";
const OPEN: &str = "# Anyone who reaches these ports can redirect clients: admit only sites, \
                    members and database hosts.\n";

/// The common settings, then a paragraph for each member. `None` if the URLs cannot be a member at
/// each site.
pub(crate) fn settings(etcd: &Etcd, sites: usize) -> Option<String> {
    let urls = Vec::from_iter(etcd.endpoints.iter().map(|it| &it.0));
    let scheme = urls.get(sites - 1)?.scheme();
    let members = urls.iter().map(|url| {
        if url.scheme() == scheme {
            Member::of(url)
        } else {
            None
        }
    });
    let mut cluster = Vec::new();
    let mut paragraphs = String::new();
    for (number, member) in (1..).zip(members) {
        let Member {
            host,
            listen,
            client,
            peer,
        } = member?;
        cluster.push(format!("m{number}={scheme}://{host}:{peer}"));
        paragraphs += &format!(
            "\n# Only on {host}:\nETCD_NAME=m{number}\n\
             ETCD_LISTEN_CLIENT_URLS={scheme}://{listen}:{client}\n\
             ETCD_ADVERTISE_CLIENT_URLS={scheme}://{host}:{client}\n\
             ETCD_LISTEN_PEER_URLS={scheme}://{listen}:{peer}\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS={scheme}://{host}:{peer}\n"
        );
    }

    let security = match (scheme, &etcd.identity) {
        ("https", Some(_)) => [TLS, CLIENT_CERTIFICATES],
        ("https", None) => [TLS, OPEN],
        _ => ["", OPEN],
    };

    // Debian's package has already started a cluster of one member in the default directory.
    Some(format!(
        "ETCD_INITIAL_CLUSTER={}\nETCD_DATA_DIR=/var/lib/etcd/pointsman\n\
         ETCD_AUTO_COMPACTION_RETENTION=1h\n{}{paragraphs}",
        cluster.join(","),
        security.concat()
    ))
}

struct Member<'a> {
    host: &'a str,
    /// etcd listens only on IP addresses.
    listen: &'a str,
    client: u16,
    peer: u16,
}

impl<'a> Member<'a> {
    fn of(url: &'a Url) -> Option<Self> {
        let host = url.host_str()?;
        let client = url.port_or_known_default()?;
        let listen = if matches!(url.host()?, Host::Domain(_)) {
            "0.0.0.0"
        } else {
            host
        };
        Some(Self {
            host,
            listen,
            client,
            peer: client.checked_add(1)?,
        })
    }
}
