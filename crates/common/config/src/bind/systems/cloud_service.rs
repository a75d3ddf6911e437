//! `promote_with` and `provider_roles`: PostgreSQL as a cloud service.

use std::path::Path;

use crate::bind::Binder;
use crate::model::CloudService;
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(in super::super) fn cloud_service(
        &mut self,
        frame: &spec::Frame,
        own: &spec::Postgres,
    ) -> Option<Box<CloudService>> {
        let roles = self.provider_roles(own);
        let Placed {
            value: command,
            place,
        } = own.promote_with.as_ref()?;
        for (key, is_set) in [
            ("patroni", own.patroni.is_some()),
            ("cloudnative_pg", own.cloudnative_pg.is_some()),
            (
                "without_synchronous_standby",
                own.without_synchronous_standby.is_some(),
            ),
            ("inside", frame.inside.is_some()),
        ] {
            if is_set {
                self.diagnostics
                    .error(
                        place,
                        format!("`promote_with` cannot be combined with `{key}`"),
                    )
                    .help("leave out one of the two");
            }
        }

        let Some((program, arguments)) = command
            .split_first()
            .filter(|(program, _)| !program.is_empty())
        else {
            self.diagnostics
                .error(place, "`promote_with` names no program")
                .help("write it like `[/etc/pointsman/promote-rds.sh]`");
            return None;
        };

        let program = if program.contains('/') {
            self.path(Path::new(program)).display().to_string()
        } else {
            program.clone()
        };
        Some(Box::new(CloudService {
            program,
            arguments: arguments.to_vec(),
            roles,
        }))
    }

    fn provider_roles(&mut self, own: &spec::Postgres) -> Vec<String> {
        let Some(Placed {
            value: roles,
            place,
        }) = &own.provider_roles
        else {
            return Vec::new();
        };

        if own.promote_with.is_none() {
            self.diagnostics
                .error(place, "`provider_roles` needs `promote_with`")
                .help(
                    "on your own servers, list the roles that a fence shuts out in \
                     `application.roles`",
                );
        }

        let logins = own
            .application
            .proof
            .iter()
            .chain(own.heartbeat.iter().map(|it| &it.value));
        let fenced = own
            .application
            .roles
            .iter()
            .map(|it| &it.value)
            .chain(logins.map(|it| &it.user));
        for role in fenced.filter(|role| roles.contains(role)) {
            self.diagnostics
                .error(
                    place,
                    format!(
                        "a fence must shut `{role}` out, so it cannot be a role of the provider"
                    ),
                )
                .help(format!("remove `{role}` from `provider_roles`"));
        }

        roles.clone()
    }
}
