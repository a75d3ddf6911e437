//! Generates `docs/reference/cli.md` from the definition of the command line.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Command};

const INTRODUCTION: &str = "\
# Command line

<!-- Generated from src/cli/args. To update it: POINTSMAN_BLESS=1 cargo test --bin pointsman reference -->

`--help` and the man pages have the same text as this page. A `DURATION` needs a unit: `30s`, `1m30s`, `2h`, `1d`.

`pointsman -V` prints the version. `pointsman --version` adds the commit and its date for a release build, or the value
that `POINTSMAN_BUILD` had at build time.

With `-o json`, a command prints one JSON value on standard output, also when it fails. Standard error and the exit code
are the same as without it. Usage errors, `completions`, `demo`, `top` and the logs of daemons are always text.

| Result | JSON |
|---|---|
| an order, a reload or an upgrade was accepted | `message`; also `execution` for `workflow run` and `workflow drill` |
| the command has failed | `error`; also `diagnostics` if files have errors, and `tests` for `agent test` |
| `switchover` or `failover` has succeeded | `message`, `database`, `region`, and the `execution` that promoted, or null |
| `status`, `doctor`, `probe` or `workflow ready` finds a problem | their usual output |

Each of the `diagnostics` has `severity` (`error` or `warning`), `file`, `line`, `column`, `message` and `help`. The
wording of messages can change in any release.
";

fn page() -> String {
    let mut root = super::command().disable_help_subcommand(true);
    root.build();
    let mut out = format!("{INTRODUCTION}\n| Command | Purpose |\n|---|---|\n");
    for command in subcommands(&root) {
        let name = command.get_name();
        let about = about(command);
        let summary = about.split(". ").next().unwrap().trim_end_matches('.');
        writeln!(out, "| [`{name}`](#{name}) | {summary} |").unwrap();
    }

    out.push_str("\n## Global options\n\n");
    out.push_str(&arguments(&root, true));
    out.push_str("\n## Exit codes\n\n");
    out.push_str(&after_help(&root));
    for command in subcommands(&root) {
        section(&mut out, command, command.get_name());
    }

    out
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let mut shown = Vec::from_iter(
        command
            .get_subcommands()
            .filter(|inner| !inner.is_hide_set()),
    );
    shown.sort_by_key(|inner| inner.get_display_order());
    shown.into_iter()
}

/// Clap removes the full stop at the end of a description.
fn about(command: &Command) -> String {
    format!(
        "{}.",
        command
            .get_long_about()
            .or(command.get_about())
            .unwrap()
            .to_string()
            .trim_end_matches('.')
    )
}

fn section(out: &mut String, command: &Command, path: &str) {
    let level = if path.contains(' ') { "###" } else { "##" };
    writeln!(out, "\n{level} {path}\n\n{}", about(command)).unwrap();
    for alias in command.get_visible_aliases() {
        writeln!(out, "\nIt can also be called `{alias}`.").unwrap();
    }
    if !command.has_subcommands() {
        let usage = format!("```text\n{}\n```\n", command.clone().render_usage());
        for part in [usage, arguments(command, false), after_help(command)] {
            if !part.is_empty() {
                write!(out, "\n{part}").unwrap();
            }
        }
    }

    for inner in subcommands(command) {
        section(out, inner, &format!("{path} {}", inner.get_name()));
    }
}

/// The table of a command's own arguments, or of the global ones. Empty if there are none.
fn arguments(command: &Command, global: bool) -> String {
    let is_listed = |arg: &&Arg| {
        arg.is_global_set() == global && !matches!(arg.get_id().as_str(), "help" | "version")
    };
    let rows: String = command.get_arguments().filter(is_listed).map(row).collect();
    if rows.is_empty() {
        rows
    } else {
        format!("| Argument | Description | Default |\n|---|---|---|\n{rows}")
    }
}

fn row(arg: &Arg) -> String {
    let short = arg
        .get_short()
        .map(|short| format!("`-{short}`, "))
        .unwrap_or_default();
    let mut description = format!(
        "{}.",
        arg.get_help().unwrap().to_string().trim_end_matches('.')
    );
    let mut default = String::new();
    if arg.get_action().takes_values() {
        let mut values = arg.get_possible_values();
        if arg.is_hide_possible_values_set() {
            values.clear();
        }
        let values = values.into_iter().map(|value| match value.get_help() {
            Some(help) => format!("<br>`{}`: {help}.", value.get_name()),
            None => format!("<br>`{}`", value.get_name()),
        });
        description.extend(values);
        default.extend(
            arg.get_default_values()
                .iter()
                .map(|value| format!("`{}`", value.display())),
        );
    }

    if let Some(variable) = arg.get_env() {
        write!(description, "<br>Environment: `{}`.", variable.display()).unwrap();
    }
    if arg.is_required_set() {
        default.push_str("required");
    }

    format!("| {short}`{arg}` | {description} | {default} |\n")
}

/// The exit codes and the examples that end a command's help.
fn after_help(command: &Command) -> String {
    let help = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let mut parts = Vec::new();
    if let Some(codes) = help
        .lines()
        .find_map(|line| line.strip_prefix("Exit codes: "))
    {
        let rows = codes
            .split(" · ")
            .map(|code| format!("| {} |\n", code.replacen(' ', " | ", 1)));
        parts.push(format!(
            "| Exit code | Meaning |\n|---|---|\n{}",
            rows.collect::<String>()
        ));
    }

    let examples: Vec<&str> = help
        .lines()
        .filter_map(|line| line.strip_prefix("Example: "))
        .collect();
    if !examples.is_empty() {
        parts.push(format!("```sh\n{}\n```\n", examples.join("\n")));
    }

    parts.join("\n")
}

#[test]
fn the_page_is_up_to_date() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/cli.md");
    let page = page();
    if std::env::var_os("POINTSMAN_BLESS").is_some_and(|bless| bless == "1") {
        std::fs::write(&file, &page).unwrap();
    }

    let is_current = std::fs::read_to_string(&file).is_ok_and(|text| text == page);
    assert!(
        is_current,
        "{} is stale: run this test with POINTSMAN_BLESS=1",
        file.display()
    );
}
