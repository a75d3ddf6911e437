//! The `pointsman` program: its command line, on top of the libraries in `crates/`.
//! `ARCHITECTURE.md` is the map.

mod cli;

/// A flip that affects thousands of services allocates and frees tens of thousands of small
/// objects. The C library's allocator takes five to ten times as long for that
/// (`cargo bench --bench table`).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    cli::run()
}
