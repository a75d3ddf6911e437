//! Lists the commands by task. Clap has only one heading for all subcommands.

use std::fmt::Write as _;

use clap::Command;
use clap::builder::Styles;

/// A task, with the names and summaries of its commands.
type Group = (&'static str, &'static [(&'static str, &'static str)]);

/// The dozen commands that most users need.
const COMMON: &[Group] = &[
    (
        "First steps",
        &[
            ("demo", "Shows a failover on this machine"),
            ("init", "Writes the files of a first installation"),
            ("install", "Sets up this host from its bundle"),
        ],
    ),
    (
        "Find out whether it will work",
        &[
            ("check", "Checks the files, and prints the failover times"),
            ("doctor", "Checks the installation from end to end"),
            (
                "workflow ready",
                "Checks that the next outage will be survived",
            ),
        ],
    ),
    (
        "Operate",
        &[
            (
                "status",
                "Shows regions, databases and services, problems first",
            ),
            ("explain", "Shows why a name gets its answer"),
            (
                "switchover",
                "Moves a working primary to another region, with its services",
            ),
            (
                "failover",
                "Replaces a lost primary, and moves its services",
            ),
            ("region", "Lists the regions, or drains one for maintenance"),
            ("reload", "Applies the files on disk"),
        ],
    ),
];

const OTHERS: &[Group] = &[
    (
        "Look closer",
        &[
            ("top", "Shows the status full-screen"),
            (
                "history",
                "Lists orders, changes of health, reloads and workflow runs",
            ),
            ("probe", "Runs a check once, phase by phase"),
            (
                "database",
                "Shows a database's servers, with their roles and lag",
            ),
        ],
    ),
    (
        "Steer traffic and workflows",
        &[
            ("address", "Drains or releases one address of a pool"),
            ("dial", "Sets each region's share of a service"),
            ("workflow", "Starts, approves, shows and steers workflows"),
            ("evacuation", "Shows, pauses and cancels an evacuation"),
            ("automation", "Switches all workflows off and on"),
            ("site", "Lists the sites, or drains an anycast site"),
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
        ],
    ),
    (
        "Maintain a site",
        &[
            ("serve", "Runs the daemon"),
            ("channel", "Sends a test message"),
            ("keys", "Manages DNSSEC keys"),
            ("zone", "Exports a zone, and undoes dynamic updates"),
            ("api", "Manages access to the API"),
            ("backup", "Saves the site's state and keys"),
            ("restore", "Restores a backup"),
            ("store", "Repairs the stored state"),
            ("upgrade", "Switches to a new binary without losing a query"),
            ("uninstall", "Removes the systemd units, and keeps all data"),
        ],
    ),
    (
        "Run on other machines",
        &[
            ("agent", "Runs workflow stages for the daemon"),
            ("guard", "Stops a primary that has lost its lease"),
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
            ("version", "Prints the version"),
        ],
    ),
];

/// The names of the top-level commands.
fn names() -> impl Iterator<Item = &'static str> {
    let commands = COMMON.iter().chain(OTHERS).flat_map(|(_, it)| *it);
    commands
        .map(|(name, _)| *name)
        .filter(|name| !name.contains(' '))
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
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    template += &list(COMMON, root.get_styles());
    template += "\n`pointsman help COMMAND` has the details and an example. The commands below are \
                 needed less often.\n";
    template += &list(OTHERS, root.get_styles());
    template += "\n{all-args}{after-help}";

    let root = names().fold(root, |root, name| {
        root.mut_subcommand(name, |it| it.hide(true))
    });
    root.help_template(template)
        .override_usage("pointsman [OPTIONS] <COMMAND>")
}

fn list(groups: &[Group], styles: &Styles) -> String {
    let header = styles.get_header();
    let literal = styles.get_literal();
    let mut text = String::new();
    for (task, commands) in groups {
        let _ = writeln!(text, "\n{header}{task}:{header:#}");
        for (name, summary) in *commands {
            let _ = writeln!(text, "  {literal}{name:<15}{literal:#} {summary}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::cli::args::{command, parser};

    #[test]
    fn the_help_lists_every_command_once_and_in_a_group() {
        let help = parser().render_help().to_string();
        assert!(
            !help.contains("Commands:"),
            "add the command to a group:\n{help}"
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
                help.matches(&format!("\n  {}  ", inner.get_name())).count(),
                1,
                "{inner}"
            );
        }
    }
}
