//! Access to the files of a configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pointsman_base::SourceText;

/// Where the files of a configuration come from.
pub trait Files {
    /// Reads a file.
    ///
    /// # Errors
    /// Why it cannot be read.
    fn read(&self, path: &Path) -> Result<Arc<SourceText>, String>;
    /// The files in a directory, in order, without hidden ones and directories; `None` if the path
    /// is not a directory.
    fn list(&self, path: &Path) -> Option<Vec<PathBuf>>;
    /// Whether there is such a file.
    fn exists(&self, path: &Path) -> bool;
}
