//! Runs every scenario under `tests/cases/` on virtual time, through the daemon's own decisions,
//! and compares the trace with the one that the file expects.
//!
//! `POINTSMAN_BLESS=1 cargo test --test cases` writes the actual traces into the files; read the
//! difference before you commit it.
#![allow(
    clippy::unwrap_used,
    reason = "a test that cannot read its files has failed"
)]

use std::path::{Path, PathBuf};

use libtest_mimic::{Arguments, Failed, Trial};
use pointsman_base::SourceText;
use pointsman_sys as sys;
use pointsman_testbed as testbed;

fn main() {
    let arguments = Arguments::from_args();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut files: Vec<PathBuf> = std::fs::read_dir(&root)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.extension()
                .is_some_and(|extension| extension == "yaml")
        })
        .filter(|path| {
            !path
                .file_stem()
                .is_some_and(|stem| stem.to_string_lossy().starts_with('_'))
        })
        .collect();
    files.sort();
    assert!(
        !files.is_empty(),
        "there are no cases under {}",
        root.display()
    );
    let trials = files.into_iter().map(|file| {
        let name = file.file_stem().unwrap().to_string_lossy().into_owned();
        Trial::test(name, move || case(&file))
    });
    libtest_mimic::run(&arguments, trials.collect()).exit();
}

fn case(file: &Path) -> Result<(), Failed> {
    let text = std::fs::read_to_string(file).map_err(|why| why.to_string())?;
    let source = SourceText::new(file.display().to_string(), text.clone());
    let scenario = testbed::parse(&source).map_err(|diagnostics| diagnostics.render(false))?;
    let load = |path: &Path| match sys::load(&file.parent().unwrap().join(path)) {
        Ok((setup, _)) => Ok(setup),
        Err(diagnostics) => Err(diagnostics.render(false)),
    };
    let setup = load(&scenario.config)?;
    let trace = testbed::run(&scenario, &setup, &load)?;
    if let Some(violation) = trace.lines().find(|line| line.starts_with("VIOLATION")) {
        return Err(format!("{violation}\n\n{trace}").into());
    }
    if std::env::var_os("POINTSMAN_BLESS").is_some() {
        return bless(file, &text, &trace);
    }

    if trace.trim_end() == scenario.expect.trim_end() {
        Ok(())
    } else {
        Err(difference(&scenario.expect, &trace).into())
    }
}

/// Writes the trace into the file's last key, `expect`.
fn bless(file: &Path, text: &str, trace: &str) -> Result<(), Failed> {
    let (head, _) = text
        .split_once("\nexpect:")
        .ok_or("`expect:` must be the last key")?;
    let lines: String = trace.lines().map(|line| format!("  {line}\n")).collect();
    std::fs::write(file, format!("{head}\nexpect: |\n{lines}"))
        .map_err(|why| why.to_string().into())
}

/// Shows the expected and the actual trace side by side, from the first line that differs.
fn difference(expected: &str, found: &str) -> String {
    let expected: Vec<_> = expected.lines().collect();
    let found: Vec<_> = found.lines().collect();
    let same = expected
        .iter()
        .zip(&found)
        .take_while(|(a, b)| a.trim_end() == b.trim_end())
        .count();
    let mut out = format!("the first {same} lines are as expected; then\n");
    for line in expected.iter().skip(same).take(12) {
        out.push_str(&format!("- {line}\n"));
    }

    for line in found.iter().skip(same).take(12) {
        out.push_str(&format!("+ {line}\n"));
    }

    out
}
