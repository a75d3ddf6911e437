//! The errors of etcd, for the store, guards and checks.

/// Why a request to etcd has failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct EtcdError {
    kind: EtcdErrorKind,
    message: String,
}

/// The errors that callers react to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EtcdErrorKind {
    /// The login token has expired. Etcd drops a token that was not used for five minutes.
    LoginExpired,
    /// The request names no user. Authentication may have been switched on since the connection was
    /// made.
    NoUser,
    /// A login was attempted, but etcd has authentication disabled.
    AuthenticationOff,
    /// The user or the password is wrong.
    WrongLogin,
    /// The database has reached its quota.
    NoSpace,
    /// The same request would be refused again.
    Permanent,
    /// The lease has ended, or the store was replaced.
    NoSuchLease,
    /// The revision was compacted.
    Compacted,
    /// The store has not reached the revision.
    FutureRevision,
    /// Etcd has given up for lack of a quorum. "leader changed" does not count: such a request may
    /// be repeated at once.
    NoQuorum,
    /// The member is a learner, which does not serve this request.
    Learner,
    /// Any other error, which may be transient.
    Other,
}

impl EtcdErrorKind {
    /// Classifies a message of etcd. Etcd identifies its errors by their text, as its own client
    /// does.
    pub fn of(message: &str) -> Self {
        let texts = [
            ("invalid auth token", Self::LoginExpired),
            ("revision of auth store is old", Self::LoginExpired),
            ("user name is empty", Self::NoUser),
            // The gateway does not pass on a common name, and complains if a certificate has one.
            ("CommonName of client", Self::NoUser),
            ("authentication is not enabled", Self::AuthenticationOff),
            ("database space exceeded", Self::NoSpace),
            ("alarm:NOSPACE", Self::NoSpace),
            ("request is too large", Self::Permanent),
            ("received message larger than max", Self::Permanent),
            ("too many operations in txn request", Self::Permanent),
            ("duplicate key given in txn request", Self::Permanent),
            ("permission denied", Self::Permanent),
            ("requested lease not found", Self::NoSuchLease),
            ("required revision has been compacted", Self::Compacted),
            (
                "required revision is a future revision",
                Self::FutureRevision,
            ),
            ("authentication failed", Self::WrongLogin),
            ("not supported for learner", Self::Learner),
            ("request timed out", Self::NoQuorum),
            ("context deadline exceeded", Self::NoQuorum),
            ("no leader", Self::NoQuorum),
        ];
        texts
            .into_iter()
            .find(|(text, _)| message.contains(text))
            .map_or(Self::Other, |(_, kind)| kind)
    }
}

impl EtcdError {
    /// An error that etcd has reported.
    pub fn reported(message: String) -> Self {
        Self {
            kind: EtcdErrorKind::of(&message),
            message,
        }
    }

    /// A failure without a message from etcd.
    pub fn other(why: impl ToString) -> Self {
        Self {
            kind: EtcdErrorKind::Other,
            message: why.to_string(),
        }
    }

    /// What callers react to.
    pub fn kind(&self) -> EtcdErrorKind {
        self.kind
    }
}

/// For callers that only show the error.
impl From<EtcdError> for String {
    fn from(error: EtcdError) -> Self {
        error.message
    }
}
