//! Lists the commands by task. Clap has only one heading for all subcommands.

use std::fmt::Write as _;

use clap::Command;

/// Each task, with the names and summaries of its commands.
const GROUPS: &[(&str, &[(&str, &str)])] = &[
    (
        "First steps",
        &[
            ("demo", "Demonstrates a failover on this machine"),
            ("init", "Writes the files of a first installation"),
            ("install", "Sets up this host from its bundle"),
            (
                "check",
                "Validates the files, and prints the failover times",
            ),
            ("serve", "Runs the daemon"),
            ("doctor", "Checks an installation from end to end"),
            ("channel", "Sends a test message"),
        ],
    ),
    (
        "See what is happening",
        &[
            (
                "status",
                "Shows regions, services and workflows, problems first",
            ),
            ("top", "Shows the status full-screen"),
            ("explain", "Shows why a name gets its answer"),
            ("history", "Lists orders, flips, reloads and executions"),
            ("probe", "Runs a check once, phase by phase"),
        ],
    ),
    (
        "Move traffic and fail over",
        &[
            ("region", "Drains, forces, holds or releases a region"),
            ("address", "Drains or releases one address of a pool"),
            ("dial", "Sets each region's share of a service"),
            ("workflow", "Starts, approves, shows and steers workflows"),
            (
                "database",
                "Shows a database's servers, moves it, or confirms a standby",
            ),
            ("evacuation", "Shows, pauses and cancels an evacuation"),
            ("automation", "Switches all workflows off and on"),
            ("site", "Drains or releases an anycast site"),
        ],
    ),
    (
        "Change the configuration",
        &[
            ("diff", "Shows what a change would do"),
            ("what-if", "Predicts what happens after a loss"),
            ("test", "Simulates the losses in a scenario file"),
            ("query", "Answers a DNS query from the files"),
            ("bundle", "Writes the hosts' bundles again"),
            ("reload", "Applies the files on disk"),
        ],
    ),
    (
        "Maintain a site",
        &[
            ("keys", "Manages DNSSEC keys"),
            ("zone", "Exports a zone, and undoes dynamic updates"),
            ("api", "Manages access to the API"),
            ("backup", "Saves the site's state and keys"),
            ("restore", "Restores a backup"),
            ("store", "Repairs the stored state"),
            ("upgrade", "Switches to a new binary without losing a query"),
            ("uninstall", "Removes the services, and keeps all data"),
        ],
    ),
    (
        "Run on other machines",
        &[
            ("agent", "Runs workflow stages for the daemon"),
            ("guard", "Stops a database writer that has lost its lease"),
        ],
    ),
    (
        "Tools",
        &[
            ("convert", "Converts the configuration of gdnsd"),
            ("geo", "Looks up addresses in the geo databases"),
            ("latency", "Builds the map of measured latency"),
            ("schema", "Prints a JSON Schema for editors"),
            ("completions", "Prints a shell's completion script"),
        ],
    ),
];

fn names() -> impl Iterator<Item = &'static str> {
    GROUPS
        .iter()
        .flat_map(|(_, commands)| commands.iter().map(|(name, _)| *name))
}

/// Puts the commands into the order of their groups.
pub fn sort(root: Command) -> Command {
    names().enumerate().fold(root, |root, (nth, name)| {
        root.mut_subcommand(name, |it| it.display_order(nth))
    })
}

/// Replaces clap's list of commands. That hides the commands, so the result is unfit for
/// completions and man pages.
pub fn list_in_help(root: Command) -> Command {
    let header = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (task, commands) in GROUPS {
        let _ = writeln!(template, "\n{header}{task}:{header:#}");
        for (name, summary) in *commands {
            let _ = writeln!(template, "  {literal}{name:<12}{literal:#} {summary}");
        }
    }

    template +=
        "\n`pointsman help COMMAND` has the details and an example.\n\n{all-args}{after-help}";
    let root = names().fold(root, |root, name| {
        root.mut_subcommand(name, |it| it.hide(true))
    });
    root.help_template(template)
        .override_usage("pointsman [OPTIONS] <COMMAND>")
}

#[cfg(test)]
mod tests {
    use crate::cli::args::{command, parser};

    #[test]
    fn the_help_lists_every_command_once_and_in_a_group() {
        let help = parser().render_help().to_string();
        assert!(
            !help.contains("Commands:"),
            "add the command to GROUPS:\n{help}"
        );
        assert_eq!(
            help.lines().find(|line| line.ends_with(':')),
            Some("First steps:")
        );
        for inner in command()
            .get_subcommands()
            .filter(|inner| !inner.is_hide_set())
        {
            assert_eq!(
                help.matches(&format!("\n  {} ", inner.get_name())).count(),
                1,
                "{inner}"
            );
        }
    }
}
