//! The bundles that `init` and `bundle` write. `make outages` installs them on hosts with systemd.

use std::fs;
use std::path::Path;

use pointsman_bundle::{Bundle, FileReader};

use super::files::assert_valid;
use super::{doctor_of, findings, json, run, succeed};
use crate::common::Scratch;

const PAGER: &str = "https://pager.example.com/T0K3N";
pub(super) const INIT: &str = "pointsman init database --offline --system postgres --name shop.example.com \
     --resolver 127.0.0.1:1 --region eu=192.0.2.10 --region us=198.51.100.10 \
     --database eu=127.0.1.1:5432 --database us=localhost:5432 \
     --name-server fra1=127.0.2.1@eu --name-server nyc1=127.0.2.2@us --witness lon1=127.0.2.3";
const HOSTS: [&str; 5] = ["fra1", "nyc1", "lon1", "127.0.1.1", "localhost"];

pub(super) fn init(options: &str) -> Scratch {
    let scratch = Scratch::new("bundles");
    succeed(
        scratch.path(),
        &format!("umask 0; {INIT} --channel {PAGER} {options}"),
    );
    scratch
}

fn bundle(at: &Path, host: &str) -> Bundle {
    Bundle::unpack(&fs::read(at.join(format!("hosts/{host}.tar"))).unwrap()).unwrap()
}

/// The hosts whose archive has this text anywhere.
fn holders_of(at: &Path, text: &str) -> Vec<&'static str> {
    let has = |host: &&str| {
        let archive = fs::read(at.join(format!("hosts/{host}.tar"))).unwrap();
        String::from_utf8_lossy(&archive).contains(text.trim())
    };
    HOSTS.into_iter().filter(has).collect()
}

fn edit(at: &Path, name: &str, old: &str, new: &str) {
    let text = fs::read_to_string(at.join(name)).unwrap();
    assert!(text.contains(old), "{text}");
    fs::write(at.join(name), text.replacen(old, new, 1)).unwrap();
}

#[test]
fn each_secret_reaches_only_the_hosts_that_use_it() {
    let scratch = init("");
    let at = scratch.path();
    assert_valid(at);

    let holders = |file: &str| holders_of(at, &fs::read_to_string(at.join(file)).unwrap());
    assert_eq!(holders("on-call.secret"), ["fra1", "nyc1"]);
    assert_eq!(
        holders("agent-db-eu_1.token"),
        ["fra1", "nyc1", "127.0.1.1"]
    );
    assert_eq!(
        holders("agent-db-us_1.token"),
        ["fra1", "nyc1", "localhost"]
    );
    assert_eq!(holders("rejoin.password"), ["127.0.1.1", "localhost"]);
    assert_eq!(
        holders("db.password"),
        ["fra1", "nyc1", "127.0.1.1", "localhost"]
    );
    assert_eq!(holders("monitor.password"), HOSTS);
    assert_eq!(holders("heartbeat.password"), HOSTS);

    let kept = succeed(at, "ls console.token *.key authority/*.key").out;
    assert_eq!(kept.lines().count(), 8, "{kept}");
    for file in kept.lines() {
        assert_eq!(holders(file), [""; 0], "{file}");
    }

    for host in HOSTS {
        let Bundle { manifest, contents } = bundle(at, host);
        for (name, content) in contents {
            let text = String::from_utf8(content).unwrap();
            if text.contains("PRIVATE KEY") {
                assert_eq!(holders_of(at, &text), [host], "{name}");
            }
            let is_public = [".pem", ".yaml", ".zone"]
                .iter()
                .any(|it| name.ends_with(it));
            assert_eq!(
                manifest.files[&name].reader == FileReader::Everyone,
                is_public,
                "{name}"
            );
        }
    }

    let open = "find . -mindepth 1 -perm /077 ! -name '*.yaml' ! -name '*.zone' ! -name '*.pem'";
    assert_eq!(
        succeed(at, &format!("{open} | LC_ALL=C sort")).out,
        "./.gitignore\n./parent-records.txt\n./pointsman-revisions.txt\n"
    );
}

