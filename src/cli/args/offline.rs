//! Keeps the remote options out of the completions of commands that never use the API. Those
//! commands still accept the options, because scripts pass them to every command.

use clap::{Arg, Command};

use super::remote::HEADING;

/// An entry includes its subcommands.
const OFFLINE: &[&str] = &[
    "agent",
    "api openapi",
    "api token",
    "backup",
    "bundle",
    "check",
    "completions",
    "convert",
    "demo",
    "geo",
    "guard",
    "init",
    "install",
    "keys advance",
    "keys ds",
    "keys ds-seen",
    "keys generate",
    "keys import",
    "keys list",
    "keys roll",
    "keys status",
    "keys unsign",
    "latency",
    "manual",
    "query",
    "restore",
    "schema",
    "serve",
    "test",
    "uninstall",
    "version",
    "workflow lint",
];

pub fn hide_remote_options(root: Command) -> Command {
    let remote = root
        .get_arguments()
        .filter(|option| option.get_help_heading() == Some(HEADING));
    let hidden: Vec<Arg> = remote.map(|option| option.clone().hide(true)).collect();
    OFFLINE
        .iter()
        .fold(root, |root, path| shadow(root, path, &hidden))
}

/// A command does not inherit a global option if it has its own with the same ID.
fn shadow(command: Command, path: &str, options: &[Arg]) -> Command {
    match path.split_once(' ') {
        Some((name, rest)) => command.mut_subcommand(name, |inner| shadow(inner, rest, options)),
        None => command.mut_subcommand(path, |inner| inner.args(options)),
    }
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use crate::cli::args::{Arguments, command, parser};

    #[test]
    fn only_commands_that_use_the_api_list_its_options() {
        let lists = |path: &str| {
            let help =
                command().try_get_matches_from(format!("pointsman {path} --help").split(' '));
            help.unwrap_err().to_string().contains("--server-ca")
        };
        assert!(
            !["check", "init", "agent run", "keys list"]
                .into_iter()
                .any(lists)
        );
        assert!(
            ["status", "doctor", "what-if", "keys continue"]
                .into_iter()
                .all(lists)
        );
    }

    #[test]
    fn offline_commands_still_accept_them() {
        for line in [
            "pointsman --server a:1 backup x",
            "pointsman backup x --server a:1",
            "pointsman keys --server a:1 list",
        ] {
            let matches = parser().try_get_matches_from(line.split(' ')).unwrap();
            assert!(
                Arguments::from_arg_matches(&matches)
                    .unwrap()
                    .common
                    .remote
                    .is_used(),
                "{line}"
            );
        }
    }
}
