//! Names the right command when someone types one that other products have.

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// None of these is an alias, because each could mean several commands, or changes something.
const GUESSES: &[(&str, &str)] = &[
    (
        "approve",
        "`pointsman workflow approve` approves what a workflow waits for",
    ),
    (
        "drain",
        "`pointsman region drain` takes the traffic off a region, and `pointsman address drain` \
         off one address",
    ),
    (
        "failback",
        "`pointsman switchover --to REGION` moves a database back",
    ),
    (
        "promote",
        "`pointsman switchover` moves a working primary, and `pointsman failover` replaces a lost \
         one",
    ),
    ("ready", "`pointsman workflow ready` tests the next outage"),
    (
        "run",
        "`pointsman serve` runs the daemon, and `pointsman workflow run` starts a workflow",
    ),
];

/// Replaces clap's suggestion, which goes by spelling, with one that goes by meaning.
pub fn add_tip(mut error: Error) -> Error {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };
    let Some((_, tip)) = GUESSES.iter().find(|(guess, _)| guess == typed) else {
        return error;
    };

    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![(*tip).into()]),
    );
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::parser;

    fn parse(line: &str) -> Result<clap::ArgMatches, Error> {
        parser().try_get_matches_from(line.split(' '))
    }

    #[test]
    fn a_guess_gets_a_tip_whose_commands_exist() {
        for (guess, tip) in GUESSES {
            let error = parse(&format!("pointsman -o json {guess} x --reason y")).unwrap_err();
            let message = add_tip(error).to_string();
            assert!(message.contains(tip), "{message}");
            assert!(!message.contains("similar"), "{message}");

            for command in tip.split('`').skip(1).step_by(2) {
                let help = parse(&format!("{command} --help")).unwrap_err();
                assert_eq!(help.kind(), ErrorKind::DisplayHelp, "{command}");
            }
        }
    }
}
