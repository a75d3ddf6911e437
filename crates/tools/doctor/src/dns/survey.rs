//! What the servers of a zone and of its parent have replied.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use pointsman_wire::Name;

use super::{Expected, Reply, Response};
use crate::{Diagnosis, Kind, Urgency};

/// All replies about one zone.
#[derive(Debug)]
pub struct Survey {
    /// What should be served.
    pub expected: Expected,
    /// The servers of the parent, or why none was found.
    pub parents: Result<Vec<ParentServer>, String>,
    /// The addresses of the name servers that the zone or the parent lists, or why they could not
    /// be looked up.
    pub hosts: BTreeMap<Name, Result<BTreeSet<IpAddr>, String>>,
    /// One entry for each of those addresses.
    pub servers: Vec<NameServer>,
    /// A resolver's reply for the SOA record; `None` if it was not asked.
    pub resolved: Option<Reply>,
}

/// A server of the parent zone.
#[derive(Debug)]
pub struct ParentServer {
    /// Its address.
    pub address: SocketAddr,
    /// Its reply for the zone's NS records.
    pub referral: Reply,
    /// Its reply for the zone's DS records.
    pub ds: Reply,
}

/// One address of a server of the zone.
#[derive(Debug)]
pub struct NameServer {
    /// Its name.
    pub host: Name,
    /// The address.
    pub address: IpAddr,
    /// Its reply for the SOA record over UDP.
    pub udp: Reply,
    /// The same over TCP.
    pub tcp: Reply,
    /// Its reply for the DNSKEY records; `None` if it does not serve the zone.
    pub keys: Option<Reply>,
    /// Its replies to [`Expected::questions`], up to the first that is missing.
    pub answers: Vec<Reply>,
}

impl NameServer {
    /// `None`: it serves the zone over neither transport.
    pub fn serial(&self, zone: &Name) -> Option<u32> {
        self.udp
            .iter()
            .chain(&self.tcp)
            .find_map(|it| it.serial(zone))
    }

    pub(super) fn dnskeys(&self, zone: &Name) -> Option<BTreeSet<&[u8]>> {
        let response = self
            .keys
            .as_ref()?
            .as_ref()
            .ok()
            .filter(|it| it.is_authoritative())?;
        Some(response.data(zone, pointsman_wire::RecordType::DNSKEY))
    }
}

impl fmt::Display for NameServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.host, self.address)
    }
}

impl Survey {
    /// Applies a rule to the reply of each server of the parent. The rule returns `None` for a
    /// response that does not come from the parent zone. A finding names its servers unless all
    /// have it.
    pub(super) fn at_each_parent(
        &self,
        reply: fn(&ParentServer) -> &Reply,
        rule: impl Fn(&Response) -> Option<Vec<Diagnosis>>,
    ) -> Vec<Diagnosis> {
        let zone = &self.expected.zone;
        let mut judged = Vec::new();
        let mut failures = Vec::from_iter(self.parents.as_ref().err().cloned());
        for parent in self.parents.iter().flatten() {
            match reply(parent).as_ref().map(&rule) {
                Ok(Some(findings)) => judged.push((parent.address, findings)),
                Ok(None) => {
                    failures.push(format!("{} does not serve the parent zone", parent.address));
                }
                Err(why) => failures.push(why.to_string()),
            }
        }

        let failures = pointsman_base::listed(&failures);
        if judged.is_empty() {
            let fix = "check `dns.resolvers`, and allow outgoing DNS; for a private zone, add \
                       `--skip delegation,dnssec`";
            return vec![Diagnosis::unchecked(
                format!("the parent of {zone} cannot be asked: {failures}"),
                fix,
            )];
        }

        let mut found = Vec::new();
        for (address, findings) in &judged {
            found.extend(findings.iter().map(|finding| {
                if judged.iter().all(|(_, other)| other.contains(finding)) {
                    finding.clone()
                } else {
                    Diagnosis {
                        message: format!("at {address}, {}", finding.message),
                        ..finding.clone()
                    }
                }
            }));
        }

        if !failures.is_empty() {
            found.push(Diagnosis::new(
                Urgency::Note,
                Kind::NotChecked,
                format!("some servers of the parent of {zone} were not checked: {failures}"),
                "run `pointsman doctor` at a site that reaches them",
            ));
        }

        found
    }

    pub(super) fn nothing_to_compare(&self) -> Vec<Diagnosis> {
        vec![Diagnosis::unchecked(
            format!("no name server of {} responds", self.expected.zone),
            "fix the findings under `servers` first",
        )]
    }
}
