//! RabbitMQ.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{ClusterKind, Credential, Endpoint, RabbitmqOptions, RabbitmqPublish};
use crate::read::Placed;
use crate::spec;

/// A queue elects a new leader within 5 s at default timings. Isolated nodes are detected when
/// requests about their queues time out (captured: after 5 to 9 s).
const TIME_TO_TRUTH: Duration = Duration::from_secs(15);
/// RabbitMQ never gives up on a confirmation; it takes as long as an election if there is one.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(8);
/// AMQP's ports (IANA), without and with TLS.
const PORTS: (u16, u16) = (5672, 5671);
/// Names are short strings in AMQP.
const NAME_BYTES_MAX: usize = 255;

impl Binder<'_> {
    pub(in crate::bind) fn rabbitmq(
        &mut self,
        name: &Placed<String>,
        mut frame: spec::Frame,
        own: spec::Rabbitmq,
        place: SourceSpan,
    ) {
        // The management API takes 1.5 to 9 s while nodes are unreachable (captured). Its answer
        // matters most then, so the default timeout is the whole interval.
        frame.timeout = frame.timeout.or(Some(spec::Span(
            frame
                .interval
                .map_or(self.defaults.interval, |interval| interval.0),
        )));
        let mut access = self.access(own.tls);
        access.credential = Some(Credential::Basic {
            user: own.user,
            password: self.secret(own.password),
        });
        self.validate_patterns(&own.queues);
        let publish = own.publish.map(|publish| {
            let vhost = publish.vhost.as_ref();
            for name in [Some(&publish.queue), vhost].into_iter().flatten() {
                if name.value.is_empty() || name.value.len() > NAME_BYTES_MAX {
                    self.diagnostics.error(
                        &name.place,
                        format!("a name in AMQP has between 1 and {NAME_BYTES_MAX} bytes"),
                    );
                }
            }

            RabbitmqPublish {
                vhost: vhost.map_or_else(|| "/".to_owned(), |vhost| vhost.value.clone()),
                queue: publish.queue.value,
                port: publish
                    .port
                    .unwrap_or(if publish.tls { PORTS.1 } else { PORTS.0 }),
                tls: publish.tls,
                timeout: publish.timeout.map_or(PUBLISH_TIMEOUT, |span| span.0),
            }
        });
        let options = RabbitmqOptions {
            access,
            vhost: own.vhost,
            queues: own
                .queues
                .into_iter()
                .map(|pattern| pattern.value)
                .collect(),
            parts_lost_max: own.parts_lost_max.unwrap_or_default(),
            publish,
        };
        let kind = ClusterKind::Rabbitmq(options);
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.base_url(text).map(Endpoint::Http)
        });
    }

    /// Validates patterns: each is a name, or a prefix followed by `*`.
    pub(in crate::bind) fn validate_patterns(&mut self, patterns: &[Placed<String>]) {
        for pattern in patterns {
            if pattern
                .value
                .strip_suffix('*')
                .unwrap_or(&pattern.value)
                .contains('*')
            {
                self.diagnostics
                    .error(
                        &pattern.place,
                        format!("`{}` may have a `*` only at its end", pattern.value),
                    )
                    .help("write a name, or a prefix followed by `*`");
            }
        }
    }
}
