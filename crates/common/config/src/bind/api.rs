//! The API's certificate, roles and credentials.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use pointsman_base::{Timestamp, no_such};

use super::Binder;
use crate::model::{Api, ApiCredential, ApiProof, ApiRole, Oidc, Scope};
use crate::read::Placed;
use crate::spec;

/// A shift on call.
const SIGN_IN_FOR: Duration = Duration::from_secs(8 * 3600);
const SIGN_IN_SPANS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(7 * 24 * 3600);
const NAME_A_CERTIFICATE: &str = "name one: `api: {tls: {certificate: api.pem, key: api.key}}`";

impl Binder<'_> {
    /// `listen`: `None` if that section has errors.
    pub(super) fn api(&mut self, spec: spec::Api, listen: Option<&spec::Listen>) -> Api {
        if let Some(listen) = listen {
            self.check_api_listeners(&spec, listen);
        }

        let mut api = Api {
            tls: spec.tls.map(|tls| self.certificate(tls)),
            client_ca: spec.client_ca.map(|ca| (self.path(&ca.value), ca.place)),
            http_has_tls: spec.http.tls.value,
            http_requires_login: spec.http.require_login.value,
            sign_in_for: self.span(&spec.sign_in_for, SIGN_IN_FOR, SIGN_IN_SPANS),
            trusted_proxies: self.prefixes(&spec.trusted_proxies),
            ..Api::default()
        };
        for (name, role) in spec.roles.iter() {
            self.validate_name(name, "a role");
            let workflows = role.workflows.iter().flat_map(|names| &names.value);
            api.named_workflows
                .extend(workflows.map(|name| (name.value.clone(), name.place.clone())));
            api.roles.insert(name.value.clone(), self.api_role(role));
        }

        for (name, credential) in spec.credentials.iter() {
            self.validate_name(name, "a credential");
            if let Some(credential) = self.api_credential(name, credential, &api) {
                self.check_distinct(name, &credential, &api.credentials);
                api.credentials.insert(name.value.clone(), credential);
            }
        }

        api.oidc = spec.oidc.and_then(|oidc| self.oidc(oidc, &api));
        api
    }

    fn oidc(&mut self, spec: spec::Oidc, api: &Api) -> Option<Oidc> {
        let groups: BTreeMap<_, _> = spec
            .groups
            .iter()
            .map(|(group, roles)| (group.value.clone(), self.role_names(roles, api)))
            .collect();
        if groups.is_empty() {
            self.diagnostics
                .error(
                    &spec.issuer.place,
                    "nobody can sign in, because `groups` is empty",
                )
                .help("give roles to a group of the provider: `groups: {GROUP: [ROLE]}`");
        }

        let mut persons = BTreeMap::new();
        for (person, subject) in spec.persons.iter() {
            self.validate_name(person, "a person");
            if let Some(other) = persons.insert(subject.value.clone(), person.value.clone()) {
                self.diagnostics
                    .error(&subject.place, format!("`{other}` has this subject too"))
                    .help("link each subject to one person");
            }
        }

        let issuer = self.url(&spec.issuer)?;
        if issuer.scheme() != "https"
            || issuer.query().is_some()
            || issuer.path().contains("/.well-known/")
        {
            self.diagnostics
                .error(
                    &spec.issuer.place,
                    "an issuer is an `https://` URL without `?` and `/.well-known/`",
                )
                .help("copy the field `issuer` of the provider's discovery document");
        }

        Some(Oidc {
            issuer,
            client_id: spec.client_id,
            client_secret: self.secret(spec.client_secret),
            ca: spec.ca.map(|ca| self.path(&ca)),
            scopes: spec.scopes.unwrap_or_else(|| vec!["profile".to_owned()]),
            groups_claim: spec.groups_claim.unwrap_or_else(|| "groups".to_owned()),
            groups,
            persons,
        })
    }

    fn role_names(&mut self, roles: &[Placed<String>], api: &Api) -> BTreeSet<String> {
        for role in roles {
            if !self.declared.contains(&("api.roles", role.value.clone())) {
                let known: Vec<_> = api.roles.keys().collect();
                self.diagnostics
                    .error(&role.place, no_such("role", &role.value, &known));
            }
        }
        roles.iter().map(|role| role.value.clone()).collect()
    }

    fn check_api_listeners(&mut self, spec: &spec::Api, listen: &spec::Listen) {
        let spec::ApiHttp { tls, require_login } = &spec.http;
        if spec.tls.is_none()
            && let Some(address) = listen.api.as_ref()
        {
            self.diagnostics
                .error(
                    &address.place,
                    format!("{} needs a certificate", address.value),
                )
                .help(NAME_A_CERTIFICATE);
        }

        if tls.value && spec.tls.is_none() {
            self.diagnostics
                .error(&tls.place, "TLS needs a certificate")
                .help(NAME_A_CERTIFICATE);
        }

        if require_login.value && !tls.value {
            self.diagnostics
                .warn(
                    &require_login.place,
                    "tokens reach `listen.http` in clear text",
                )
                .help("add `tls: true`, unless a proxy on this machine terminates TLS");
        }

        if listen.api.is_none()
            && let Some(oidc) = spec.oidc.as_ref()
        {
            self.diagnostics
                .warn(&oidc.issuer.place, "no listener offers single sign-on")
                .help("add one, as in `listen: {api: \"0.0.0.0:8443\"}`");
        }

        let is_used = listen.api.is_some() || (listen.http.is_some() && require_login.value);
        if let Some((name, _)) = spec.credentials.iter().next()
            && !is_used
        {
            self.diagnostics
                .warn(&name.place, "no listener accepts these credentials")
                .help("add one, as in `listen: {api: \"0.0.0.0:8443\"}`");
        }
    }

    fn api_role(&mut self, spec: &spec::ApiRole) -> ApiRole {
        for name in spec.services.iter().flat_map(|names| &names.value) {
            self.service(name);
        }

        for name in spec.regions.iter().flat_map(|names| &names.value) {
            self.region(name);
        }

        let mut role = ApiRole {
            allow: spec.allow.iter().map(|action| action.value).collect(),
            team: spec.team.as_ref().map(|team| team.value.clone()),
            services: self.scope(spec.services.as_ref()),
            regions: self.scope(spec.regions.as_ref()),
            workflows: self.scope(spec.workflows.as_ref()),
        };
        if let Some(team) = &spec.team {
            self.check_team_of_role(team, spec);
            role.services = Scope::NONE;
            role.workflows = Scope::NONE;
        }

        for action in &spec.allow {
            if let Some(conflict) = role.conflict(action.value) {
                self.diagnostics
                    .error(
                        &action.place,
                        format!("`{}` {conflict}", action.value.as_str()),
                    )
                    .help("move the action to another role; a credential can have several");
            }
        }

        role
    }

    fn check_team_of_role(&mut self, team: &Placed<String>, spec: &spec::ApiRole) {
        for names in spec.services.iter().chain(&spec.workflows) {
            self.diagnostics
                .error(
                    &names.place,
                    "a role with `team` covers that team's services and workflows, and lists none",
                )
                .help("remove the list, or move it to another role; a credential can have several");
        }

        // This is no error, so that a team that removes its file does not block every reload.
        let teams = BTreeSet::from_iter(self.included.teams().into_values());
        if !teams.contains(&team.value) {
            let unknown = no_such("team", &team.value, &Vec::from_iter(teams));
            self.diagnostics
                .warn(&team.place, format!("this role covers nothing: {unknown}"))
                .help("a team is named after its included file: `payments` has `payments.yaml`");
        }
    }

    fn scope(&mut self, names: Option<&spec::Names>) -> Scope {
        let Some(names) = names else {
            return Scope::All;
        };

        if names.value.is_empty() {
            self.diagnostics
                .error(&names.place, "the list is empty")
                .help("list at least one name, or leave the key out to allow all");
        }

        Scope::Only(names.value.iter().map(|name| name.value.clone()).collect())
    }

    fn api_credential(
        &mut self,
        name: &Placed<String>,
        spec: &spec::ApiCredential,
        api: &Api,
    ) -> Option<ApiCredential> {
        let roles = self.role_names(&spec.roles, api);
        let expires = spec.expires.as_ref().and_then(|text| self.expiry(text));
        let proof = self.api_proof(name, spec, api);
        let ((Some(holder), None) | (None, Some(holder))) = (&spec.person, &spec.program) else {
            self.diagnostics
                .error(
                    &name.place,
                    format!(
                        "credential `{}` needs either `person` or `program`",
                        name.value
                    ),
                )
                .help("the journal records this name, as in `person: alice`");
            return None;
        };

        self.validate_name(holder, "a person or a program");
        Some(ApiCredential {
            holder: holder.value.clone(),
            is_program: spec.program.is_some(),
            proof: proof?,
            expires,
            roles,
        })
    }

    fn api_proof(
        &mut self,
        name: &Placed<String>,
        spec: &spec::ApiCredential,
        api: &Api,
    ) -> Option<ApiProof> {
        let (place, message, help) = match (&spec.token_sha256, &spec.certificate_name) {
            // The message does not quote the value, which may be the token itself.
            (Some(hash), None)
                if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
            {
                (
                    &name.place,
                    "has a `token_sha256` that is not 64 hexadecimal digits",
                    "`pointsman api token` prints a token and its hash",
                )
            }
            (Some(_), None) if spec.expires.is_none() => (
                &name.place,
                "is a token, and needs `expires`",
                "write it like `expires: 2030-01-31`",
            ),
            (Some(hash), None) => return Some(ApiProof::Token(hash.to_ascii_lowercase())),
            (None, Some(subject)) if api.client_ca.is_none() => (
                &subject.place,
                "is a certificate, but no CA is trusted",
                "name the CA that issues it: `api: {client_ca: clients.pem}`",
            ),
            (None, Some(subject)) => return Some(ApiProof::Certificate(subject.value.clone())),
            (None, None) | (Some(_), Some(_)) => (
                &name.place,
                "needs either `token_sha256` or `certificate_name`",
                "`pointsman api token` prints a complete entry",
            ),
        };

        self.diagnostics
            .error(place, format!("credential `{}` {message}", name.value))
            .help(help);
        None
    }

    fn expiry(&mut self, text: &Placed<String>) -> Option<Timestamp> {
        let parsed = text
            .value
            .parse()
            .or_else(|_| format!("{}T00:00:00Z", text.value).parse());
        if parsed.is_err() {
            self.diagnostics
                .error(
                    &text.place,
                    format!("`{}` is neither a date nor a time", text.value),
                )
                .help("write it like 2030-01-31 or 2030-01-31T12:00:00Z");
        }

        parsed.ok()
    }

    /// A proof must identify one credential, and one holder must not count as two persons.
    fn check_distinct(
        &mut self,
        name: &Placed<String>,
        new: &ApiCredential,
        others: &BTreeMap<String, ApiCredential>,
    ) {
        for (other_name, other) in others {
            let problem = if other.proof == new.proof {
                "have the same token or certificate name"
            } else if other.holder == new.holder && other.is_program != new.is_program {
                "use one name for a person and a program"
            } else if other.holder != new.holder && other.holder.eq_ignore_ascii_case(&new.holder) {
                "name holders that differ only in upper and lower case"
            } else {
                continue;
            };
            self.diagnostics.error(
                &name.place,
                format!("credentials `{other_name}` and `{}` {problem}", name.value),
            );
        }
    }
}
