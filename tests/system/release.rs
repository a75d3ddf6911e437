//! The artefacts of `make release`, built from the tested binary.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use crate::common::daemon::{CommandOutput, ZONE, tested};
use crate::common::{Program, Scratch, cache, client, find, find_conda, lacks, ports, until};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const VALIDATE: &str = "\
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
sys.exit(JsonStrictValidator(SchemaVersion.V1_5).validate_str(open(sys.argv[1]).read()))";

/// `unshare` and the program that it has forked, which would outlive it.
struct Container(Program);

impl Drop for Container {
    fn drop(&mut self) {
        self.0.signal_group(Signal::KILL);
    }
}

fn run(command: &mut Command) -> String {
    let output: CommandOutput = command.output().unwrap().into();
    assert!(output.succeeded(), "{command:?}: {output}");
    output.out
}

fn release(out: &Path) -> Command {
    let mut command =
        Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/release/release.py"));
    command.arg("--binary").arg(tested()).arg("--out").arg(out);
    command
}

/// The files in `SHA256SUMS`, which must match.
fn verified(out: &Path) -> Vec<String> {
    let checked = run(Command::new("sha256sum")
        .args(["--check", "SHA256SUMS"])
        .current_dir(out));
    checked
        .lines()
        .map(|line| line.split_once(':').unwrap().0.to_owned())
        .collect()
}

fn json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

#[test]
#[ignore = "long"]
fn the_image_is_valid_and_its_program_answers_without_privileges() {
    let skopeo = find("skopeo", "skopeo", &[]);
    let umoci = find("umoci", "umoci", &[]);
    if !rustix::process::geteuid().is_root() {
        lacks("root, to enter the image");
    }

    let scratch = Scratch::new("image");
    let here = scratch.path();
    let out = scratch.path().join("out");
    run(release(&out).args(["--only", "image"]));
    let [archive] = &verified(&out)[..] else {
        panic!("one file")
    };

    let from = format!("oci-archive:out/{archive}");
    let to = format!("oci:layout:{VERSION}");
    run(Command::new(skopeo)
        .args(["copy", &from, &to])
        .current_dir(here));
    run(Command::new(umoci)
        .args(["unpack", "--image", &to[4..], "bundle"])
        .current_dir(here));

    let root = here.join("bundle/rootfs");
    let process = &json(&here.join("bundle/config.json"))["process"];
    assert_eq!(
        [&process["user"]["uid"], &process["user"]["gid"]],
        [65532; 2]
    );
    let authorities =
        std::fs::read_to_string(root.join("etc/ssl/certs/ca-certificates.crt")).unwrap();
    assert!(authorities.matches("BEGIN CERTIFICATE").count() > 50);
    let dns = SocketAddr::from(([127, 0, 0, 1], ports::free_for_both()));
    let config = format!(
        "version: 1\nmode: answer\nsite: {{name: fra1}}\nlisten: {{dns: ['{dns}']}}\n\
         zones: [{{name: gtm.example.com, file: zone}}]\n"
    );
    std::fs::write(root.join("etc/pointsman/pointsman.yaml"), config).unwrap();
    std::fs::write(root.join("etc/pointsman/zone"), ZONE).unwrap();
    let strings = |key: &str| {
        process[key]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it.as_str().unwrap())
    };

    let mut command = Command::new(find("unshare", "util-linux", &[]));
    command
        .env_clear()
        .envs(strings("env").map(|pair| pair.split_once('=').unwrap()));
    command.args([
        "--pid",
        "--fork",
        "--mount-proc",
        "--setuid=65532",
        "--setgid=65532",
    ]);
    command.arg("--root").arg(&root).args(strings("args"));
    let log = here.join("log");
    let _container = Container(Program::start(&mut command, "pointsman", &log));
    until("an answer", Duration::from_secs(30), || {
        client::addresses(dns, "ns1.gtm.example.com") == ["192.0.2.53"]
    });
    assert!(root.join("var/lib/pointsman").read_dir().unwrap().count() > 0);
}

#[test]
fn the_bill_of_materials_is_valid_and_has_a_licence_for_everything() {
    let python = cache().join("cyclonedx/bin/python");
    if !python.exists() {
        lacks("cyclonedx-python-lib (run tests/install-tools.sh)");
    }

    let scratch = Scratch::new("sbom");
    let out = scratch.path().join("out");
    run(release(&out).args(["--only", "sbom"]));
    let path = out.join(&verified(&out)[0]);
    run(Command::new(python).args(["-c", VALIDATE]).arg(&path));
    let bill = json(&path);
    let components = bill["components"].as_array().unwrap();
    let has = |name: &str| components.iter().any(|component| component["name"] == name);
    assert!(
        ["tokio", "pointsman-query", "libc6", "ca-certificates"]
            .into_iter()
            .all(has)
    );
    assert!(!has("proptest"), "only tests use it");
    assert!(
        components
            .iter()
            .all(|component| component["licenses"][0]["expression"].is_string())
    );
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_release_has_all_artefacts_and_its_image_is_reproducible() {
    let helm = find_conda("helm");
    let _ = find("dh", "debhelper", &[]);
    let scratch = Scratch::new("release");
    let [first, second] = ["first", "second"].map(|name| scratch.path().join(name));
    run(release(&first).env("HELM", &helm));
    let files = verified(&first);
    for kind in [".tar.gz", ".deb", ".oci.tar", ".tgz", ".cdx.json"] {
        assert!(
            files.iter().any(|file| file.ends_with(kind)),
            "{kind}: {files:?}"
        );
    }

    // The links of the chart's directory have become files.
    let mut template = Command::new(helm);
    template
        .arg("template")
        .arg(first.join(format!("pointsman-{VERSION}.tgz")));
    assert!(run(template.args(["--set", "prometheusRule.enabled=true"])).contains("PointsmanDown"));

    run(release(&second).args(["--only", "image", "sbom"]));
    let sums = |out: &Path| std::fs::read_to_string(out.join("SHA256SUMS")).unwrap();
    assert!(
        sums(&second)
            .lines()
            .all(|line| sums(&first).contains(line))
    );
}
