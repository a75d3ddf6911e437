//! Reads secrets each time they are used, so that rotation needs no restart. Errors name the place
//! of a secret, never its value.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use pointsman_base::{Secret, SecretRef, utf_16};
use pointsman_config::Config;

use super::{Deadline, Failure};

/// Largest secret accepted: it is a password or a token, not a file of data.
const SECRET_BYTES_MAX: u64 = 64 * 1024;

/// Reads a secret, waiting no longer than the deadline.
///
/// # Errors
/// The secret is missing or cannot be read in time, which always counts as a failure on this
/// machine.
pub async fn read_secret(place: &SecretRef, deadline: Deadline) -> Result<Secret, Failure> {
    // On a blocking thread: the file may lie on a mount that hangs.
    let owned = place.clone();
    match deadline
        .bound(tokio::task::spawn_blocking(move || read_secret_now(&owned)))
        .await
    {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(Failure::unmeasured(format!(
            "cannot read the secret in {place}"
        ))),
        Err(_) => Err(Failure::unmeasured(format!(
            "cannot read the secret in {place}: it takes too long"
        ))),
    }
}

/// Whether this site is a witness whose bundle has left a secret out.
pub fn is_withheld(config: &Config, place: &SecretRef) -> bool {
    config.is_witness() && matches!(place, SecretRef::File(path) if !path.exists())
}

/// Reads a secret and blocks for as long as that takes: for callers without anything else to do,
/// such as the configuration's reader.
///
/// # Errors
/// The secret is missing, empty or unreadable.
pub fn read_secret_now(place: &SecretRef) -> Result<Secret, Failure> {
    let fail = |why: String| {
        Err(Failure::unmeasured(format!(
            "cannot read the secret in {place}: {why}"
        )))
    };
    let read = match place {
        SecretRef::Env(name) => match std::env::var(name) {
            Ok(value) => Ok(value),
            Err(std::env::VarError::NotPresent) => Err("it is not set".to_owned()),
            Err(std::env::VarError::NotUnicode(_)) => Err("it is not UTF-8".to_owned()),
        },
        SecretRef::File(path) => read_file(path),
        SecretRef::Credential(name) => credential(name).and_then(|path| read_file(&path)),
    };

    match read {
        Ok(value) if value.is_empty() => fail("it is empty".to_owned()),
        Ok(value) => Ok(Secret::new(value)),
        Err(why) => fail(why),
    }
}

/// The file in which systemd puts a credential (systemd.exec(5), `LoadCredential=`).
fn credential(name: &str) -> Result<PathBuf, String> {
    if name.is_empty() || name.contains('/') || name == "." || name == ".." {
        return Err("a credential's name is a single file name".to_owned());
    }
    match std::env::var_os("CREDENTIALS_DIRECTORY") {
        Some(directory) => Ok(Path::new(&directory).join(name)),
        None => {
            Err("$CREDENTIALS_DIRECTORY is not set; add LoadCredential= to the unit".to_owned())
        }
    }
}

/// A file's text without one trailing line break.
fn read_file(path: &Path) -> Result<String, String> {
    let metadata = std::fs::metadata(path).map_err(|why| why.to_string())?;

    // Opening a FIFO would block until another process writes to it.
    if !metadata.is_file() {
        return Err("it is not a regular file".to_owned());
    }

    let file = File::open(path).map_err(|why| why.to_string())?;
    let mut octets = Vec::new();
    let read = file.take(SECRET_BYTES_MAX + 1).read_to_end(&mut octets);
    if read.map_err(|why| why.to_string())? as u64 > SECRET_BYTES_MAX {
        return Err(format!("it is larger than {SECRET_BYTES_MAX} bytes"));
    }

    // A password in UTF-8 keeps its exact bytes, so `plain_text` does not apply.
    let text = utf_16(&octets).or_else(|| String::from_utf8(octets).ok());
    let mut text = text.ok_or("it is not UTF-8")?;
    if text.ends_with('\n') {
        text.pop();
        if text.ends_with('\r') {
            text.pop();
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Clock, FailureClass};

    async fn read(place: &SecretRef) -> Result<Secret, Failure> {
        read_secret(place, Clock.deadline(Duration::from_secs(5))).await
    }

    fn scratch(name: &str) -> PathBuf {
        let directory =
            std::env::temp_dir().join(format!("pointsman-secret-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        directory.join(name)
    }

    #[tokio::test]
    async fn strips_one_line_break_and_rereads_each_time() {
        let path = scratch("password");
        let place = SecretRef::File(path.clone());
        for (written, read_back) in [
            ("one\n", "one"),
            ("two\r\n", "two"),
            ("three\n\n", "three\n"),
            ("four", "four"),
        ] {
            std::fs::write(&path, written).unwrap();
            assert_eq!(read(&place).await.unwrap().reveal(), read_back);
        }

        std::fs::remove_file(&path).unwrap();
    }

    #[tokio::test]
    async fn errors_name_the_place_and_never_the_value() {
        let path = scratch("odd");
        std::fs::write(&path, b"hunter2\xff").unwrap();
        let failure = read(&SecretRef::File(path.clone())).await.unwrap_err();
        assert_eq!(failure.class, FailureClass::Unmeasured);
        assert!(
            failure.description.contains("odd") && !failure.description.contains("hunter2"),
            "{failure}"
        );

        std::fs::write(&path, "x".repeat(SECRET_BYTES_MAX as usize + 1)).unwrap();
        assert!(
            read(&SecretRef::File(path.clone()))
                .await
                .unwrap_err()
                .description
                .contains("larger")
        );
        std::fs::write(&path, "\n").unwrap();
        assert!(
            read(&SecretRef::File(path.clone()))
                .await
                .unwrap_err()
                .description
                .contains("empty")
        );
        std::fs::remove_file(&path).unwrap();
        assert!(
            read(&SecretRef::File(path))
                .await
                .unwrap_err()
                .description
                .contains("No such file")
        );

        let variable = SecretRef::Env("POINTSMAN_NO_SUCH_VARIABLE".to_owned());
        assert!(
            read(&variable)
                .await
                .unwrap_err()
                .description
                .contains("POINTSMAN_NO_SUCH_VARIABLE: it is not set")
        );
        assert!(
            read(&SecretRef::Credential("../passwd".to_owned()))
                .await
                .is_err()
        );
        assert!(
            read(&SecretRef::File("/dev/zero".into()))
                .await
                .unwrap_err()
                .description
                .contains("regular")
        );
    }

    #[tokio::test]
    async fn reads_the_environment() {
        let place = SecretRef::Env("CARGO_MANIFEST_DIR".to_owned());
        assert_eq!(
            read(&place).await.unwrap().reveal(),
            env!("CARGO_MANIFEST_DIR")
        );
    }
}
