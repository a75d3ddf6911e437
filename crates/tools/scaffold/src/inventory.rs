//! Writes `hosts.yaml`.

use crate::blueprint::Blueprint;
use crate::yaml::{list, scalar};

/// `installation`: a random name, which tells this installation's bundles from those of others.
pub(crate) fn write(plan: &Blueprint, installation: &str) -> String {
    let answers = &plan.answers;
    let mut out = format!(
        "\
# What `pointsman bundle` cannot find in the configuration. Run that command after a change.
installation: \"{installation}\"
issue_certificates: true        # with the keys in authority/
guards: {}

# The other hosts reach a site at its first address, and the databases admit all of its addresses.
# If a site's host also has a database server, add the name that the configuration has for it.
sites:
",
        plan.has_guards()
    );

    for (site, host) in answers.sites().zip(answers.site_hosts()) {
        let server = answers.name_servers.iter().find(|it| it.site == *site);
        let mut addresses = vec![host];
        addresses.extend(server.map(|it| it.address.to_string()));
        addresses.dedup();
        if let Some(database) = plan.database() {
            addresses.extend(database.names_of(&addresses));
        }
        out += &format!("  {}: {}\n", scalar(site), list(addresses.iter()));
    }

    if answers.etcd.is_own {
        out += &format!(
            "\n# Only these sites may create the etcd cluster. Do not add later sites here.\n\
             etcd_founders: {}\n",
            list(answers.sites())
        );
    }
    out
}
