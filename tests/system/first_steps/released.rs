//! The directory of `init` and the bundles of the releases: see `tests/released/README.md`.

use std::fs;
use std::path::{Path, PathBuf};

use pointsman_base::Timestamp;
use pointsman_bundle::Bundle;

use super::{run, succeed};
use crate::common::Scratch;

const INIT: &str = "pointsman init database --offline --system postgres --name shop.example.com \
     --resolver 127.0.0.1:1 --region eu=127.0.38.21 --region us=127.0.38.22 \
     --database eu=127.0.38.31:5432 --database us=127.0.38.32:5432 \
     --name-server fra1=127.0.38.11@eu --name-server nyc1=127.0.38.12@us \
     --witness lon1=127.0.38.13 --channel https://127.0.38.40/hook --to init";
const SITES: [&str; 3] = ["fra1", "nyc1", "lon1"];
const DATABASE_HOSTS: [&str; 2] = ["127.0.38.31", "127.0.38.32"];

const RELEASES: [&str; 2] = ["794716e1", NEWEST];
const NEWEST: &str = "0.4.0";

fn archive(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{release}/init.tar.gz"))
}

/// A copy of a release's sample, with the directory `init`.
fn unpack(release: &str) -> Scratch {
    let scratch = Scratch::new("released-init");
    succeed(
        scratch.path(),
        &format!("tar xzf '{}'", archive(release).display()),
    );
    scratch
}

fn bundle(at: &Path, host: &str) -> Bundle {
    Bundle::unpack(&fs::read(at.join(format!("hosts/{host}.tar"))).unwrap()).unwrap()
}

/// The words that run a command this many days after the sample was made. Its certificates expire.
fn days_later(at: &Path, days: i64) -> String {
    let written_at = bundle(at, "fra1").manifest.written_at.as_second();
    let time = Timestamp::from_second(written_at + days * 86_400).unwrap();
    format!(
        "faketime --exclude-monotonic '{}'",
        time.strftime("%F %T UTC")
    )
}

/// Makes the newest sample with the binary under test.
fn record() {
    let scratch = Scratch::new("released-init");
    succeed(scratch.path(), INIT);
    succeed(
        scratch.path(),
        &format!("tar czf '{}' init", archive(NEWEST).display()),
    );
}

#[test]
fn the_directory_is_still_valid_and_passes_its_scenarios() {
    if std::env::var_os("POINTSMAN_BLESS").is_some() {
        record();
    }

    for release in RELEASES {
        let scratch = unpack(release);
        let at = &scratch.path().join("init");
        let clock = days_later(at, 1);

        succeed(at, &format!("{clock} pointsman check pointsman.yaml"));
        succeed(
            at,
            &format!("{clock} pointsman test scenarios.yaml --config pointsman.yaml"),
        );
    }
}

#[test]
fn bundle_changes_no_file_of_the_newest_release() {
    let scratch = unpack(NEWEST);
    let at = &scratch.path().join("init");
    let hosts = Vec::from_iter(SITES.into_iter().chain(DATABASE_HOSTS));
    let released = Vec::from_iter(hosts.iter().map(|host| bundle(at, host)));

    succeed(at, &format!("{} pointsman bundle", days_later(at, 1)));
    for (host, released) in hosts.iter().zip(&released) {
        let Bundle { manifest, contents } = bundle(at, host);
        assert_eq!(manifest.installation, released.manifest.installation);
        assert!(released.manifest.revision.is_some(), "{host}");
        assert!(contents == released.contents, "{host}");
    }
}

#[test]
fn bundle_keeps_the_secrets_and_renews_expired_certificates_under_the_same_cas() {
    let scratch = unpack("794716e1");
    let at = &scratch.path().join("init");
    let hosts = Vec::from_iter(SITES.into_iter().chain(DATABASE_HOSTS));
    let released = Vec::from_iter(hosts.iter().map(|host| bundle(at, host)));
    let soon = days_later(at, 1);
    let after_expiry = days_later(at, 1000);

    succeed(at, &format!("{soon} pointsman bundle"));
    for (host, released) in hosts.iter().zip(&released) {
        let Bundle { manifest, contents } = bundle(at, host);
        assert_eq!(manifest.installation, released.manifest.installation);
        for (name, content) in &released.contents {
            let is_witness_login =
                name.starts_with("etcd-client.") || name.contains("administrator");
            let is_kept = match contents.get(name) {
                // The cross-certificate follows.
                Some(chain) if name == "api.pem" => chain.starts_with(content),
                new => new == Some(content),
            };
            assert_eq!(
                is_kept,
                !(*host == "lon1" && is_witness_login),
                "{name} of {host}"
            );
        }
    }

    succeed(at, "tar xf hosts/fra1.tar -C .. files/api.pem");
    let chain = "-untrusted ../files/api.pem ../files/api.pem";
    for ca in ["pointsman-ca.pem", "pointsman-console-ca.pem"] {
        succeed(at, &format!("{soon} openssl verify -CAfile {ca} {chain}"));
    }

    succeed(at, "cp pointsman-ca.pem ../released-ca.pem");
    succeed(at, &format!("{after_expiry} pointsman bundle"));
    succeed(at, "tar xf hosts/fra1.tar -C .. files/api.pem");
    succeed(
        scratch.path(),
        &format!("{after_expiry} openssl verify -CAfile released-ca.pem files/api.pem"),
    );
}

/// `install --dry-run` runs in namespaces in which it finds an empty host. It only asks etcd for its
/// version, and Debian 12's is too old for guards.
fn assert_install_accepts_the_bundles(release: &str) {
    const EMPTY_HOST: &str = "
        ip link set lo up && mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /var/lib &&
        mkdir -p /run/systemd/system && echo '#!/bin/sh' > /run/etcd &&
        echo 'echo etcd Version: 3.5.21' >> /run/etcd && chmod +x /run/etcd && \"$@\"";
    let scratch = unpack(release);
    let at = &scratch.path().join("init");
    fs::write(scratch.path().join("empty-host.sh"), EMPTY_HOST).unwrap();
    let clock = days_later(at, 1);
    let install = |host: &str| {
        run(
            at,
            &format!(
                "unshare --mount --net --pid --fork --mount-proc sh ../empty-host.sh {clock} \
                 pointsman install --dry-run --etcd-program /run/etcd hosts/{host}.tar"
            ),
        )
    };

    for site in SITES {
        let output = install(site);
        assert!(
            output.succeeded() && output.out.contains("pointsman.yaml"),
            "{output}"
        );
    }

    // The bundle and its configuration are accepted before the server is looked for.
    for host in DATABASE_HOSTS {
        let output = install(host);
        assert!(output.err.contains(&format!("{host}:5432")), "{output}");
    }
}

#[test]
fn install_still_accepts_the_bundles() {
    for release in RELEASES {
        assert_install_accepts_the_bundles(release);
    }
}
