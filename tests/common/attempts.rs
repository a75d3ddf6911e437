//! Runs clients in a loop while a test or a bench does something to their servers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use super::now;

/// One request or transaction.
#[derive(Debug)]
pub struct Attempt {
    pub ended: Instant,
    pub result: Result<String, String>,
}

/// Also ends the clients if `work` panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The attempts of this many clients, each with 20 ms between two, until `work` has returned.
pub fn during(
    clients: usize,
    attempt: impl Fn() -> Result<String, String> + Sync,
    work: impl FnOnce(),
) -> Vec<Attempt> {
    let is_over = AtomicBool::new(false);
    let client = || {
        let mut attempts = Vec::new();
        loop {
            let is_last = is_over.load(Ordering::Relaxed);
            let result = attempt();
            attempts.push(Attempt {
                ended: now(),
                result,
            });
            if is_last {
                return attempts;
            }

            sleep(Duration::from_millis(20));
        }
    };

    scope(|scope| {
        let end = SetOnDrop(&is_over);
        let clients: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
        work();
        drop(end);
        clients
            .into_iter()
            .flat_map(|client| client.join().unwrap())
            .collect()
    })
}

pub fn failures(attempts: &[Attempt]) -> Vec<&str> {
    attempts
        .iter()
        .filter_map(|it| it.result.as_ref().err().map(String::as_str))
        .collect()
}