#[test]
fn only_a_member_has_a_certificate_that_the_other_members_accept() {
    let scratch = init("");
    let at = scratch.path();
    succeed(
        at,
        "mkdir site db && tar xf hosts/fra1.tar -C site && tar xf hosts/localhost.tar -C db",
    );

    let is_accepted = |ca: &str, purpose: &str, file: &str| {
        let verify = format!("openssl verify -x509_strict -CAfile {ca} -purpose {purpose} {file}");
        run(at, &verify).succeeded()
    };
    let peers = "site/files/etcd/peer-ca.pem";
    assert!(is_accepted(peers, "sslclient", "site/files/etcd/peer.pem"));
    for client in ["db/files/guard-db-us.pem", "site/files/etcd-client.pem"] {
        assert!(is_accepted("etcd-ca.pem", "sslclient", client));
        assert!(!is_accepted("etcd-ca.pem", "sslserver", client));
        assert!(!is_accepted(peers, "sslclient", client));
    }

    let as_site = "sslserver -verify_ip 127.0.2.1";
    assert!(is_accepted(
        "pointsman-ca.pem",
        as_site,
        "site/files/api.pem"
    ));
    assert!(!is_accepted(
        "pointsman-ca.pem",
        as_site,
        "db/files/agent.pem"
    ));
}

/// The users as which a host can log in to etcd, each with who may read its key.
fn logins_for_etcd(at: &Path, host: &str) -> Vec<(String, FileReader)> {
    let Bundle { manifest, contents } = bundle(at, host);
    let mut logins = Vec::new();
    for (name, certificate) in contents {
        let Some(key) = manifest.files.get(&name.replace(".pem", ".key")) else {
            continue;
        };

        fs::write(at.join("login.pem"), certificate).unwrap();
        let subject = run(
            at,
            "openssl verify -no_check_time -CAfile etcd-ca.pem -purpose sslclient login.pem >&2 && \
             openssl x509 -in login.pem -noout -subject -nameopt RFC2253",
        );
        if let Some(user) = subject.out.trim().strip_prefix("subject=CN=") {
            logins.push((user.to_owned(), key.reader));
        }
    }
    logins
}

#[test]
fn only_the_sites_that_serve_have_the_root_of_etcd() {
    use FileReader::{Daemon, Database, Root};

    let scratch = init("");
    let at = scratch.path();
    let assert_logins = |host, expected: &[(&str, FileReader)]| {
        let expected = expected.iter().map(|(user, it)| ((*user).to_owned(), *it));
        assert_eq!(logins_for_etcd(at, host), Vec::from_iter(expected));
    };

    assert_logins("fra1", &[("site", Daemon), ("root", Root)]);
    assert_logins("lon1", &[("witness/lon1", Daemon)]);
    assert_logins(
        "localhost",
        &[("forget/db/us", Root), ("guard/db/us", Database)],
    );

    // Otherwise nobody could give etcd its roles.
    succeed(
        at,
        r#"sed -i -E 's,"https://127.0.2.[12]:2479"\, ,,g' pointsman.yaml && pointsman bundle"#,
    );
    assert_logins("lon1", &[("witness/lon1", Daemon), ("root", Root)]);
}

#[test]
fn the_witness_is_installed_after_the_other_sites() {
    let scratch = init("");
    let to_front = "sed -i '/^  fra1:/{h;d}; /^  nyc1:/{H;d}; /^  lon1:/G' pointsman.yaml";
    succeed(scratch.path(), to_front);

    let printed = json(&succeed(scratch.path(), "pointsman bundle -o json"));
    let bundles = printed["bundles"].as_array().unwrap().iter();
    let names = Vec::from_iter(bundles.map(|it| it["name"].as_str().unwrap()));
    assert_eq!(names[..3], ["fra1", "nyc1", "lon1"]);
}

#[test]
fn an_inventory_that_never_had_the_key_guards_gets_a_warning() {
    let scratch = init("");
    let at = scratch.path();
    edit(at, "hosts.yaml", "guards: true", "guards: false");
    assert!(!succeed(at, "pointsman bundle").err.contains("guards"));

    edit(at, "hosts.yaml", "guards: false", "");
    let printed = succeed(at, "pointsman bundle");
    assert!(printed.err.contains("has no key `guards`"), "{printed}");
}

