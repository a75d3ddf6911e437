//! Who gives an order. The journal stores an identity as text, and only this file knows the forms
//! of that text.

use std::fmt;

use pointsman_base::percent_encoded;

/// No configured credential has a colon in its name.
const SSO: &str = "sso:";

/// Who gives an order, and how that is known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Identity {
    /// A user of the control socket: `NAME (uid N)`.
    Local {
        /// The name that the user claims.
        name: String,
        /// The user that the kernel reports.
        uid: u32,
    },
    /// A person who has logged in to the API: `NAME (credential C)`.
    Person {
        /// The person that the credential belongs to.
        name: String,
        /// Name of the credential. It must not contain parentheses.
        credential: String,
    },
    /// A program that has logged in to the API: `NAME (program, credential C)`.
    Program {
        /// The program that the credential belongs to.
        name: String,
        /// Name of the credential. It must not contain parentheses.
        credential: String,
    },
    /// A user of single sign-on whom the configuration links to no person: `NAME (unlinked, C)`.
    Unlinked {
        /// What the user is called at the provider. Users may choose it, so it is only shown.
        name: String,
        /// See [`Identity::sso_credential`].
        credential: String,
    },
    /// Only a name, such as `pointsman`, `webhook` or the name of a TSIG key.
    Named(String),
}

impl Identity {
    /// The name of the credential of a provider's subject.
    pub fn sso_credential(subject: &str) -> String {
        format!("{SSO}{}", percent_encoded(subject, b"@"))
    }

    /// Reads a stored owner. Only the last parenthesis counts: the daemon appends it, so a name
    /// cannot imitate it.
    pub fn parse(owner: &str) -> Self {
        let known = owner
            .strip_suffix(')')
            .and_then(|rest| rest.rsplit_once(" ("))
            .and_then(|(name, proof)| {
                let name = name.to_owned();
                if let Some(uid) = proof.strip_prefix("uid ") {
                    return Some(Self::Local {
                        name,
                        uid: uid.parse().ok()?,
                    });
                }

                if let Some(credential) = proof.strip_prefix("credential ") {
                    return Some(Self::Person {
                        name,
                        credential: credential.to_owned(),
                    });
                }

                if let Some(credential) = proof.strip_prefix("unlinked, ") {
                    return Some(Self::Unlinked {
                        name,
                        credential: credential.to_owned(),
                    });
                }

                Some(Self::Program {
                    name,
                    credential: proof.strip_prefix("program, credential ")?.to_owned(),
                })
            });
        known.unwrap_or_else(|| Self::Named(owner.to_owned()))
    }

    /// The name, without the uid or the credential.
    pub fn name(&self) -> &str {
        match self {
            Self::Local { name, .. }
            | Self::Person { name, .. }
            | Self::Program { name, .. }
            | Self::Unlinked { name, .. }
            | Self::Named(name) => name,
        }
    }

    /// Whether the order has come through the API.
    pub fn has_credential(&self) -> bool {
        self.credential().is_some()
    }

    fn credential(&self) -> Option<&str> {
        match self {
            Self::Person { credential, .. }
            | Self::Program { credential, .. }
            | Self::Unlinked { credential, .. } => Some(credential),
            Self::Local { .. } | Self::Named(_) => None,
        }
    }

    fn sso(&self) -> Option<&str> {
        self.credential()
            .filter(|credential| credential.starts_with(SSO))
    }

    /// Why this identity cannot add its approval to these, where several persons must approve.
    pub fn blocker_to_approving(&self, approvers: &[Self]) -> Option<NotAnotherPerson> {
        let may_be_same = |one: &Self, other: &Self| {
            matches!(one, Self::Unlinked { .. }) && other.sso().is_none()
        };
        if approvers
            .iter()
            .any(|other| may_be_same(self, other) || may_be_same(other, self))
        {
            Some(NotAnotherPerson::Unproven)
        } else if approvers.iter().any(|other| self.is_same_person(other)) {
            Some(NotAnotherPerson::Same)
        } else {
            matches!(self, Self::Program { .. }).then_some(NotAnotherPerson::Program)
        }
    }

