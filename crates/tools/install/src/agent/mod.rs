//! Sets up the agent that rejoins a database server.

mod description;
mod install;
mod local_server;
mod restarts;
mod work;
mod writable;

pub(crate) use self::description::manages_other_server;
pub(crate) use self::install::examine_agent;
pub use self::install::{AgentRequest, install_agent};
pub(crate) use self::local_server::{has_other_port, option_file, pid_file_line};
pub(crate) use self::restarts::ServerRestarts;
pub use self::restarts::request_restart;