#[test]
fn doctor_warns_before_the_certificates_expire_and_bundle_renews_them() {
    let scratch = Scratch::new("bundles");
    let at = scratch.path();
    succeed(at, &format!("faketime '790 days ago' {INIT} --no-rejoin"));
    let doctor = format!(
        "pointsman -c pointsman.yaml --site fra1 {} --user root",
        doctor_of("files")
    );
    let is_warned = || {
        findings(&run(at, &doctor))
            .iter()
            .any(|it| it["kind"] == "certificate_expires")
    };
    let certificate = || bundle(at, "fra1").contents["api.pem"].clone();

    let first = bundle(at, "fra1");
    assert!(is_warned());
    succeed(at, "pointsman bundle");
    assert!(!is_warned());

    let renewed = certificate();
    assert_ne!(renewed, first.contents["api.pem"]);
    succeed(at, "pointsman bundle");
    assert_eq!(certificate(), renewed);
    succeed(at, "pointsman bundle --renew");
    assert_ne!(certificate(), renewed);
    assert_eq!(
        bundle(at, "fra1").contents["api.key"],
        first.contents["api.key"]
    );
}

#[test]
fn the_files_of_an_edit_reach_the_sites_and_its_secrets_no_database_host() {
    let scratch = init("");
    let at = scratch.path();
    succeed(
        at,
        "mkdir teams empty && echo hunter2hunter2 > teams/hook.token && printf '#!/bin/sh\\n' > \
         check.sh && chmod +x check.sh && echo unrelated > notes.txt",
    );
    let team = "channels: {chat: {slack: {url: {file: hook.token}}}}\n";
    fs::write(at.join("teams/a.yaml"), team).unwrap();
    let more = "include: [teams, empty]\n# password=inacomment\nservices:\n";
    edit(at, "pointsman.yaml", "services:\n", more);
    let check = "    layers:\n      reach: [{exec: {argv: [/etc/pointsman/check.sh], env: {TOKEN: written}}}]\n";
    edit(at, "pointsman.yaml", "    layers:\n", check);
    succeed(at, "pointsman bundle");

    assert_eq!(holders_of(at, "hunter2hunter2"), ["fra1", "nyc1"]);
    assert_eq!(holders_of(at, "inacomment"), ["fra1", "nyc1", "lon1"]);
    assert_eq!(holders_of(at, "TOKEN: written"), ["fra1", "nyc1", "lon1"]);
    assert_eq!(holders_of(at, "channels: {chat"), HOSTS);
    assert_eq!(holders_of(at, "unrelated"), [""; 0]);

    let manifest = bundle(at, "lon1").manifest;
    assert_eq!(manifest.files["pointsman.yaml"].reader, FileReader::Daemon);
    assert!(manifest.files["check.sh"].is_executable);
    assert!(manifest.directories.contains(&"empty".to_owned()));
}

#[test]
fn a_witness_gets_only_the_secrets_of_its_checks_and_loads_without_the_others() {
    let scratch = init("");
    let at = scratch.path();
    succeed(
        at,
        "openssl rand -base64 32 >tsig && for name in cookie traces scale probe db.password.next \
         monitor.password.next; do openssl rand -hex 16 >$name; done",
    );
    let more = "keys: {transfer: {algorithm: hmac-sha256, secret: {file: tsig}}}\n\
         traces: {url: 'http://127.0.0.1:1/', headers: {authorization: {file: traces}}}\n\
         services:\n";
    edit(at, "pointsman.yaml", "services:\n", more);
    let cookies = "dns: {cookies: {secrets: [{file: cookie}]}, resolvers";
    edit(at, "pointsman.yaml", "dns: {resolvers", cookies);
    let region = "    capacity_hook: {url: 'http://127.0.0.1:1/', headers: {token: {file: scale}}}\n    \
         layers:\n      reach: [{exec: {argv: [/bin/true], env: {TOKEN: {file: probe}}}}]\n";
    edit(at, "pointsman.yaml", "    layers:\n", region);
    succeed(at, "pointsman bundle");

    let witness_has = |file: &str| {
        let secret = fs::read_to_string(at.join(file)).unwrap();
        let holders = holders_of(at, &secret);
        assert!(holders.contains(&"fra1"), "{file}");
        holders.contains(&"lon1")
    };
    for file in ["tsig", "cookie", "traces", "scale", "db.password.next"] {
        assert!(!witness_has(file), "{file}");
    }
    for file in ["probe", "monitor.password.next"] {
        assert!(witness_has(file), "{file}");
    }

    succeed(at, "mkdir witness && tar xf hosts/lon1.tar -C witness");
    let check = |site: &str| {
        let command =
            format!("pointsman -c witness/files/pointsman.yaml --site {site} check --secrets");
        run(at, &command)
    };
    let as_witness = check("lon1");
    assert!(as_witness.succeeded(), "{as_witness}");
    assert!(!check("fra1").succeeded());
}

