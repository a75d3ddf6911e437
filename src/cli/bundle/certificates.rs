//! The certificates that each host gets.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use pointsman_bundle::etcd_files::{ADMINISTRATOR, PEER, PEER_CA, SERVER, SITE_USER};
use pointsman_bundle::{FileReader, HostPlan, forget_identity, witness_user};
use pointsman_scaffold::{AGENT_CERTIFICATE, API_CERTIFICATE, ETCD_CERTIFICATE};

use super::authority::{Authority, Ca, Subject};
use super::console_ca::ConsoleCa;

/// Certificates and keys, by their paths in a bundle.
#[derive(Default)]
pub(super) struct HostCertificates {
    pub files: BTreeMap<String, (String, FileReader)>,
    /// The earliest expiry.
    pub ends: Option<Timestamp>,
}

pub(super) fn of_host(
    authority: &Authority,
    console: &ConsoleCa,
    host: &HostPlan,
    has_own_etcd: bool,
) -> Result<HostCertificates, String> {
    let mut found = issue(authority, host, has_own_etcd)?;
    if let Some((chain, _)) = found.files.get_mut(API_CERTIFICATE) {
        chain.push_str(&console.cross_certificate);
    }
    Ok(found)
}

fn issue(
    authority: &Authority,
    host: &HostPlan,
    has_own_etcd: bool,
) -> Result<HostCertificates, String> {
    let server = |ca| Subject {
        ca,
        common_name: host.name.clone(),
        addresses: host.addresses.clone(),
    };
    let user = |name: &str| Subject {
        ca: Ca::Etcd,
        common_name: name.to_owned(),
        addresses: Vec::new(),
    };

    let mut wanted = Vec::new();
    if host.site.is_some() {
        wanted.push((
            API_CERTIFICATE.to_owned(),
            server(Ca::Hosts),
            FileReader::Daemon,
        ));
    }
    if let Some(site) = &host.site
        && has_own_etcd
    {
        let login = if host.is_witness {
            user(&witness_user(site))
        } else {
            user(SITE_USER)
        };
        wanted.push((ETCD_CERTIFICATE.to_owned(), login, FileReader::Daemon));
    }
    if host.etcd.is_some() {
        wanted.extend([
            (format!("{SERVER}.pem"), server(Ca::Etcd), FileReader::Etcd),
            (
                format!("{PEER}.pem"),
                server(Ca::EtcdPeers),
                FileReader::Etcd,
            ),
        ]);
    }
    if host.etcd.as_ref().is_some_and(|it| !it.is_delegated) {
        wanted.push((
            format!("{ADMINISTRATOR}.pem"),
            user("root"),
            FileReader::Root,
        ));
    }
    if host.servers.iter().any(|it| it.agent.is_some()) {
        wanted.push((
            AGENT_CERTIFICATE.to_owned(),
            server(Ca::Hosts),
            FileReader::Database,
        ));
    }
    for guarded in host
        .servers
        .iter()
        .filter(|it| it.guard.is_some() && has_own_etcd)
    {
        let [certificate, _] = guarded.guard_identity();
        wanted.push((
            certificate,
            user(&guarded.guard_user()),
            FileReader::Database,
        ));

        let [certificate, _] = forget_identity(&guarded.cluster, &guarded.region);
        wanted.push((certificate, user(&guarded.forget_user()), FileReader::Root));
    }

    let mut found = HostCertificates::default();
    for (certificate, subject, reader) in wanted {
        let stem = certificate.trim_end_matches(".pem").to_owned();
        let issued = authority.issue(&host.name, &stem, subject)?;
        found.ends = found.ends.into_iter().chain([issued.ends]).min();
        found.files.extend([
            (certificate, (issued.certificate, FileReader::Everyone)),
            (format!("{stem}.key"), (issued.key, reader)),
        ]);
    }

    if host.etcd.is_some() {
        let peers = authority.certificate_of(Ca::EtcdPeers)?;
        found
            .files
            .insert(PEER_CA.to_owned(), (peers, FileReader::Everyone));
    }
    Ok(found)
}

/// Certificates for the operator's own directory, which name all hosts. With them, commands can use
/// the configuration there, and a copy of it still suits the manual steps.
pub(super) fn of_directory(
    authority: &Authority,
    hosts: &[HostPlan],
    has_own_etcd: bool,
) -> Result<HostCertificates, String> {
    let servers = hosts.iter().flat_map(|host| &host.servers);
    let mut all = HostPlan {
        name: "_operator".to_owned(),
        addresses: hosts.iter().flat_map(|it| it.addresses.clone()).collect(),
        site: hosts.iter().find_map(|host| host.site.clone()),
        servers: servers.cloned().collect(),
        ..HostPlan::default()
    };
    for server in &mut all.servers {
        server.guard = None;
    }
    issue(authority, &all, has_own_etcd)
}
