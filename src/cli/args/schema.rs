//! The arguments of `schema`.

use clap::{Args, ValueEnum};

#[derive(Args, Debug)]
pub struct SchemaArguments {
    /// The kind of file.
    #[arg(default_value = "config")]
    pub kind: FileKind,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum FileKind {
    /// The configuration file.
    Config,
    /// A workflow file.
    Workflow,
    /// A file in an included directory.
    Include,
}