#[test]
fn a_witness_keeps_a_password_that_its_checks_share_and_doctor_warns() {
    let scratch = init("");
    let at = scratch.path();
    let doctor = format!(
        "pointsman -c pointsman.yaml --site fra1 {}",
        doctor_of("survival")
    );
    let is_warned = || {
        let found = findings(&run(at, &doctor));
        found.iter().any(|it| it["kind"] == "shared_password")
    };
    assert!(!is_warned());

    let password = fs::read_to_string(at.join("db.password")).unwrap();
    for change in [
        "s/heartbeat.password/db.password/",
        "/^ *heartbeat:/d; /^ *monitor:/d",
    ] {
        succeed(at, &format!("sed -i '{change}' pointsman.yaml"));
        succeed(at, "pointsman bundle");
        assert_eq!(holders_of(at, &password), HOSTS, "{change}");
        assert!(is_warned(), "{change}");
    }
}

#[test]
fn an_error_names_its_fix_and_leaves_the_bundles() {
    let scratch = init("");
    let at = scratch.path();
    let before = bundle(at, "fra1");
    succeed(at, "mkdir .good && cp -r * .good");

    for (change, named) in [
        ("sed -i /nyc1:/d hosts.yaml", "nyc1: [ADDRESS]"),
        ("sed -i s/nyc1:/nyc2:/ hosts.yaml", "`nyc2`"),
        (
            "sed -i s/127.0.2.2/127.0.2.9/ hosts.yaml",
            "store.etcd.endpoints",
        ),
        ("sed -i s/127.0.2.2/127.0.2.1/ hosts.yaml", "twice"),
        ("sed -i s/^guards/gaurds/ hosts.yaml", "gaurds"),
        ("sed -i /^guards/d hosts.yaml", "has lost its key `guards`"),
        ("rm hosts.yaml", "installation:"),
        ("rm db.password", "db.password"),
        ("rm -r authority", "backup"),
        ("echo bogus: 1 >> pointsman.yaml", "bogus"),
    ] {
        let output = run(at, &format!("{change}; pointsman bundle"));
        assert!(
            !output.succeeded() && output.err.contains(named),
            "{change}: {output}"
        );
        assert!(bundle(at, "fra1") == before, "{change}");
        succeed(at, "cp -r .good/* .");
    }
}

#[test]
fn a_later_member_cannot_create_a_cluster_and_a_retired_site_has_no_bundle() {
    let scratch = init("");
    let at = scratch.path();
    let may_found = |host| bundle(at, host).manifest.host.etcd.unwrap().may_found;
    assert!(may_found("fra1"));

    succeed(
        at,
        "sed -i 's/lon1:/ams1:/; s/127.0.2.3/127.0.2.4/' hosts.yaml pointsman.yaml",
    );
    succeed(at, "pointsman bundle");
    assert!(!may_found("fra1") && !may_found("ams1"));
    assert!(!at.join("hosts/lon1.tar").exists());

    let guard = bundle(at, "localhost")
        .manifest
        .host
        .servers
        .remove(0)
        .guard;
    assert!(
        guard
            .unwrap()
            .asks
            .contains(&"https://127.0.2.4:8443".to_owned())
    );
}

#[test]
fn the_ca_of_an_existing_etcd_reaches_every_host() {
    let scratch = Scratch::new("bundles");
    let at = scratch.path();
    succeed(
        at,
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca \
         -keyout mine.key -out mine.pem",
    );
    let etcd = "--etcd https://127.0.2.1:2379 --etcd-ca mine.pem";

    let printed = succeed(at, &format!("{INIT} {etcd} --to bundled"));
    let ca = fs::read_to_string(at.join("mine.pem")).unwrap();
    assert_eq!(holders_of(&at.join("bundled"), &ca), HOSTS);
    assert!(
        bundle(&at.join("bundled"), "fra1")
            .manifest
            .host
            .etcd
            .is_none()
    );
    assert!(printed.err.contains("guard-db-eu.pem"), "{printed}");

    let printed = succeed(at, &format!("{INIT} {etcd} --to by-hand --manual"));
    assert!(printed.out.contains("/mine.pem"), "{printed}");
}

