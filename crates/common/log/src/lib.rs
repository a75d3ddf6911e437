//! The logging macros: those of `tracing`, with the target that operators filter by.
//!
//! `tracing` would use the module path as the target, such as `pointsman_probe::schedule`. Targets
//! appear in JSON logs, in the journal and in `POINTSMAN_LOG` filters, so they must not depend on
//! how the code is divided into crates. These macros use `pointsman::probe::schedule` instead. An
//! event that moves to another module keeps its target by naming it:
//! `info!(target: LOG_TARGET, …)`.

#[doc(hidden)]
pub use tracing;

const PROGRAM: &str = "pointsman";

/// The length of [`target`] for a module path.
#[doc(hidden)]
pub const fn target_len(module: &str) -> usize {
    module.len() + is_library(module) as usize
}

const fn is_library(module: &str) -> bool {
    module.len() > PROGRAM.len() && module.as_bytes()[PROGRAM.len()] == b'_'
}

/// A module path with `pointsman_` replaced by `pointsman::`.
#[doc(hidden)]
pub const fn target<const LEN: usize>(module: &str) -> [u8; LEN] {
    let mut target = [b':'; LEN];
    let (program, rest) = module.as_bytes().split_at(PROGRAM.len());
    let rest = rest.split_at(is_library(module) as usize).1;
    target
        .split_at_mut(program.len())
        .0
        .copy_from_slice(program);
    target
        .split_at_mut(LEN - rest.len())
        .1
        .copy_from_slice(rest);
    target
}

/// The log target of the calling module.
#[macro_export]
macro_rules! target {
    () => {{
        const BYTES: [u8; $crate::target_len(module_path!())] = $crate::target(module_path!());
        const TARGET: &str = match ::std::str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => panic!("a module path is UTF-8"),
        };
        TARGET
    }};
}

#[doc(hidden)]
#[macro_export]
macro_rules! event {
    ($level:ident, target: $target:expr, $($fields:tt)+) => {
        $crate::tracing::event!(target: $target, $crate::tracing::Level::$level, $($fields)+)
    };
    ($level:ident, $($fields:tt)+) => { $crate::event!($level, target: $crate::target!(), $($fields)+) };
}

/// Logs an event at level `error`.
#[macro_export]
macro_rules! error {
    ($($event:tt)+) => { $crate::event!(ERROR, $($event)+) };
}

/// Logs an event at level `warn`.
#[macro_export]
macro_rules! warn {
    ($($event:tt)+) => { $crate::event!(WARN, $($event)+) };
}

/// Logs an event at level `info`.
#[macro_export]
macro_rules! info {
    ($($event:tt)+) => { $crate::event!(INFO, $($event)+) };
}

/// Logs an event at level `debug`.
#[macro_export]
macro_rules! debug {
    ($($event:tt)+) => { $crate::event!(DEBUG, $($event)+) };
}

/// Logs an event at level `trace`.
#[macro_export]
macro_rules! trace {
    ($($event:tt)+) => { $crate::event!(TRACE, $($event)+) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_logs_as_a_module_of_the_program() {
        assert_eq!(crate::target!(), "pointsman::log::tests");
    }

    #[test]
    fn modules_of_the_program_keep_their_path() {
        assert_eq!(
            &target::<{ target_len("pointsman::cli") }>("pointsman::cli"),
            b"pointsman::cli"
        );
        assert_eq!(
            &target::<{ target_len("pointsman") }>("pointsman"),
            b"pointsman"
        );
    }
}
