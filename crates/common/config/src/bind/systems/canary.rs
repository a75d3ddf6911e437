//! Canaries: over HTTP, and DynamoDB.

use std::time::Duration;

use pointsman_base::SourceSpan;

use crate::bind::Binder;
use crate::model::{Canary, CanaryOptions, ClusterKind, Credential, DynamodbOptions, Endpoint};
use crate::read::Placed;
use crate::spec;

/// A canary cannot observe elections, so writes may fail for as long as an election takes in most
/// systems.
pub(super) const TIME_TO_TRUTH: Duration = Duration::from_secs(15);
/// DynamoDB's own clients time out after a few seconds and then retry.
const DYNAMODB_TIME_TO_TRUTH: Duration = Duration::from_secs(20);
const VALUE: &str = "{value}";

impl Binder<'_> {
    pub(in crate::bind) fn canary(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Canary,
        place: SourceSpan,
    ) {
        let mut access = self.access(own.tls);
        access.credential = match (own.token, own.user, own.password) {
            (Some(token), None, None) => Some(Credential::Bearer(self.secret(token))),
            (None, Some(user), Some(password)) => Some(Credential::Basic {
                user,
                password: self.secret(password),
            }),
            (None, None, None) => None,
            _ => {
                self.diagnostics.error(
                    &name.place,
                    "set either `token`, or both `user` and `password`, or none of them",
                );
                None
            }
        };
        let body = match own.body {
            None => VALUE.to_owned(),
            Some(body) => {
                if !body.value.contains(VALUE) {
                    self.diagnostics
                        .error(&body.place, "the body does not contain `{value}`")
                        .help(
                            "`{value}` marks where the canary inserts the value that it reads back",
                        );
                }
                body.value
            }
        };

        let options = CanaryOptions {
            access,
            method: own.method,
            body,
            read_query: own.read_query,
        };
        let kind = ClusterKind::Canary(Box::new(Canary::Http(options)));
        self.declare(name, kind, TIME_TO_TRUTH, frame, place, |binder, text| {
            binder.url(text).map(Endpoint::Http)
        });
    }

    pub(in crate::bind) fn dynamodb(
        &mut self,
        name: &Placed<String>,
        frame: spec::Frame,
        own: spec::Dynamodb,
        place: SourceSpan,
    ) {
        let everywhere = own.region.is_some();
        let options = DynamodbOptions {
            access: self.access(own.tls),
            region: own.region.unwrap_or_default(),
            site: self.site.clone(),
            table: own.table,
            key: own.key.unwrap_or_else(|| "id".to_owned()),
            key_id: self.secret(own.access_key_id),
            secret: self.secret(own.secret_access_key),
            session_token: own.session_token.map(|token| self.secret(token)),
        };
        let kind = ClusterKind::Canary(Box::new(Canary::Dynamodb(options)));
        self.declare(
            name,
            kind,
            DYNAMODB_TIME_TO_TRUTH,
            frame,
            place,
            |binder, text| {
                let url = binder.base_url(text)?;
                if !everywhere
                    && url
                        .host_str()
                        .and_then(DynamodbOptions::region_of)
                        .is_none()
                {
                    binder
                        .diagnostics
                        .error(
                            &text.place,
                            "the name of this endpoint does not include its region",
                        )
                        .help("write the `region` that requests are signed for, such as eu-west-1");
                }

                Some(Endpoint::Http(url))
            },
        );
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;

    use super::*;
    use crate::{Environment, parse};

    #[test]
    fn each_endpoint_of_dynamodb_has_a_region_of_its_own() {
        for (host, region) in [
            ("dynamodb.eu-west-1.amazonaws.com", Some("eu-west-1")),
            (
                "dynamodb-fips.us-gov-west-1.amazonaws.com",
                Some("us-gov-west-1"),
            ),
            ("dynamodb.us-east-2.api.aws", Some("us-east-2")),
            (
                "123456789012.ddb.us-east-2.amazonaws.com",
                Some("us-east-2"),
            ),
            (
                "vpce-0a1b-2c3d.dynamodb.eu-central-1.vpce.amazonaws.com",
                Some("eu-central-1"),
            ),
            ("dynamodb.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("dynamodb.shop.example.com", None),
            ("localhost", None),
        ] {
            assert_eq!(DynamodbOptions::region_of(host), region, "{host}");
        }

        let load = |region: &str, endpoint: &str| -> Result<DynamodbOptions, String> {
            let text = format!(
                "version: 1\nmode: observe\nsite: {{name: fra1}}\n\
                 listen: {{dns: [\"127.0.0.1:53\"]}}\n\
                 clusters:\n  carts:\n    dynamodb:\n      \
                 across: {{eu: [\"https://dynamodb.eu-west-1.amazonaws.com\"], us: \
                 [\"{endpoint}\"]}}\n      table: pointsman\n      \
                 access_key_id: {{env: A}}\n      \
                 secret_access_key: {{env: B}}\n{region}\
                 regions: {{eu: {{layers: {{quorum: [carts]}}}}, us: {{layers: {{quorum: \
                 [carts]}}}}}}\n"
            );
            let environment = Environment {
                directory: "/etc".into(),
                state: None,
                runtime: None,
                processors: 2,
                site: None,
            };
            let loaded = parse(
                &SourceText::new("pointsman.yaml", text.as_str()),
                &environment,
            );
            let (config, _) = loaded.map_err(|diagnostics| diagnostics.render(false))?;
            match &config.clusters.values().next().unwrap().kind {
                ClusterKind::Canary(canary) => match &**canary {
                    Canary::Dynamodb(options) => Ok(options.clone()),
                    other => panic!("{other:?}"),
                },
                other => panic!("{other:?}"),
            }
        };

        let options = load(
            "      region: eu-west-1\n",
            "https://dynamodb.us-east-1.amazonaws.com",
        )
        .unwrap();
        assert_eq!(
            options.region("dynamodb.us-east-1.amazonaws.com"),
            "us-east-1"
        );
        assert_eq!(options.region("dynamodb.shop.example.com"), "eu-west-1");
        assert!(load("", "https://dynamodb.us-east-1.amazonaws.com").is_ok());
        let diagnostics = load("", "http://127.0.0.1:8000").unwrap_err();
        assert!(
            diagnostics.contains("does not include its region"),
            "{diagnostics}"
        );
    }
}
