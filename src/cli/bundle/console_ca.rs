//! The CA that operators import into a browser. It is valid only for the addresses of the sites.
//!
//! The sites' certificates are still signed by the hosts' CA, which guards, agents and commands
//! trust, and which may have no CA below it. So the console's CA certifies the key of the hosts' CA
//! instead, and each site sends that *cross-certificate* after its own:
//!
//! ```text
//!   console's CA ──► cross-certificate ─┐
//!                                       ├─► a site's certificate
//!                           hosts' CA ──┘
//! ```
//! The first two both have the name constraints, because some clients ignore those of a root.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, NameConstraints,
};
use serde::{Deserialize, Serialize};

use super::authority::{Authority, Ca, unmade, write_private};

/// No host has a name below this domain (RFC 6761).
const NO_DOMAIN: &str = "invalid";

/// The certificates of the console's CA, as PEM.
#[derive(Serialize, Deserialize)]
pub(super) struct ConsoleCa {
    /// The names and addresses that it is valid for.
    addresses: BTreeSet<String>,
    pub certificate: String,
    pub cross_certificate: String,
}

impl ConsoleCa {
    /// The CA for these names and addresses. It is issued if it is missing, or is for others.
    pub fn ensure(authority: &Authority, addresses: BTreeSet<String>) -> Result<Self, String> {
        let path = authority.file(Ca::Console, "json");
        let earlier = fs::read(&path).ok();
        let earlier: Option<Self> = earlier.and_then(|it| serde_json::from_slice(&it).ok());
        if let Some(earlier) = earlier
            && earlier.addresses == addresses
        {
            return Ok(earlier);
        }

        let issued = Self::issue(authority, addresses)?;
        write_private(&path, serde_json::json!(issued).to_string().as_bytes())?;
        Ok(issued)
    }

    fn issue(authority: &Authority, addresses: BTreeSet<String>) -> Result<Self, String> {
        let hosts_key = authority.key_of(Ca::Hosts)?;

        // With the same key, a browser that has the earlier certificate keeps trusting the sites
        // that it names.
        let key_file = authority.file(Ca::Console, "key");
        if !key_file.exists() {
            let key = KeyPair::generate().map_err(unmade)?;
            write_private(&key_file, key.serialize_pem().as_bytes())?;
        }
        let key = authority.key_of(Ca::Console)?;

        let mut root = constrained(authority.parameters(Ca::Console)?, &addresses);
        root.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
        let certificate = root.self_signed(&key).map_err(unmade)?;

        let mut cross = constrained(authority.parameters(Ca::Hosts)?, &addresses);
        cross.use_authority_key_identifier_extension = true;
        let cross = cross.signed_by(&hosts_key, &Issuer::new(root, key));

        Ok(Self {
            addresses,
            certificate: certificate.pem(),
            cross_certificate: cross.map_err(unmade)?.pem(),
        })
    }
}

fn constrained(mut ca: CertificateParams, addresses: &BTreeSet<String>) -> CertificateParams {
    ca.name_constraints = Some(name_constraints(addresses));
    ca.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    ca
}

/// A kind of name that the constraints do not mention is unrestricted, so both kinds always occur.
fn name_constraints(addresses: &BTreeSet<String>) -> NameConstraints {
    let network =
        |address, bits| GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(address, bits));

    let mut names = Vec::new();
    let mut networks = Vec::new();
    for address in addresses {
        match address.parse() {
            Ok(ip @ IpAddr::V4(_)) => networks.push(network(ip, 32)),
            Ok(ip @ IpAddr::V6(_)) => networks.push(network(ip, 128)),
            Err(_) => names.push(GeneralSubtree::DnsName(address.clone())),
        }
    }

    if names.is_empty() {
        names.push(GeneralSubtree::DnsName(NO_DOMAIN.to_owned()));
    }
    let mut excluded_subtrees = Vec::new();
    if networks.is_empty() {
        excluded_subtrees.push(network(Ipv4Addr::UNSPECIFIED.into(), 0));
        excluded_subtrees.push(network(Ipv6Addr::UNSPECIFIED.into(), 0));
    }

    NameConstraints {
        permitted_subtrees: [names, networks].concat(),
        excluded_subtrees,
    }
}
