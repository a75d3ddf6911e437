//! PostgreSQL under Patroni.

use pointsman_base::SourceSpan;

use super::Binder;
use crate::bind::clusters::PATRONI_TIME_TO_TRUTH;
use crate::model::{ClusterKind, Endpoint, PatroniOptions};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(in super::super) fn patroni(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Patroni,
        place: SourceSpan,
    ) {
        let kind = ClusterKind::Patroni(PatroniOptions {
            access: self.access(own.tls),
        });
        self.declare(
            name,
            kind,
            PATRONI_TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| binder.base_url(text).map(Endpoint::Http),
        );
    }
}
