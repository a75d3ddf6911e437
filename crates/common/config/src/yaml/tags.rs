//! Finds tags that other tools would evaluate, such as `!env`.

use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use serde_yaml::granit_parser::{Event, Parser};

/// A warning for each tag that is not part of YAML itself.
pub fn tag_warnings(source: &Arc<SourceText>) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    if !source.text().contains('!') {
        return diagnostics;
    }

    for (event, span) in Parser::new_from_str(source.text()).map_while(Result::ok) {
        let (Event::Scalar { tag: Some(tag), .. }
        | Event::SequenceStart { tag: Some(tag), .. }
        | Event::MappingStart { tag: Some(tag), .. }) = event
        else {
            continue;
        };

        let tag = tag.to_string();
        let help = match tag.to_ascii_lowercase().as_str() {
            standard if standard == "!" || standard.starts_with("tag:yaml.org") => continue,
            "!env" | "!env_var" => "for a secret from the environment, write `{env: NAME}`",
            "!vault" | "!secret" | "!file" => {
                "for a secret, write `{file: PATH}` or `{credential: NAME}`"
            }
            "!include" => "to read further files, write `include: DIRECTORY` in the main file",
            _ => "remove it, or quote the value if the `!` is part of it",
        };

        let place = SourceSpan::new(source, span.byte_range().unwrap_or_default());
        diagnostics
            .warn(
                &place,
                format!("the tag `{tag}` is not evaluated, so this value is taken literally"),
            )
            .help(help);
    }

    diagnostics
}
