//! Locks state that the tasks of probes share.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if a task has panicked with it: one crashed probe must not stop the following
/// ones.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
