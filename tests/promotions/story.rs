//! The record of what happened to one cluster, and the test's clock.

use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_io::Clock;

use crate::common::Scratch;

/// A directory with `story.txt` and the logs of all programs. It is removed unless [`Story::keep`]
/// is called.
pub struct Story {
    seed: u64,
    scratch: Scratch,
    file: File,
}

impl Story {
    pub fn new(seed: u64) -> Self {
        let scratch = Scratch::new(&format!("story-{seed}"));
        let file = File::create(scratch.path().join("story.txt")).unwrap();
        Self {
            seed,
            scratch,
            file,
        }
    }

    /// Adds an entry with the present time.
    pub fn note(&self, text: impl Display) {
        let text = text.to_string().trim_end().replace('\n', "\n    ");
        let entry = format!("{} {text}\n", Clock.now().wall.strftime("%T%.3f"));
        (&self.file).write_all(entry.as_bytes()).unwrap();
    }

    /// Path of a program's log.
    pub fn log(&self, name: &str) -> PathBuf {
        self.scratch.path().join(format!("{name}.log"))
    }

    /// Copies the story and the logs to `target/tmp/promotions`. Returns the path of the story.
    pub fn keep(&self) -> PathBuf {
        let name = format!("promotions/seed-{}-{}", self.seed, std::process::id());
        let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        std::fs::create_dir_all(&kept).unwrap();
        for file in std::fs::read_dir(self.scratch.path())
            .unwrap()
            .map(Result::unwrap)
        {
            std::fs::copy(file.path(), kept.join(file.file_name())).unwrap();
        }

        kept.join("story.txt")
    }
}

/// Seconds since the epoch, so that times can be compared with those that the daemon reports.
pub fn now() -> f64 {
    Clock.now().wall.as_duration().as_secs_f64()
}

pub fn sleep(seconds: f64) {
    std::thread::sleep(Duration::from_secs_f64(seconds));
}

/// Waits until a condition holds, for `seconds` at most. Returns whether it holds.
pub fn within(seconds: f64, mut condition: impl FnMut() -> bool) -> bool {
    let began = now();
    while !condition() {
        crate::common::assert_servers_run();
        let waited = now() - began;
        if waited > seconds {
            return false;
        }
        sleep((waited / 3.0).clamp(0.2, 1.0));
    }

    true
}
