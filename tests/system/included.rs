//! Included directories: teams keep their services and workflows in files of their own.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use pointsman_base::{SourceText, stable_hash};
use pointsman_config::{self as config, CheckKind, Config, Environment};
use pointsman_sys as sys;
use serde_json::Value;

use crate::common::daemon::{Daemon, complete};

const WORKFLOW: &str = "version: 1\nstages: {settle: {agent: wait, spec: {for: 5s}}}\n";

/// A service's entry, whose name in DNS is `NAME.gtm.example.com`.
fn entry(name: &str, address: &str) -> String {
    format!(
        "{name}: {{names: [{name}.gtm.example.com], policy: {{all: [eu]}}, answers: {{eu: \
         {address}}}}}"
    )
}

fn service(name: &str, address: &str) -> String {
    format!("services:\n  {}\n", entry(name, address))
}

/// A configuration that includes the empty directory `conf.d`.
fn prepare(name: &str, more: &str) -> Daemon {
    let daemon = Daemon::prepare(name);
    fs::create_dir(daemon.directory().join("conf.d")).unwrap();
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("regions: {{eu: , us: }}\ninclude: conf.d\n{more}")),
    );
    daemon
}

fn load(daemon: &Daemon) -> Config {
    sys::load_config(&daemon.config())
        .unwrap_or_else(|errors| panic!("{errors}"))
        .0
}

/// The errors that `check` prints, as `file:line:column: message (hint)` without the daemon's
/// directory.
fn errors(daemon: &Daemon) -> Vec<String> {
    let output = daemon.cli(&["check", "-o", "json"]);
    assert!(!output.succeeded(), "{output}");
    let report: Value = serde_json::from_str(&output.out).unwrap();
    let errors = report["diagnostics"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|one| one["severity"] == "error");
    let directory = format!("{}/", daemon.directory().display());
    let show = |one: &Value| {
        let text = |key: &str| {
            one[key]
                .as_str()
                .unwrap_or_default()
                .replace(&directory, "")
        };
        format!(
            "{}:{}:{}: {} ({})",
            text("file"),
            one["line"],
            one["column"],
            text("message"),
            text("help")
        )
    };

    errors.map(show).collect()
}

#[track_caller]
fn assert_one_error(daemon: &Daemon, begin: &str) {
    let errors = errors(daemon);
    assert!(
        errors.len() == 1 && errors[0].starts_with(begin),
        "expected {begin}, found {errors:#?}"
    );
}

#[test]
fn what_only_other_tools_evaluate_gets_a_warning_in_every_kind_of_file() {
    let daemon = prepare(
        "include-tags",
        "channels: {pager: {pagerduty: {key: !env KEY}}} # !comment\n",
    );
    daemon.write(
        "conf.d/team.yaml",
        "workflows: [{file: !vault ../a.yaml, name: !!str a}]\n",
    );
    daemon.write("a.yaml", &WORKFLOW.replace("5s", "!Ref 5s"));
    let printed = daemon.run(&["check"]).to_string();
    assert_eq!(printed.matches("is not evaluated").count(), 3, "{printed}");
    assert!(
        ["{env: NAME}", "{file: PATH}", "`!Ref`"]
            .iter()
            .all(|it| printed.contains(it)),
        "{printed}"
    );
}

#[test]
fn two_workflow_files_cannot_have_one_name() {
    let daemon = prepare("include-names", "");
    daemon.write("a.yaml", WORKFLOW);
    daemon.write("b.yaml", WORKFLOW);
    daemon.write(
        "conf.d/team.yaml",
        "workflows:\n  - {file: ../a.yaml}\n  - {file: ../b.yaml}\n",
    );
    assert!(daemon.cli(&["check"]).succeeded());
    daemon.write("b.yaml", &format!("{WORKFLOW}name: a\n"));
    assert_one_error(&daemon, "conf.d/team.yaml:3:");
}

#[test]
fn reloads_follow_added_broken_and_removed_files() {
    let mut daemon = prepare("include-reload", &service("main", "192.0.2.1"));
    daemon.write("conf.d/shop.yaml", &service("shop", "192.0.2.2"));
    daemon.start();
    let answer = |name: &str| {
        daemon
            .addresses(&format!("{name}.gtm.example.com"))
            .concat()
    };
    assert_eq!(
        [answer("main"), answer("shop"), answer("blog")],
        ["192.0.2.1", "192.0.2.2", ""]
    );

    daemon.write("conf.d/blog.yml", &service("blog", "192.0.2.3"));
    assert!(daemon.cli(&["reload"]).succeeded());
    assert_eq!(answer("blog"), "192.0.2.3");

    daemon.write("conf.d/blog.yml", "services: {blog: [\n");
    let output = daemon.cli(&["reload"]);
    assert!(
        !output.succeeded() && output.err.contains("conf.d/blog.yml:1:"),
        "{output}"
    );
    assert_eq!(answer("blog"), "192.0.2.3");
    assert!(
        daemon.cli(&["status", "-o", "json"]).out.contains("blog"),
        "the daemon must stay reachable"
    );

    fs::remove_file(daemon.directory().join("conf.d/blog.yml")).unwrap();
    assert!(daemon.cli(&["reload"]).succeeded());
    assert_eq!([answer("shop"), answer("blog")], ["192.0.2.2", ""]);

    fs::remove_dir_all(daemon.directory().join("conf.d")).unwrap();
    let output = daemon.cli(&["reload"]);
    assert!(
        !output.succeeded() && output.err.contains("cannot include"),
        "{output}"
    );
    assert_eq!(answer("shop"), "192.0.2.2");
}

