//! An example for each command. They are shown by `--help` and on the man pages, with the names of
//! config/pointsman.yaml.

use clap::Command;

const EXAMPLES: &[&str] = &[
    "pointsman init",
    "pointsman init website --name www.gtm.example.com --region eu-west=192.0.2.10 --region \
     us-east=198.51.100.10 --name-server fra1=203.0.113.53",
    "pointsman bundle",
    "pointsman bundle --renew",
    "pointsman install fra1.tar --dry-run",
    "pointsman install --yes -",
    "pointsman uninstall",
    "pointsman doctor",
    "pointsman doctor --skip delegation --fail-on warning -o json",
    "pointsman serve --config /etc/pointsman/pointsman.yaml",
    "pointsman check",
    "pointsman channel test",
    "pointsman schema workflow",
    "pointsman api token alice-laptop --person alice --role on-call --expires 90d --file \
     alice.token",
    "pointsman api revoke --credential alice-laptop --reason stolen",
    "pointsman api reinstate --person alice --reason returned",
    "pointsman api revoked",
    "pointsman api whoami --server 192.0.2.1:8443 --server-ca ca.pem --token-file alice.token",
    "pointsman api openapi",
    "pointsman convert gdnsd /etc/gdnsd --to converted",
    "pointsman query storefront.gtm.example.com AAAA --client 192.0.2.7",
    "pointsman what-if --lose eu-west",
    "pointsman what-if --lose quorum:sessions/eu-west --lose store --live",
    "pointsman test scenarios.yaml",
    "pointsman geo 192.0.2.7 2001:db8::7",
    "pointsman latency build latency.log latency.log.1 --to latency.map",
    "pointsman probe eu-west/service sessions",
    "pointsman status",
    "pointsman status --problems",
    "pointsman status eu-west storefront",
    "pointsman status --watch",
    "pointsman top",
    "pointsman switchover petstore-db --to us-east --reason \"kernel update\"",
    "pointsman failover petstore-db --reason \"db1 has lost power\"",
    "pointsman failover petstore-db --to us-east --accept-data-loss --reason \"db1 is gone\"",
    "pointsman region list",
    "pointsman site list",
    "pointsman version",
    "pointsman explain storefront.gtm.example.com --client 192.0.2.7",
    "pointsman explain storefront.gtm.example.com --at 2026-03-01T14:05:00Z",
    "pointsman history --since 2h --service storefront",
    "pointsman region drain eu-west --expires 2h --reason \"kernel update\"",
    "pointsman region drain eu-west --expires 2h --reason \"kernel update\" --dry-run",
    "pointsman region drain eu-west --expires 2h --reason \"kernel update\" --wait=95% --timeout \
     30m",
    "pointsman region drain eu-west --service storefront --expires 1h --reason \"deployment\"",
    "pointsman region force eu-west --expires 1h --reason \"faulty checks\"",
    "pointsman region hold eu-west --expires 1d --reason \"disks must be replaced first\"",
    "pointsman region release eu-west --reason \"the disks are new\"",
    "pointsman address drain 192.0.2.10 --expires 2h --reason \"kernel update\"",
    "pointsman address release 192.0.2.10 --reason \"the update is done\"",
    "pointsman dial storefront eu-west=90 us-east=10 --expires 1h --reason \"try the new release\"",
    "pointsman automation off --expires 4h --reason \"network maintenance\"",
    "pointsman automation on --reason \"the network is back\"",
    "pointsman site anycast",
    "pointsman site drain fra1 --expires 2h --reason \"kernel update\"",
    "pointsman site release fra1 --reason \"the update is done\"",
    "pointsman workflow lint workflows/petstore-failover.yaml",
    "pointsman workflow list",
    "pointsman workflow show petstore-failover",
    "pointsman workflow report petstore-failover --html report.html",
    "pointsman workflow ready petstore-failover",
    "pointsman workflow plan petstore-failover --from eu-west",
    "pointsman workflow run petstore-failover --from eu-west --to us-east --reason \"a drill\"",
    "pointsman workflow drill storefront-failover --from eu-west --reason \"every first Monday\"",
    "pointsman workflow approve --reason \"eu-west is gone for good\"",
    "pointsman workflow approve petstore-failover --question 3f9c01d27be4 --reason \"eu-west is \
     gone\"",
    "pointsman workflow decline --reason \"eu-west is coming back\"",
    "pointsman workflow pause petstore-failover --reason \"check the standby first\"",
    "pointsman workflow resume petstore-failover --reason \"the standby is fine\"",
    "pointsman workflow cancel petstore-failover --reason \"eu-west is back\"",
    "pointsman workflow retry petstore-failover promote-database --reason \"disk space freed\"",
    "pointsman workflow skip petstore-failover prescale --reason \"scaled by hand\"",
    "pointsman workflow resolve petstore-failover prescale --as applied --reason \"seen in the \
     console\"",
    "pointsman guard petstore-db eu-west --install --ask http://ns1.example.com:8053",
    "pointsman agent run --listen 127.0.0.1:8054 --token /etc/pointsman/token --state \
     /var/lib/pointsman-agent",
    "pointsman agent run --bus /etc/pointsman/bus.yaml --state /var/lib/pointsman-agent",
    "pointsman agent install db-eu-west_1",
    "pointsman agent discard /var/lib/postgresql/15/main-pointsman/saved-rejoin-12-k3fq.1",
    "pointsman agent test http://127.0.0.1:8054 --token /etc/pointsman/token",
    "pointsman keys list",
    "pointsman keys status gtm.example.com",
    "pointsman keys ds gtm.example.com",
    "pointsman keys generate gtm.example.com",
    "pointsman keys import gtm.example.com Kgtm.example.com.+013+12345",
    "pointsman keys roll gtm.example.com --role ksk",
    "pointsman keys ds-seen gtm.example.com 12345",
    "pointsman keys advance gtm.example.com",
    "pointsman keys continue --without sin1 --reason \"sin1 is switched off\"",
    "pointsman keys unsign gtm.example.com",
    "pointsman zone export gtm.example.com",
    "pointsman zone reset gtm.example.com _acme-challenge.gtm.example.com TXT --reason \"left \
     over\"",
    "pointsman region drain eu-west --move --parallel 50 --expires 8h --reason \"power work\"",
    "pointsman region release eu-west --move --parallel 50 --reason \"power is back\"",
    "pointsman evacuation show",
    "pointsman evacuation pause eu-west --reason \"errors are rising\"",
    "pointsman evacuation resume eu-west --reason \"false alarm\"",
    "pointsman evacuation cancel eu-west --reason \"work postponed\"",
    "pointsman database status petstore-db",
    "pointsman database move petstore-db --from eu-west --reason \"disk replacement\"",
    "pointsman workflow list --team payments --state blocked",
    "pointsman database confirm petstore-db db2.example.com:5432 --reason \"rebuilt with \
     pg_basebackup\"",
    "pointsman store adopt --reason \"the disk was replaced\"",
    "pointsman store start-empty --reason \"etcd is not installed yet\"",
    "pointsman backup /var/backups/pointsman.tar.gz",
    "pointsman restore /var/backups/pointsman.tar.gz",
    "pointsman reload --zone gtm.example.com",
    "pointsman reload --confirm-within 5m --reason \"new address for us-east\"",
    "pointsman diff",
    "pointsman diff old/pointsman.yaml new/pointsman.yaml --fail-on hazard",
    "pointsman upgrade",
    "pointsman demo --real",
];

