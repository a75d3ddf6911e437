//! Concludes from Patroni's lists of members how its clusters are laid out, and writes the
//! `patroni` key.

use std::path::PathBuf;

use pointsman_base::Secret;
use pointsman_config::HostPort;

use crate::file_names::PATRONI_PASSWORD;
use crate::values::{DatabaseServer, Label};
use crate::yaml::scalar;

/// How Pointsman reaches Patroni.
#[derive(Debug)]
pub struct PatroniAccess {
    /// Whether one cluster has the servers of both regions.
    pub spans_regions: bool,
    /// The port of the REST API.
    pub port: u16,
    /// The CA certificates of the REST API; `None`: it has no TLS.
    pub ca: Option<PathBuf>,
    /// The user and password of `restapi.authentication`.
    pub login: Option<(String, Secret)>,
}

impl PatroniAccess {
    pub(crate) fn yaml(&self) -> String {
        let mut keys = vec![format!("port: {}", self.port)];
        keys.extend(self.spans_regions.then(|| "spans_regions: true".to_owned()));
        if let Some((user, _)) = &self.login {
            keys.push(format!(
                "user: {}, password: {{file: {PATRONI_PASSWORD}}}",
                scalar(user)
            ));
        }

        keys.extend(
            self.ca
                .iter()
                .map(|ca| format!("tls: {{ca: {}}}", scalar(ca.display()))),
        );
        format!("      patroni: {{{}}}\n", keys.join(", "))
    }
}

/// A server as Patroni lists it.
#[derive(Clone, Debug)]
pub struct ListedMember {
    /// The address of PostgreSQL.
    pub address: HostPort,
    /// Whether it has the tag `nofailover`.
    pub never_leads: bool,
}

/// All members, in their regions.
#[derive(Debug)]
pub struct PatroniLayout {
    /// The members. In a regional cluster, those that can lead come first.
    pub servers: Vec<DatabaseServer>,
    /// Whether they are one cluster.
    pub spans_regions: bool,
}

impl PatroniLayout {
    /// Completes the given servers from the members that a Patroni in each region lists.
    ///
    /// # Errors
    /// The region of a member is unknown, or its address is invalid.
    pub fn new(
        given: &[DatabaseServer],
        lists: [(&Label, Vec<ListedMember>); 2],
    ) -> Result<Self, String> {
        let [(_, first), (_, second)] = &lists;
        if first
            .iter()
            .any(|member| second.iter().any(|it| it.address == member.address))
        {
            let is_given =
                |member: &ListedMember| given.iter().any(|it| it.address == member.address);
            if first.len() == given.len() && first.iter().all(is_given) {
                return Ok(Self {
                    servers: given.to_vec(),
                    spans_regions: true,
                });
            }

            let options = String::from_iter(
                first
                    .iter()
                    .map(|it| format!(" --database REGION={}", it.address)),
            );
            return Err(format!(
                "--database: one Patroni cluster spans both regions, so give each of its members \
                 with its region:{options}"
            ));
        }

        let mut servers = Vec::new();
        for (region, mut members) in lists {
            members.sort_by_key(|it| it.never_leads);
            for ListedMember { address, .. } in members {
                let server = format!("{region}={address}").parse();
                servers.push(
                    server
                        .map_err(|why| format!("Patroni's `postgresql.connect_address`: {why}"))?,
                );
            }
        }

        Ok(Self {
            servers,
            spans_regions: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The member `n` has `nofailover`.
    fn layout(given: &str, [eu, us]: [&str; 2]) -> Result<(String, bool), String> {
        let member = |host: &str| ListedMember {
            address: HostPort {
                host: host.to_owned(),
                port: 1,
            },
            never_leads: host == "n",
        };

        let members = |hosts: &str| hosts.split(' ').map(member).collect();
        let given = Vec::from_iter(
            given
                .split(' ')
                .map(|it| format!("{it}:1").parse().unwrap()),
        );
        let found = PatroniLayout::new(
            &given,
            [(&"eu".parse()?, members(eu)), (&"us".parse()?, members(us))],
        )?;
        let servers = Vec::from_iter(
            found
                .servers
                .iter()
                .map(|it| format!("{}={}", it.region, it.address.host)),
        );
        Ok((servers.join(" "), found.spans_regions))
    }

    #[test]
    fn regional_clusters_are_completed_and_a_spanning_one_must_be_complete() {
        assert_eq!(
            layout("eu=alias us=c", ["n a", "c"]),
            Ok(("eu=a eu=n us=c".to_owned(), false))
        );
        assert_eq!(
            layout("eu=a us=c", ["a c", "c a"]),
            Ok(("eu=a us=c".to_owned(), true))
        );
        assert!(
            layout("eu=a us=c", ["a b c", "a b c"])
                .unwrap_err()
                .contains("REGION=b:1")
        );
        assert!(layout("eu=a us=c", ["a $(b)", "c"]).is_err());
    }
}