#[test]
fn files_are_read_in_order_however_they_were_saved() {
    let daemon = prepare("include-forms", "");
    daemon.write(
        "conf.d/c.yaml",
        &service("crlf", "192.0.2.1").replace('\n', "\r\n"),
    );
    daemon.write(
        "conf.d/b.yml",
        &format!("\u{feff}{}", service("bom", "192.0.2.1")),
    );
    daemon.write(
        "conf.d/a.yaml",
        &format!("---\n{}", service("marker", "192.0.2.1")),
    );
    for (nth, text) in [
        "",
        "\u{feff}",
        "# none\n",
        "---\n",
        "services:\nworkflows:\n",
    ]
    .iter()
    .enumerate()
    {
        daemon.write(&format!("conf.d/empty{nth}.yaml"), text);
    }

    fs::create_dir(daemon.directory().join("conf.d/old")).unwrap();
    for ignored in [
        ".a.yaml",
        "a.yaml~",
        "#a.yaml#",
        "a.yaml.dpkg-old",
        "README",
        "old/a.yaml",
    ] {
        daemon.write(&format!("conf.d/{ignored}"), "[");
    }

    symlink("nobody@host.1", daemon.directory().join("conf.d/.#a.yaml")).unwrap();
    let output = daemon.cli(&["check"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(
        load(&daemon).services.names().collect::<Vec<_>>(),
        ["marker", "bom", "crlf"]
    );
}

#[test]
fn a_config_map_is_read_through_its_links() {
    let daemon = prepare("include-links", "");
    let at = |name: &str| daemon.directory().join("conf.d").join(name);
    fs::create_dir(at("..2026_01_01")).unwrap();
    daemon.write(
        "conf.d/..2026_01_01/shop.yaml",
        &service("shop", "192.0.2.1"),
    );
    symlink("..2026_01_01", at("..data")).unwrap();
    symlink("..data/shop.yaml", at("shop.yaml")).unwrap();
    assert_eq!(load(&daemon).services.names().collect::<Vec<_>>(), ["shop"]);
    fs::remove_file(at("..data")).unwrap();
    assert_one_error(
        &daemon,
        "pointsman.yaml:8:10: cannot include conf.d: cannot read conf.d/shop.yaml",
    );
}

#[test]
fn errors_name_their_file_line_and_column() {
    let daemon = prepare("include-errors", &service("main", "192.0.2.1"));
    let shop = service("shop", "192.0.2.2");
    for (text, error) in [
        (
            shop.replace("]}, ans", "]}, tll: 5s, ans"),
            "2:62: unknown key `tll`",
        ),
        (
            shop.replace("192.0.2.2", "{a: [x]}"),
            "2:81: `x` is not an IPv4 address",
        ),
        (
            service("main", "192.0.2.2"),
            "2:3: service `main` is already defined at pointsman.yaml:10:3",
        ),
        (
            shop.replace("[shop.", "[MAIN."),
            "2:18: main.gtm.example.com. already belongs to a service (service `main` has this \
             name at pointsman.yaml:10:18",
        ),
        (
            "regions: {}\n".into(),
            "1:1: `regions` belongs in the main configuration file, pointsman.yaml",
        ),
        (
            "include: more\n".into(),
            "1:1: `include` belongs in the main",
        ),
        (
            "service: {}\n".into(),
            "1:1: unknown key `service` (did you mean `services`?)",
        ),
        ("services: [a]\n".into(), "1:11: expected a mapping"),
        ("workflows: a.yaml\n".into(), "1:12: expected a list"),
        (
            "workflows: {file: gone.yaml}\n".into(),
            "1:19: cannot read conf.d/gone.yaml",
        ),
        ("- a\n".into(), "1:1: expected a mapping"),
        (WORKFLOW.into(), "2:1: this is a workflow file"),
    ] {
        daemon.write("conf.d/a.yaml", &text);
        assert_one_error(&daemon, &format!("conf.d/a.yaml:{error}"));
    }

    daemon.write("conf.d/a.yaml", &shop);
    daemon.write("conf.d/b.yaml", &shop);
    assert_one_error(
        &daemon,
        "conf.d/b.yaml:2:3: service `shop` is already defined at conf.d/a.yaml:2:3",
    );
}

#[test]
fn a_directory_that_cannot_be_read_is_not_an_empty_one() {
    let daemon = prepare("include-directories", "");
    let at = |name: &str| daemon.directory().join(name);
    for name in ["pipes", "large", "many"] {
        fs::create_dir(at(name)).unwrap();
    }

    assert!(
        std::process::Command::new("mkfifo")
            .arg(at("pipes/a.yaml"))
            .status()
            .unwrap()
            .success()
    );
    fs::File::create(at("large/a.yaml"))
        .unwrap()
        .set_len(65 << 20)
        .unwrap();
    (0..=10_000).for_each(|nth| daemon.write(&format!("many/{nth}.yaml"), ""));
    for (include, error) in [
        ("gone", "10: cannot include gone: No such file"),
        (
            "pointsman.yaml",
            "10: cannot include pointsman.yaml: Not a directory",
        ),
        (
            "pipes",
            "10: cannot include pipes: cannot read pipes/a.yaml: it is not a regular file",
        ),
        (
            "large",
            "10: cannot include large: its files have more than 64 MiB",
        ),
        (
            "many",
            "10: cannot include many: it has more than 10000 files",
        ),
        (".", "10: cannot include "),
        ("conf.d/*.yaml", "10: `include` takes directories"),
        ("[conf.d, ./conf.d/]", "19: conf.d is included twice"),
    ] {
        daemon.write(
            "pointsman.yaml",
            &complete(&format!("include: {include}\n")),
        );
        assert_one_error(&daemon, &format!("pointsman.yaml:7:{error}"));
    }
}

/// A service whose check runs `./probe`.
fn probing(name: &str) -> String {
    entry(name, "192.0.2.1").replace(
        "policy",
        "layers: {eu: {service: [{exec: {argv: [./probe]}}]}}, policy",
    )
}

fn programs(config: &Config) -> Vec<&Path> {
    let programs = config
        .checks
        .values()
        .filter_map(|check| match &check.kind {
            CheckKind::Exec(exec) => Some(Path::new(&exec.argv[0])),
            _ => None,
        });
    programs.collect()
}

#[test]
fn relative_paths_start_at_the_included_file() {
    let main = "workflows: {file: main.yaml}\nchannels: {chat: {slack: {url: {file: url}}}}\n";
    let daemon = prepare(
        "include-paths",
        &format!("{main}services: {{{}}}\n", probing("main")),
    );
    let at = |name: &str| daemon.directory().join(name);
    fs::create_dir(at("conf.d/workflows")).unwrap();
    daemon.write("main.yaml", WORKFLOW);
    daemon.write("conf.d/workflows/team.yaml", WORKFLOW);
    let workflows = "workflows: [{file: workflows/team.yaml, webhook: {token: {file: token}}}]";
    daemon.write(
        "conf.d/a.yaml",
        &format!("services: {{{}}}\n{workflows}\n", probing("shop")),
    );
    let config = load(&daemon);
    assert_eq!(programs(&config), [at("probe"), at("conf.d/probe")]);
    let secrets: Vec<_> = config.secrets.iter().map(ToString::to_string).collect();
    assert_eq!(
        secrets,
        ["conf.d/token", "url"].map(|name| format!("file {}", at(name).display()))
    );
    let output = daemon.cli(&["workflow", "lint"]);
    assert!(
        output.succeeded()
            && output.out.contains("/main.yaml")
            && output.out.contains("/team.yaml"),
        "{output}"
    );
}

#[test]
fn a_site_overrides_an_included_service() {
    let sites = format!(
        "sites: {{fra1: {{services: {{{}}}}}, ams1: {{}}}}\n",
        probing("shop")
    );
    let daemon = prepare("include-sites", &sites);
    daemon.write(
        "conf.d/a.yaml",
        &format!("services: {{{}, {}}}\n", probing("shop"), probing("blog")),
    );
    let at = |name: &str| daemon.directory().join(name);
    assert_eq!(programs(&load(&daemon)), [at("probe"), at("conf.d/probe")]);
    daemon.write(
        "pointsman.yaml",
        &complete("sites: {fra1: {include: conf.d}}\n"),
    );
    assert_one_error(
        &daemon,
        "pointsman.yaml:7:16: `include` must be the same at all sites",
    );
}

#[test]
fn the_digest_covers_included_files_but_not_where_they_are() {
    let [here, there] = ["include-here", "include-there"].map(|name| prepare(name, ""));
    for daemon in [&here, &there] {
        daemon.write("conf.d/a.yaml", &service("shop", "192.0.2.1"));
    }

    assert_eq!(load(&here).digest, load(&there).digest);
    there.write("conf.d/a.yaml", &service("shop", "192.0.2.2"));
    assert_ne!(load(&here).digest, load(&there).digest);
    here.write("pointsman.yaml", &complete(""));
    assert_eq!(load(&here).digest, stable_hash(complete("").as_bytes()));
}

#[test]
fn a_reader_without_files_refuses_include() {
    let around = Environment {
        directory: ".".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let errors = config::parse(
        &SourceText::new("c.yaml", complete("include: conf.d\n")),
        &around,
    )
    .unwrap_err();
    assert_eq!(
        errors.to_string(),
        "c.yaml:7:10: cannot include conf.d: `include` is not available here"
    );
}
