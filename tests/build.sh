#!/bin/sh
# Builds test programs; arguments are those of `cargo test`.
#
# The compiler is faster if its allocator, jemalloc, uses huge pages. Only the compiler gets that setting: servers that
# the tests start use jemalloc too.
MALLOC_CONF=thp:always,metadata_thp:always exec cargo test --locked --no-run "$@"
