//! `pointsman agent` on the host of one PostgreSQL server. It makes that server a standby again.

use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use pointsman_sys::as_owner;
use tokio::net::TcpStream;

use super::program::{Program, command};
use super::tools::Tools;
use crate::directory::Directory;
use crate::region::Region;

/// This program. The server's user may not be allowed into the directory that it is installed in.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// A running agent, which ends on drop.
#[derive(Debug)]
pub struct Agent(Program);

impl Agent {
    /// Starts the agent as the server's user. `home` has its file `database.yaml`, and gets its
    /// state.
    ///
    /// # Errors
    /// The agent does not start.
    pub async fn start(
        (tools, directory): (&Tools, &Directory),
        region: Region,
        home: &Path,
        (port, token): (u16, &Path),
    ) -> Result<Self, String> {
        let mut program = Path::new(OWN_PROGRAM).to_owned();
        let is_private = program
            .metadata()
            .is_ok_and(|file| file.permissions().mode() & 0o001 == 0);
        if is_private && tools.run_as.is_some() {
            program = home.join("pointsman");
            let copied = File::open(OWN_PROGRAM).and_then(|mut own| {
                as_owner(home, |home| {
                    let mut copy = File::create(home.join("pointsman"))?;
                    copy.set_permissions(PermissionsExt::from_mode(0o755))?;
                    std::io::copy(&mut own, &mut copy)
                })
            });
            copied.map_err(|why| format!("{}: {why}", program.display()))?;
        }

        let mut agent = command(&program, tools.run_as);
        agent
            .args([
                "agent",
                "run",
                "--listen",
                &format!("127.0.0.1:{port}"),
                "--token",
            ])
            .arg(token);
        agent
            .arg("--state")
            .arg(home.join("state"))
            .arg("--database")
            .arg(home.join("database.yaml"));
        let mut agent = Self(Program::start(
            &mut agent,
            &format!("agent-{}", region.name()),
            directory,
        )?);
        agent
            .0
            .until_ready(async || TcpStream::connect(("127.0.0.1", port)).await.is_ok())
            .await?;
        Ok(agent)
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // SIGQUIT would make it dump core.
        self.0.kill();
    }
}
