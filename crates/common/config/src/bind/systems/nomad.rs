//! Nomad servers.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{ClusterKind, Credential, Endpoint, NomadOptions};
use crate::read::Placed;
use crate::spec;

/// According to Nomad's documentation, with the default `raft_multiplier` of 1 an isolated leader
/// steps down within 0.5 s, and a follower detects the loss after 1 to 2 s. An election follows.
const TIME_TO_TRUTH: Duration = Duration::from_secs(6);
/// Nomad gives up on a request that finds no leader after its RPC hold timeout, 5 s.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(8);
/// Characters of a variable's path. (Nomad: `^[a-zA-Z0-9-_~/]{1,128}$`)
const PATH_CHARS_MAX: usize = 128;

impl Binder<'_> {
    pub(in crate::bind) fn nomad(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Nomad,
        place: SourceSpan,
    ) {
        let linearizable_timeout = self.linearizable_timeout(
            own.linearizable_timeout,
            &frame,
            &place,
            LINEARIZABLE_TIMEOUT,
            "Nomad takes up to 5s to give up on a write without leader; leave it at 8s",
        );
        if let Some(variable) = &own.variable {
            let path = variable.value.as_str();
            let fits = |c: char| c.is_ascii_alphanumeric() || "-_~/".contains(c);

            // What belongs to Nomad itself (`nomad/jobs/…`) can be seen by workloads.
            let reserved = path == "nomad" || path.starts_with("nomad/") || path.starts_with('/');
            if path.is_empty() || path.len() > PATH_CHARS_MAX || !path.chars().all(fits) || reserved
            {
                self.diagnostics
                    .error(
                        &variable.place,
                        format!("`{path}` is not a valid path for the probe's variable"),
                    )
                    .help(
                        "such as `pointsman`: letters, digits, `-`, `_`, `~` and `/`, and not \
                         below `nomad/`",
                    );
            }
        }

        let mut access = self.access(own.tls);
        access.credential = own
            .token
            .map(|token| Credential::Header("x-nomad-token", self.secret(token)));
        let variable = own.variable.map(|variable| variable.value);
        let kind = ClusterKind::Nomad(NomadOptions {
            access,
            variable,
            linearizable_timeout,
        });
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.base_url(text).map(Endpoint::Http)
        });
    }
}
