//! The scripts and style sheets of the page, which are compiled into the program.

macro_rules! files {
    ($($path:literal,)*) => {
        &[$(($path, include_str!(concat!("web", $path)))),*]
    };
}

/// Each file's path, both below `web` and in URLs, and its content.
pub(super) const FILES: &[(&str, &str)] = files![
    "/page.css",
    "/page.js",
    "/theme.css",
    "/parts/actions.js",
    "/parts/address.js",
    "/parts/dom.js",
    "/parts/frame.js",
    "/parts/labels.js",
    "/parts/land.js",
    "/parts/layout.js",
    "/parts/map.js",
    "/parts/poll.js",
    "/parts/problems.js",
    "/parts/states.js",
    "/parts/tables.js",
    "/parts/text.js",
    "/parts/timeline.js",
    "/views/cluster.js",
    "/views/execution.js",
    "/views/lists.js",
    "/views/overview.js",
    "/views/region.js",
    "/views/service.js",
];
