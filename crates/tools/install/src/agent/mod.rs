//! Sets up the agent that rejoins a database server.

mod description;
mod install;
mod local_server;
pub(crate) mod passfile;
mod restarts;
mod work;
mod writable;

pub(crate) use self::description::{described_server, manages_other_server};
pub(crate) use self::install::examine_agent;
pub use self::install::{AgentRequest, install_agent};
pub(crate) use self::local_server::{
    default_work, has_other_port, login_at_primary, option_file, pid_file_line,
};
pub(crate) use self::restarts::ServerRestarts;
pub use self::restarts::request_restart;
