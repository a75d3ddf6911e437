//! Runs `systemctl`.

use std::process::Command;

/// Returns what the command has printed.
pub(super) fn systemctl(arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new("systemctl");
    if std::env::var("MANAGERPID").is_ok_and(|manager| manager != "1") {
        command.arg("--user");
    }
    // Recent versions would send their exit status to the guard's socket.
    let output = command.env_remove("NOTIFY_SOCKET").args(arguments).output();
    let output = output.map_err(|why| format!("systemctl cannot be run: {why}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    match output.status.success() {
        true => Ok(text(&output.stdout)),
        false => Err(format!("`systemctl {}` failed: {}", arguments.join(" "), text(&output.stderr))),
    }
}

/// A property of a unit; empty if it is not set.
pub(super) fn property(unit: &str, name: &str) -> Result<String, String> {
    systemctl(&["show", &format!("--property={name}"), "--value", "--", unit])
}
