//! Kafka.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{ClusterKind, Credential, Endpoint, KafkaOptions};
use crate::read::Placed;
use crate::spec;

/// Controllers elect a leader within 2 to 3 s, and detect a lost broker after 9 s
/// (`broker.session.timeout.ms`). But brokers keep using an unresponsive leader until their request
/// times out after 30 s (`controller.socket.timeout.ms`), which also delays requests sent through
/// them. With 3.9.1 and an isolated leader, the other brokers reported no leader for more than
/// 15 s.
const TIME_TO_TRUTH: Duration = Duration::from_secs(60);

impl Binder<'_> {
    pub(in crate::bind) fn kafka(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Kafka,
        place: SourceSpan,
    ) {
        let tls = own.tls.is_some();
        let mut access = self.access(own.tls);
        access.credential = match (own.user, own.password) {
            (Some(user), Some(password)) => Some(Credential::Basic {
                user,
                password: self.secret(password.value),
            }),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => {
                self.diagnostics
                    .error(&name.place, "a login needs both `user` and `password`");
                None
            }
        };
        if access.credential.is_none()
            && let Some(mechanism) = own.mechanism.as_ref()
        {
            self.diagnostics.error(
                &mechanism.place,
                "`mechanism` is set, but `user` and `password` are missing",
            );
        }

        self.validate_patterns(&own.topics);
        let options = KafkaOptions {
            access,
            mechanism: own
                .mechanism
                .map(|mechanism| mechanism.value)
                .unwrap_or_default(),
            tls,
            topics: own
                .topics
                .into_iter()
                .map(|pattern| pattern.value)
                .collect(),
            parts_lost_max: own.parts_lost_max.unwrap_or_default(),
        };
        let kind = ClusterKind::Kafka(options);
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.host_port(text).map(Endpoint::Port)
        });
    }
}
