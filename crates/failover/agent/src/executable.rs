//! Checks whether a program can be run.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Whether a program exists and is executable.
pub(super) fn can_run(program: &str) -> bool {
    let path = std::env::var("PATH").unwrap_or_default();
    if program.contains('/') {
        is_program(Path::new(program))
    } else {
        path.split(':')
            .any(|directory| is_program(&Path::new(directory).join(program)))
    }
}

/// The interpreter in the first line of a script, if it cannot be run.
pub(super) fn missing_interpreter(script: &str) -> Option<String> {
    // Linux reads no more of the line.
    let mut head = [0; 256];
    let length = File::open(Some(script).filter(|path| path.contains('/'))?)
        .ok()?
        .read(&mut head)
        .ok()?;
    let line = String::from_utf8_lossy(head[..length].strip_prefix(b"#!")?);
    let interpreter = line
        .trim_start_matches([' ', '\t'])
        .split([' ', '\t', '\n'])
        .next()?;
    (!is_program(Path::new(interpreter))).then(|| interpreter.to_owned())
}

fn is_program(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_needs_its_interpreter() {
        let path = std::env::temp_dir().join(format!("pointsman-script-{}", std::process::id()));
        for (text, missing) in [
            ("#! /bin/sh -e\n", None),
            ("#!/bin/gone\n", Some("/bin/gone")),
            ("#!/bin/sh\r\n", Some("/bin/sh\r")),
        ] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(
                missing_interpreter(path.to_str().unwrap()).as_deref(),
                missing
            );
        }

        std::fs::remove_file(path).unwrap();
    }
}
