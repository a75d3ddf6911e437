//! Generates `docs/reference/cli.md` from the definition of the command line.

use std::collections::BTreeMap;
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

/// An option that this many commands describe in the same words is printed once.
const SHARED_BY_MIN: usize = 3;

fn page() -> String {
    let mut root = super::command().disable_help_subcommand(true);
    root.build();

    let links = subcommands(&root).map(|it| format!("[`{0}`](#{0})", it.get_name()));
    let shared = shared_options(&root);
    let mut out = format!(
        "{INTRODUCTION}\nThe commands are {}.\n\n\
         ## Global options\n\n{}\n\
         ## Shared options\n\nEach command below names those that it takes.\n\n{}\n\
         ## Exit codes\n\n{}",
        Vec::from_iter(links).join(", "),
        String::from_iter(arguments(&root, true).map(entry)),
        shared.concat(),
        after_help(&root),
    );
    for command in subcommands(&root) {
        section(&mut out, command, command.get_name(), &shared);
    }

    out
}

/// A required operand, such as `<ZONE>`, has a description that is no longer than a link.
fn can_be_shared(arg: &Arg) -> bool {
    !(arg.is_positional() && arg.is_required_set())
}

/// The entries of the options that several commands have in common.
fn shared_options(root: &Command) -> Vec<String> {
    let mut counts = BTreeMap::<String, usize>::new();
    let mut pending = vec![root];
    while let Some(command) = pending.pop() {
        pending.extend(subcommands(command));
        for option in arguments(command, false).filter(|it| can_be_shared(it)) {
            *counts.entry(entry(option)).or_default() += 1;
        }
    }

    counts.retain(|_, count| *count >= SHARED_BY_MIN);
    counts.into_keys().collect()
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

fn section(out: &mut String, command: &Command, path: &str, shared: &[String]) {
    let level = if path.contains(' ') { "###" } else { "##" };
    writeln!(out, "\n{level} {path}\n\n{}", about(command)).unwrap();
    for alias in command.get_visible_aliases() {
        writeln!(out, "\nIt can also be called `{alias}`.").unwrap();
    }

    if !command.has_subcommands() {
        let usage = command.clone().render_usage().to_string();
        let usage = format!("    {}\n", usage.trim_start_matches("Usage: "));
        for part in [usage, own_arguments(command, shared), after_help(command)] {
            if !part.is_empty() {
                write!(out, "\n{part}").unwrap();
            }
        }
    }

    for inner in subcommands(command) {
        section(out, inner, &format!("{path} {}", inner.get_name()), shared);
    }
}

/// A command's own arguments, or the global ones.
fn arguments(command: &Command, global: bool) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(move |arg| {
        arg.is_global_set() == global && !matches!(arg.get_id().as_str(), "help" | "version")
    })
}

/// The list of a command's arguments, which names the shared ones without describing them again.
fn own_arguments(command: &Command, shared: &[String]) -> String {
    let (common, own): (Vec<_>, Vec<_>) =
        arguments(command, false).partition(|arg| shared.contains(&entry(arg)));
    let mut list = String::from_iter(own.into_iter().map(entry));
    if !common.is_empty() {
        let names = common.iter().map(|arg| match arg.get_long() {
            Some(long) => format!("`--{long}`"),
            None => format!("`{arg}`"),
        });
        let names = Vec::from_iter(names).join(", ");
        writeln!(list, "- [Shared](#shared-options): {names}").unwrap();
    }

    list
}

/// An argument as an item of a list. The usage line shows whether it is required.
fn entry(arg: &Arg) -> String {
    let short = arg
        .get_short()
        .map(|short| format!("`-{short}`, "))
        .unwrap_or_default();
    let help = arg.get_help().unwrap().to_string();
    let mut entry = format!("- {short}`{arg}`: {}.", help.trim_end_matches('.'));

    let mut values = Vec::new();
    if arg.get_action().takes_values() {
        for default in arg.get_default_values() {
            write!(entry, " Default: `{}`.", default.display()).unwrap();
        }
        if !arg.is_hide_possible_values_set() {
            values = arg.get_possible_values();
        }
    }
    if let Some(variable) = arg.get_env() {
        write!(entry, " Environment: `{}`.", variable.display()).unwrap();
    }

    for value in values {
        write!(entry, "\n  - `{}`", value.get_name()).unwrap();
        if let Some(help) = value.get_help() {
            write!(entry, ": {help}.").unwrap();
        }
    }

    entry + "\n"
}

/// The exit codes and the examples that end a command's help.
fn after_help(command: &Command) -> String {
    let help = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let lines = |prefix| Vec::from_iter(help.lines().filter_map(|it| it.strip_prefix(prefix)));

    let mut parts = Vec::new();
    for codes in lines("Exit codes: ") {
        let items = codes
            .split(" · ")
            .map(|code| format!("**{}", code.replacen(' ', "** ", 1)));
        parts.push(format!(
            "Exit codes: {}.\n",
            Vec::from_iter(items).join("; ")
        ));
    }

    let examples = lines("Example: ");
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