#[test]
fn five_hosts_fail_over_and_back_within_ten_commands() {
    let scratch = Scratch::new("bundles");
    let printed = json(&succeed(
        scratch.path(),
        &format!("{INIT} -o json --channel {PAGER}"),
    ));
    let steps = printed["steps"].as_array().unwrap();
    let commands = Vec::from_iter(steps.iter().filter_map(|step| step["command"].as_str()));

    assert!(
        commands.len() < 10,
        "`init` is one of the ten: {commands:?}"
    );
    assert_eq!(
        commands
            .iter()
            .filter(|it| it.contains("install --yes"))
            .count(),
        5
    );
    assert_eq!(printed["console"], "https://127.0.2.1:8443/");
}

#[test]
fn a_site_behind_nat_listens_on_its_private_address_and_can_share_a_database_host() {
    let scratch = init("--private-address fra1=127.0.1.1");
    let at = scratch.path();

    let Bundle { manifest, contents } = bundle(at, "fra1");
    assert_eq!(manifest.host.addresses, ["127.0.1.1", "127.0.2.1"]);
    assert_eq!(manifest.host.servers.len(), 1);
    assert_eq!(
        manifest.files["db.password"].reader,
        FileReader::DaemonAndDatabase
    );
    assert_eq!(manifest.files["on-call.secret"].reader, FileReader::Daemon);

    let text = |name: &str| String::from_utf8_lossy(&contents[name]).into_owned();
    assert!(text("pointsman.yaml").contains("127.0.1.1:53"));
    assert!(text("gtm.example.com.zone").contains("A 127.0.2.1"));
}

#[test]
fn git_takes_no_secret_and_a_secret_that_others_can_read_gets_a_warning() {
    let scratch = Scratch::new("bundles");
    let at = scratch.path();
    succeed(
        at,
        &format!("git init -q && printf /notes >.gitignore && {INIT} --channel {PAGER}"),
    );
    edit(at, "pointsman.yaml", "on-call.secret", "'pager [eu]'");
    succeed(
        at,
        "mv on-call.secret 'pager [eu]' && touch notes && cp -p db.password agent-db-eu_1.token.next \
         && pointsman bundle",
    );

    let private = "git add -A && git ls-files -z | xargs -0 -I NAME find NAME ! -perm -004";
    assert_eq!(succeed(at, private).out, "");
    let taken = succeed(at, "git ls-files").out;
    for (name, is_taken) in [
        ("pointsman-revisions.txt", true),
        ("hosts.yaml", true),
        ("notes", false),
    ] {
        assert_eq!(taken.contains(name), is_taken, "{taken}");
    }

    let ignored = succeed(at, "cat .gitignore").out;
    let printed = succeed(
        at,
        "chmod 755 . && chmod -R o+rX authority 'pager [eu]' && pointsman bundle",
    );
    assert_eq!(succeed(at, "cat .gitignore").out, ignored);

    let fix = printed
        .err
        .split_once("Run there: ")
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap();
    assert!(fix.contains("pager [eu]"), "{printed}");
    assert!(
        !succeed(at, &format!("{fix} && pointsman bundle"))
            .err
            .contains("can read")
    );
}

#[test]
fn an_agent_may_be_named_after_its_database_and_another_name_gets_a_warning() {
    let scratch = init("");
    let at = scratch.path();
    let agent = || {
        bundle(at, "localhost")
            .manifest
            .host
            .servers
            .remove(0)
            .agent
    };

    succeed(
        at,
        r#"sed -i -E 's/^  db([-:])/  crm\1/; s/\[db\]/[crm]/; s/(cluster|returns|if_writer_of): db/\1: crm/; s/"db-/"crm-/' *.yaml
           pointsman bundle"#,
    );
    assert_eq!(agent().as_deref(), Some("crm-us_1"));

    let printed = succeed(
        at,
        r#"sed -i -E 's/^  crm-/  sales-/; s/"crm-/"sales-/' *.yaml; pointsman bundle"#,
    );
    assert_eq!(agent(), None);
    assert!(
        printed.err.contains("`sales-us_1`") && printed.err.contains("`crm-us`"),
        "{printed}"
    );
}

