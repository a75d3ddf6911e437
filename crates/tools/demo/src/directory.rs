//! The demo's directory, for everything that it and its programs write. Directory and programs are
//! removed when the demo ends, even if it is killed.

use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Most directories with this process's id in their names that other demos may have left behind.
const SAME_NAME_MAX: u32 = 100;
/// Attempts to remove the directory: a program that is being killed may still write to it.
const REMOVALS_MAX: u32 = 20;
const REMOVE_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Shell script that waits until its standard input ends, which happens however the demo ends, and
/// then kills the programs. `running` has a file for each process group that has not been waited
/// for. SIGQUIT comes first: it makes PostgreSQL end at once with its children, which are not in
/// its process group.
const CLEANUP_SCRIPT: &str = r#"
read -r _
signal() { for file in "$1"/running/*; do kill "-$2" "-${file##*/}"; done 2>/dev/null; }
signal "$1" QUIT; sleep 2; signal "$1" KILL
[ "$2" = keep ] || rm -rf -- "$1"
"#;

/// A directory that only this demo uses.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    keep: bool,
    cleanup_shell: Option<Child>,
}

impl Directory {
    /// Creates the directory below the one for temporary files.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn new(keep: bool) -> io::Result<Self> {
        // Other users may only pass through: PostgreSQL may run as another user.
        let mut builder = std::fs::DirBuilder::new();
        builder.mode(0o711);
        let root = std::env::temp_dir();
        let id = std::process::id();
        let mut n = 0;
        let path = loop {
            let path = match n {
                0 => root.join(format!("pointsman-demo-{id}")),
                n => root.join(format!("pointsman-demo-{id}-{n}")),
            };
            match builder.create(&path) {
                Ok(()) => break path,
                Err(why) if why.kind() == io::ErrorKind::AlreadyExists && n < SAME_NAME_MAX => {
                    n += 1;
                }
                Err(why) => return Err(io::Error::other(format!("{}: {why}", path.display()))),
            }
        };

        for name in ["logs", "running"] {
            std::fs::create_dir(path.join(name))?;
        }

        Ok(Self {
            path,
            keep,
            cleanup_shell: None,
        })
    }

    /// Starts a shell that kills the programs and removes the directory if the demo is killed.
    ///
    /// # Errors
    /// The shell cannot be started.
    pub fn watch(&mut self) -> io::Result<()> {
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", CLEANUP_SCRIPT, "keeper"])
            .arg(&self.path)
            .arg(if self.keep { "keep" } else { "remove" });
        shell
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null());

        // In a process group of its own, so that Ctrl-C reaches only the demo.
        self.cleanup_shell = Some(shell.process_group(0).spawn()?);
        Ok(())
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Path of a program's log.
    pub fn log(&self, program: &str) -> PathBuf {
        self.path.join(format!("logs/{program}.log"))
    }

    /// The file that marks a process group as not waited for yet.
    pub fn running(&self, group: u32) -> PathBuf {
        self.path.join(format!("running/{group}"))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        for _ in 0..REMOVALS_MAX {
            if self.keep || std::fs::remove_dir_all(&self.path).is_ok() || !self.path.exists() {
                break;
            }
            std::thread::sleep(REMOVE_AGAIN_AFTER);
        }
        if let Some(mut cleanup_shell) = self.cleanup_shell.take() {
            // The directory is already gone, so the shell is not needed.
            let _ = cleanup_shell.kill();
            let _ = cleanup_shell.wait();
        }
    }
}