    /// Whether two approvals must count as one.
    ///
    /// Users of the control socket can claim any name, so between them the uid counts. Root is
    /// trusted to give orders on behalf of others, as with sudo. A credential has no uid, so it is
    /// compared by name.
    fn is_same_person(&self, other: &Self) -> bool {
        match (self, other) {
            _ if self.sso().is_some() && self.sso() == other.sso() => true,
            (Self::Unlinked { .. }, _) | (_, Self::Unlinked { .. }) => false,
            _ if self.has_credential() || other.has_credential() => {
                self.name().trim().to_lowercase() == other.name().trim().to_lowercase()
            }
            (Self::Local { uid, .. }, Self::Local { uid: other, .. }) if *uid != 0 => uid == other,
            _ => self == other,
        }
    }
}

/// Why an approval does not count as that of one more person.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotAnotherPerson {
    /// The person has approved already.
    Same,
    /// An unlinked user of single sign-on may also hold a token, a certificate or a local account.
    Unproven,
    /// A program is no person.
    Program,
}

/// What tells two approvals in a journal apart: the user ID unless it is root's, and otherwise the
/// whole text. All releases count by this rule, so it must not change.
pub(super) fn approver_key(owner: &str) -> &str {
    match owner.rfind(" (uid ") {
        Some(uid) if !owner.ends_with(" (uid 0)") => &owner[uid..],
        _ => owner,
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { name, uid } => write!(f, "{name} (uid {uid})"),
            Self::Person { name, credential } => write!(f, "{name} (credential {credential})"),
            Self::Program { name, credential } => {
                write!(f, "{name} (program, credential {credential})")
            }
            Self::Unlinked { name, credential } => write!(f, "{name} (unlinked, {credential})"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_read_as_they_are_written() {
        let name = "alice".to_owned();
        let credential = "phone".to_owned();
        for (text, identity) in [
            (
                "alice (uid 1000)",
                Identity::Local {
                    name: name.clone(),
                    uid: 1000,
                },
            ),
            (
                "alice (credential phone)",
                Identity::Person {
                    name: name.clone(),
                    credential: credential.clone(),
                },
            ),
            (
                "alice (program, credential phone)",
                Identity::Program { name, credential },
            ),
            (
                "bob (credential x) (uid 7)",
                Identity::Local {
                    name: "bob (credential x)".to_owned(),
                    uid: 7,
                },
            ),
            ("webhook", Identity::Named("webhook".to_owned())),
            ("bob (on call)", Identity::Named("bob (on call)".to_owned())),
        ] {
            assert_eq!(Identity::parse(text), identity);
            assert_eq!(identity.to_string(), text);
        }
    }

    #[test]
    fn an_unlinked_sign_in_pairs_only_with_another_subject() {
        use NotAnotherPerson::{Same, Unproven};
        let unlinked = Identity::parse("alice (unlinked, sso:1)");
        for (other, blocker) in [
            ("alice (unlinked, sso:2)", None),
            ("alice (credential sso:2)", None),
            ("renamed (unlinked, sso:1)", Some(Same)),
            ("bob (credential sso:1)", Some(Same)),
            ("bob (credential laptop)", Some(Unproven)),
            ("bob (uid 1000)", Some(Unproven)),
        ] {
            let pair = [unlinked.clone(), Identity::parse(other)];
            assert_eq!(pair[0].blocker_to_approving(&pair[1..]), blocker, "{other}");
            assert_eq!(pair[1].blocker_to_approving(&pair[..1]), blocker, "{other}");
        }
    }

    #[test]
    fn one_person_counts_once() {
        for (one, other, is_same) in [
            ("alice (uid 1000)", "bob (uid 1000)", true),
            ("alice (uid 1000)", "alice (uid 1001)", false),
            ("alice (uid 0)", "bob (uid 0)", false),
            ("alice (uid 0)", "alice (uid 0)", true),
            ("alice (uid 0)", "alice (uid 1000)", false),
            (
                "alice (credential phone)",
                "alice (credential laptop)",
                true,
            ),
            ("Alice (credential phone)", "alice (uid 1000)", true),
            ("alice (credential phone)", "alice (uid 0)", true),
            ("alice (credential phone)", "bob (credential laptop)", false),
            ("alice (credential phone)", "bob (uid 1000)", false),
        ] {
            let one = Identity::parse(one);
            let other = Identity::parse(other);
            assert_eq!(one.is_same_person(&other), is_same, "{one}, {other}");
            assert_eq!(other.is_same_person(&one), is_same, "{other}, {one}");
        }
    }
}