/// Adds each example to the help of its command.
pub fn add_to(root: Command) -> Command {
    EXAMPLES.iter().fold(root, |command, example| {
        with_example(command, example, example.split(' ').skip(1))
    })
}

/// Adds the example to the subcommand that it calls. `words`: the example's arguments below
/// `command`.
fn with_example<'a>(
    command: Command,
    example: &str,
    mut words: impl Iterator<Item = &'a str>,
) -> Command {
    match words
        .next()
        .filter(|word| command.find_subcommand(word).is_some())
    {
        Some(word) => {
            let words: Vec<&str> = words.collect();
            command.mut_subcommand(word, |inner| {
                with_example(inner, example, words.into_iter())
            })
        }
        None => {
            let before = command
                .get_after_help()
                .map(|help| format!("{help}\n\n"))
                .unwrap_or_default();
            command.after_help(format!("{before}Example: {example}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::command;

    #[test]
    fn every_command_has_an_example_that_works() {
        for &example in EXAMPLES {
            let quoted = example.split('"').enumerate();
            let words = quoted.flat_map(|(n, part)| match n % 2 {
                0 => part.split_whitespace().collect(),
                _ => vec![part],
            });
            if let Err(why) = command().try_get_matches_from(words) {
                panic!("{example}: {why}");
            }
        }
        every_leaf(&command());
    }

    fn every_leaf(command: &Command) {
        let mut inner = command
            .get_subcommands()
            .filter(|inner| !inner.is_hide_set())
            .peekable();
        if inner.peek().is_none() {
            let help = command
                .get_after_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            // The description of `completions` has one.
            let is_shown = help.contains("Example: ") || command.get_name() == "completions";
            assert!(is_shown, "`{}` has no example", command.get_name());
        }

        inner.for_each(every_leaf);
    }
}
