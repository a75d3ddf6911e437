//! Vault.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{ClusterKind, Endpoint, VaultOptions};
use crate::read::Placed;
use crate::spec;

/// A standby drops the active node after two failed heartbeats of 5 s, and reports that with the
/// next one (seen with 1.21: 11 s). The election that follows takes a few seconds at the default
/// `performance_multiplier` of 5.
const TIME_TO_TRUTH: Duration = Duration::from_secs(20);
/// For a write that is passed on to the active node.
const LINEARIZABLE_TIMEOUT: Duration = Duration::from_secs(8);

impl Binder<'_> {
    pub(in crate::bind) fn vault(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Vault,
        place: SourceSpan,
    ) {
        let linearizable_timeout = self.linearizable_timeout(
            own.linearizable_timeout,
            &frame,
            &place,
            LINEARIZABLE_TIMEOUT,
            "a write has to reach the active node and a majority; leave it at 8s",
        );
        let options = VaultOptions {
            access: self.access(own.tls),
            token: own.token.map(|token| self.secret(token)),
            linearizable_timeout,
        };
        self.declare(
            name,
            ClusterKind::Vault(options),
            TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }
}
