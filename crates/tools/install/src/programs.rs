//! Starts all programs. Root runs none that another user could have changed.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, thread};

use rustix::process::geteuid;

use crate::account::UserAccount;
use crate::error::{FileOperation, InstallError, Result, refusal};
use crate::paths::Route;

/// Where programs are looked for after PATH, which `sudo` or a unit may have shortened.
const USUAL_DIRECTORIES: [&str; 5] = ["/usr/local/bin", "/usr/bin", "/bin", "/usr/sbin", "/sbin"];
/// The user and the group that own nothing.
const NOBODY: u32 = 65534;

/// Refuses a program that another user than root can change or replace.
pub(crate) fn ensure_protected(program: &Path) -> Result<()> {
    let failed = FileOperation::Run.failed_on(program);
    let route = Route::along(program).map_err(&failed)?;

    // In a directory such as /tmp, any user could create a missing file after this test.
    route.real.symlink_metadata().map_err(&failed)?;
    match route.foreign_part {
        Some(part) => Err(InstallError::ForeignProgram {
            program: program.to_owned(),
            part,
        }),
        None => Ok(()),
    }
}

/// Like [`ensure_protected`], but also accepts a program that came with the running one, as from an
/// unpacked archive. Whoever can change it could also have changed the program that root has started.
pub(crate) fn ensure_trusted(program: &Path) -> Result<()> {
    if is_companion(program, &own_program()?) {
        return Ok(());
    }
    ensure_protected(program)
}

fn is_companion(program: &Path, own: &Path) -> bool {
    let (Ok(about), Ok(about_own)) = (program.symlink_metadata(), own.symlink_metadata()) else {
        return false;
    };

    // In a directory such as /tmp, any user could have created the file.
    let has_same_owner = about.uid() == about_own.uid() && about.gid() == about_own.gid();
    let has_more_writers = about.mode() & !about_own.mode() & 0o022 != 0;
    program.parent() == own.parent() && about.is_file() && has_same_owner && !has_more_writers
}

/// The existing files with this name in PATH and in the usual directories.
pub(crate) fn all_named(name: &str) -> Vec<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let directories = env::split_paths(&path).chain(USUAL_DIRECTORIES.map(PathBuf::from));
    let files = directories
        .filter(|it| it.is_absolute())
        .map(|it| it.join(name));
    files.filter(|it| it.is_file()).collect()
}

/// The first of these programs that this process may run; `None` if none exists.
pub(crate) fn first_usable(programs: impl IntoIterator<Item = PathBuf>) -> Result<Option<PathBuf>> {
    let mut first_refusal = None;
    for program in programs.into_iter().filter(|it| it.is_file()) {
        match ensure_usable(&program) {
            Ok(()) => return Ok(Some(program)),
            Err(why) => first_refusal = first_refusal.or(Some(why)),
        }
    }
    first_refusal.map_or(Ok(None), Err)
}

/// A program of the system, such as `systemctl`.
pub(crate) fn find(name: &str) -> Result<PathBuf> {
    first_usable(all_named(name))?.ok_or_else(|| refusal!("this host has no `{name}`: install it"))
}

/// A command that runs as the user of this process.
pub(crate) fn command(program: &Path) -> Result<Command> {
    ensure_usable(program)?;
    Ok(Command::new(program))
}

/// A command that runs as another user.
pub(crate) fn command_as(account: &UserAccount, program: &Path) -> Result<Command> {
    if account.uid() == 0 {
        ensure_protected(program)?;
    }

    let mut command = Command::new(program);
    command.uid(account.uid()).gid(account.gid());
    Ok(command)
}

/// A command that needs no permissions, such as `etcd --version`. It runs as `nobody` if root may
/// not run it.
pub(crate) fn harmless_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    if ensure_trusted(program).is_err() {
        command.uid(NOBODY).gid(NOBODY).env_clear();
    }
    command
}

/// Runs a command with this standard input, and returns what it has printed.
pub(crate) fn output_of(command: &mut Command, input: &str) -> Result<String> {
    let program = PathBuf::from(command.get_program());
    let unusable = FileOperation::Run.failed_on(program.clone());

    // The user of a database may not enter root's working directory.
    command.current_dir("/").stdin(Stdio::piped());
    let started = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut child = started.map_err(&unusable)?;
    let output = thread::scope(|scope| {
        let stdin = child.stdin.take();
        // A program that fails does not read its input, and its error says more.
        scope.spawn(move || stdin.map(|mut it| it.write_all(input.as_bytes())));
        child.wait_with_output()
    });
    let output = output.map_err(&unusable)?;

    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    Err(InstallError::Program {
        program,
        status: output.status,
        output: text(&output.stdout),
        errors: text(&output.stderr),
    })
}

/// Runs a long command, and gives each line of its standard error to `is_progress` at once. The
/// lines for which that returns false become the message of a failure.
pub(crate) fn run_with_progress(
    command: &mut Command,
    mut is_progress: impl FnMut(&str) -> bool,
) -> Result<()> {
    let program = PathBuf::from(command.get_program());
    let unusable = FileOperation::Run.failed_on(program.clone());

    command.current_dir("/").stdin(Stdio::null());
    let started = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut child = started.map_err(&unusable)?;

    let mut errors = Vec::new();
    let output = child.stderr.take().map(BufReader::new);
    for line in output.into_iter().flat_map(|it| it.split(b'\n')) {
        let line = String::from_utf8_lossy(&line.map_err(&unusable)?).into_owned();
        if !is_progress(&line) {
            errors.push(line);
        }
    }

    let status = child.wait().map_err(&unusable)?;
    if status.success() {
        return Ok(());
    }
    Err(InstallError::Program {
        program,
        status,
        output: String::new(),
        errors: errors.join("\n"),
    })
}

/// The path of the running program.
pub(crate) fn own_program() -> Result<PathBuf> {
    env::current_exe().map_err(FileOperation::Read.failed_on("/proc/self/exe"))
}

/// The running guard is not root, and may run what its PATH offers.
fn ensure_usable(program: &Path) -> Result<()> {
    if geteuid().is_root() {
        ensure_protected(program)?;
    }
    Ok(())
}
