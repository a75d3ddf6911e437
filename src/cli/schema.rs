//! `schema`: prints JSON Schemas for editors.

use pointsman_config::schema::{of_config, of_included};

use super::args::{FileKind, SchemaArguments};
use super::exit::Done;
use super::text::print_json;

/// The reference files, whose comments become the descriptions of keys.
const CONFIG: &str = include_str!("../../config/reference.yaml");
const WORKFLOW: &str = include_str!("../../config/workflows/reference.yaml");

/// Prints a schema. It is JSON in both output formats.
#[allow(
    clippy::unnecessary_wraps,
    reason = "every command returns how it ended"
)]
pub(super) fn run(arguments: &SchemaArguments) -> Done {
    print_json(&match arguments.kind {
        FileKind::Config => of_config(CONFIG),
        FileKind::Workflow => pointsman_workflow::schema(WORKFLOW),
        FileKind::Include => of_included(CONFIG),
    });
    Ok(())
}
