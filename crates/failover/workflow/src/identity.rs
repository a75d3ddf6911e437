//! Who gives an order. The journal stores an identity as text, and only this file knows the forms
//! of that text.

use std::fmt;

use pointsman_base::percent_encoded;

/// The prefix of credentials from single sign-on. It cannot clash with a configured credential,
/// whose name has no colon.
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

    /// Parses the stored text of an identity. A text in no known form is only a name.
    pub fn parse(owner: &str) -> Self {
        Self::parse_authenticated(owner).unwrap_or_else(|| Self::Named(owner.to_owned()))
    }

    /// Parses `NAME (PROOF)`. Only the last parenthesis counts: the daemon appends it, so a name
    /// cannot imitate it.
    fn parse_authenticated(owner: &str) -> Option<Self> {
        let (name, proof) = owner.strip_suffix(')')?.rsplit_once(" (")?;
        let name = name.to_owned();

        if let Some(uid) = proof.strip_prefix("uid ") {
            let uid = uid.parse().ok()?;
            return Some(Self::Local { name, uid });
        }

        if let Some(credential) = proof.strip_prefix("credential ") {
            let credential = credential.to_owned();
            return Some(Self::Person { name, credential });
        }

        if let Some(credential) = proof.strip_prefix("unlinked, ") {
            let credential = credential.to_owned();
            return Some(Self::Unlinked { name, credential });
        }

        let credential = proof.strip_prefix("program, credential ")?.to_owned();
        Some(Self::Program { name, credential })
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

    /// The credential, if it comes from single sign-on. It identifies a subject of the provider.
    fn sso_subject(&self) -> Option<&str> {
        self.credential()
            .filter(|credential| credential.starts_with(SSO))
    }

    fn is_unlinked(&self) -> bool {
        matches!(self, Self::Unlinked { .. })
    }

    /// Why an approval by this identity would not count in addition to those of `approvers`, for a
    /// stage that several persons must approve.
    pub fn blocker_to_approving(&self, approvers: &[Self]) -> Option<NotAnotherPerson> {
        if approvers
            .iter()
            .any(|approver| self.is_indistinguishable_from(approver))
        {
            return Some(NotAnotherPerson::Unproven);
        }

        if approvers
            .iter()
            .any(|approver| self.is_same_person(approver))
        {
            return Some(NotAnotherPerson::Same);
        }

        matches!(self, Self::Program { .. }).then_some(NotAnotherPerson::Program)
    }

    /// Whether nothing shows that these are two persons. An unlinked user may also hold a token, a
    /// certificate or a local account, and can be told apart only from other users of single
    /// sign-on.
    fn is_indistinguishable_from(&self, other: &Self) -> bool {
        (self.is_unlinked() && other.sso_subject().is_none())
            || (other.is_unlinked() && self.sso_subject().is_none())
    }

    /// Whether two approvals must count as one.
    fn is_same_person(&self, other: &Self) -> bool {
        if self.sso_subject().is_some() && self.sso_subject() == other.sso_subject() {
            return true;
        }

        // Unlinked users may choose their names, so only their subjects count.
        if self.is_unlinked() || other.is_unlinked() {
            return false;
        }

        // A credential has no uid, so it is compared by the name of its person.
        if self.has_credential() || other.has_credential() {
            return self.name().trim().to_lowercase() == other.name().trim().to_lowercase();
        }

        // Users of the control socket can claim any name, so between them the uid counts. Root is
        // trusted to give orders on behalf of others, as with sudo.
        if let (Self::Local { uid, .. }, Self::Local { uid: other_uid, .. }) = (self, other)
            && *uid != 0
        {
            return uid == other_uid;
        }

        self == other
    }
}

/// Why an approval does not count as that of one more person.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotAnotherPerson {
    /// The person has approved already.
    Same,
    /// An unlinked user of single sign-on may also hold a token, a certificate or a local account.
    Unproven,
    /// The approver is a program.
    Program,
}

/// What tells two approvals in a journal apart: the user ID unless it is root's, and otherwise the
/// whole text. All releases count by this rule, so it must not change.
pub(super) fn approver_key(owner: &str) -> &str {
    match owner.rfind(" (uid ") {
        Some(uid_start) if !owner.ends_with(" (uid 0)") => &owner[uid_start..],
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
