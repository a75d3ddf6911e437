//! JSON Schemas (draft 7), with which editors complete and validate files.
//!
//! `derive` gets a [`Shape`] from the type that a file is read into, so keys, kinds and short forms
//! are not listed a second time. Only the forms of values that are read as a plain `Node` are
//! stated, in `config`. `comments` takes the descriptions from a reference file, and `json` writes
//! the schema.
//!
//! A schema accepts every file that the parser accepts at all of its sites. It does not resolve
//! names or check limits.

mod comments;
mod config;
mod derive;
mod json;
mod shape;

pub use config::{of_config, of_included};
pub use derive::{Forms, common_definitions, shape_of};
pub use json::schema;
pub use shape::{Definitions, Field, Record, Shape};