#[test]
fn a_password_that_cannot_work_gets_a_warning() {
    let scratch = init("");
    let printed = succeed(scratch.path(), "echo >db.password.next; pointsman bundle");
    assert!(
        printed.err.contains("db.password.next is empty"),
        "{printed}"
    );
}

/// The bundles in the commands that `bundle` prints, such as `fra1` or `step-1/fra1`.
fn pasted(at: &Path, script: &str) -> Vec<String> {
    let printed = succeed(at, script).out;
    let bundles = printed.lines().filter_map(|line| {
        let (_, file) = line.split_once("< hosts/")?;
        Some(file.strip_suffix(".tar &&").unwrap().to_owned())
    });
    bundles.collect()
}

#[test]
fn the_paste_has_the_hosts_that_may_lack_their_bundle_in_a_safe_order() {
    let scratch = init("");
    let at = scratch.path();
    let after = |change: &str| pasted(at, &format!("{change}; pointsman bundle"));
    assert_eq!(after(":"), HOSTS);
    assert_eq!(after("pointsman bundle --mark-installed"), [""; 0]);

    // The sites may have installed the edit, so they also need the bundle that undoes it.
    assert_eq!(after("echo '# new' >>rejoin.yaml"), HOSTS[..3]);
    assert_eq!(after("sed -i '$d' rejoin.yaml"), HOSTS[..3]);

    let moved = after("sed -i 's/127.0.2.2/127.0.2.9/; s/127.0.1.1/127.0.1.9/' *.yaml");
    assert_eq!(moved, ["nyc1", "fra1", "lon1", "localhost", "127.0.1.9"]);
    assert_eq!(after(":"), moved);
}

#[test]
fn only_a_new_agent_gets_a_new_token() {
    let scratch = init("");
    let at = scratch.path();

    let lost = run(at, "mv agent-db-eu_1.token lost; pointsman bundle");
    assert!(lost.err.contains("restore or create"), "{lost}");

    edit(at, "pointsman.yaml", "agent-db-eu_1.token", "new.token");
    succeed(at, "pointsman bundle");
    let token = fs::read_to_string(at.join("new.token")).unwrap();
    assert_eq!(holders_of(at, &token), ["fra1", "nyc1", "127.0.1.1"]);
}

#[test]
fn a_lost_directory_is_recovered_and_each_step_trusts_the_certificates_of_its_neighbours() {
    let scratch = init("");
    let at = scratch.path();
    let recovered = at.join("new");
    succeed(
        at,
        "mkdir -p new/hosts/recovered; cp hosts/lon1.tar new/hosts/recovered",
    );

    let refused = run(&recovered, "pointsman bundle --recover");
    assert!(refused.err.contains("ssh localhost sudo cat"), "{refused}");

    let steps = pasted(
        &recovered,
        "cp ../hosts/*.tar hosts/recovered; pointsman bundle --recover",
    );
    assert_eq!(steps.len(), 3 * HOSTS.len(), "{steps:?}");
    assert_eq!(pasted(&recovered, "pointsman bundle"), steps);
    succeed(
        &recovered,
        "for it in pointsman.yaml rejoin.yaml *.password *.token *.zone; do cmp $it ../$it || exit; done",
    );
    assert_eq!(
        bundle(&recovered, "fra1").manifest.others,
        bundle(at, "fra1").manifest.others
    );

    succeed(
        &recovered,
        "n=0; for step in recovered step-1 step-2 .; do
             mkdir $n; tar xf hosts/$step/fra1.tar -C $n --strip-components=1; n=$((n + 1))
         done",
    );
    for (trusting, showing) in [(0, 1), (1, 0), (1, 2), (2, 1), (2, 3), (3, 2), (3, 1)] {
        let verified = run(
            &recovered,
            &format!(
                "openssl verify -CAfile {trusting}/etcd-ca.pem {showing}/etcd-client.pem &&
                 openssl verify -CAfile {trusting}/etcd/peer-ca.pem {showing}/etcd/peer.pem &&
                 openssl verify -CAfile {trusting}/pointsman-ca.pem {showing}/api.pem"
            ),
        );
        let is_earlier_ca = (trusting, showing) == (3, 1);
        assert_eq!(verified.succeeded(), !is_earlier_ca, "{verified}");
    }

    succeed(&recovered, "pointsman bundle --mark-installed");
    assert_eq!(pasted(&recovered, "pointsman bundle --all"), HOSTS);
}
