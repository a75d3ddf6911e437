//! The async runtime of commands that contact servers.

use tokio::runtime::{Builder, Runtime};

use super::exit::Exit;

pub(super) fn new() -> Result<Runtime, Exit> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|why| Exit::Missing(format!("cannot start the async runtime: {why}")))
}
