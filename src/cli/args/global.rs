//! Keeps the global options out of the help of subcommands, where they would bury the few options
//! that matter. Every subcommand still accepts them.

use clap::{Arg, Command};

const WHERE_THEY_ARE: &str =
    "Global options, such as --config and --output, are listed by `pointsman --help`.";

pub fn hide_in_subcommands(root: Command) -> Command {
    let global = root.get_arguments().filter(|it| it.is_global_set());
    let hidden: Vec<Arg> = global.map(|it| it.clone().hide(true)).collect();
    root.mut_subcommands(|command| shadow(command, &hidden))
}

/// A command does not inherit a global option if it has its own with the same ID.
fn shadow(mut command: Command, options: &[Arg]) -> Command {
    for option in options {
        if !command
            .get_arguments()
            .any(|own| own.get_id() == option.get_id())
        {
            command = command.arg(option);
        }
    }

    let ending = match command.get_after_help() {
        Some(ending) => format!("{ending}\n\n{WHERE_THEY_ARE}"),
        None => WHERE_THEY_ARE.to_owned(),
    };
    command
        .after_help(ending)
        .mut_subcommands(|inner| shadow(inner, options))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;
    use crate::cli::args::{Arguments, Output, parser};

    fn help(line: &str) -> String {
        let error = parser().try_get_matches_from(line.split(' ')).unwrap_err();
        error.to_string()
    }

    #[test]
    fn only_the_main_help_lists_the_global_options() {
        let options = ["--control", "--site", "--server-ca"];
        let main = help("pointsman --help");
        assert!(options.iter().all(|it| main.contains(it)), "{main}");

        for line in [
            "pointsman status --help",
            "pointsman check -h",
            "pointsman workflow --help",
            "pointsman help workflow approve",
        ] {
            let help = help(line);
            assert!(!options.iter().any(|it| help.contains(it)), "{help}");
            assert_eq!(help.matches(WHERE_THEY_ARE).count(), 1, "{help}");
        }
    }

    #[test]
    fn global_options_work_in_every_position() {
        let options = "-c a.yaml --site fra1 --control a.sock -o json --server a:1,b:1";
        for line in [
            format!("pointsman {options} site release ams1 --reason x"),
            format!("pointsman site {options} release ams1 --reason x"),
            format!("pointsman site release {options} ams1 --reason x"),
            format!("pointsman site release ams1 --reason x {options}"),
        ] {
            let matches = parser().try_get_matches_from(line.split(' ')).unwrap();
            let common = Arguments::from_arg_matches(&matches).unwrap().common;
            assert_eq!(common.config.as_os_str(), "a.yaml", "{line}");
            assert_eq!(common.site.as_deref(), Some("fra1"), "{line}");
            assert_eq!(common.control, Some("a.sock".into()), "{line}");
            assert_eq!(common.output, Output::Json, "{line}");
            assert_eq!(common.remote.servers.len(), 2, "{line}");
        }
    }
}
