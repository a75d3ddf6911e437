//! Reads credentials of AWS from where the workflow file says, and from nowhere else.

use pointsman_base::{Secret, SecretRef};
use pointsman_io::{Deadline, read_secret};
use pointsman_workflow::{AwsCredentials, RetryAdvice};

use crate::{CallResult, not_applied};

/// An access key.
pub(super) struct Keys {
    pub access_key_id: Secret,
    pub secret_access_key: Secret,
    /// The session token of a temporary key.
    pub session_token: Option<Secret>,
}

impl Keys {
    pub async fn read(credentials: &AwsCredentials, deadline: Deadline) -> CallResult<Self> {
        let read = async |place: &SecretRef| {
            let secret = read_secret(place, deadline).await;
            secret.map_err(|failure| not_applied(failure.description, RetryAdvice::Backoff))
        };
        match credentials {
            AwsCredentials::Key {
                access_key_id,
                secret_access_key,
                session_token,
            } => Ok(Self {
                access_key_id: read(access_key_id).await?,
                secret_access_key: read(secret_access_key).await?,
                session_token: match session_token {
                    Some(place) => Some(read(place).await?),
                    None => None,
                },
            }),
            AwsCredentials::File {
                credentials,
                profile,
            } => {
                let text = read(credentials).await?;
                Self::of_profile(text.reveal(), profile).map_err(|why| {
                    not_applied(format!("{credentials}: {why}"), RetryAdvice::Backoff)
                })
            }
        }
    }

    /// Finds the keys of a profile in the text of a file as AWS's own tools write it.
    fn of_profile(text: &str, profile: &str) -> Result<Self, String> {
        let lines = text
            .lines()
            .map(str::trim)
            .skip_while(|line| section(line) != Some(profile));
        let lines: Vec<&str> = lines
            .skip(1)
            .take_while(|line| section(line).is_none())
            .collect();
        let value = |wanted: &str| {
            let mut pairs = lines.iter().filter_map(|line| line.split_once('='));
            pairs
                .find(|(key, _)| key.trim() == wanted)
                .map(|(_, value)| Secret::new(value.trim()))
        };
        let needed =
            |key: &str| value(key).ok_or_else(|| format!("profile `{profile}` has no `{key}`"));
        Ok(Self {
            access_key_id: needed("aws_access_key_id")?,
            secret_access_key: needed("aws_secret_access_key")?,
            session_token: value("aws_session_token"),
        })
    }
}

/// The name of the section that a line begins.
fn section(line: &str) -> Option<&str> {
    line.strip_prefix('[')?.split(']').next().map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_has_its_own_keys_only() {
        let text = "# two accounts\n[default]\naws_access_key_id = A1\n\
             aws_secret_access_key=a/b+c=\n\n\
             [dns]\naws_access_key_id=A2\naws_secret_access_key = d\naws_session_token = e==\n\
             [none]\n";
        let keys = |profile: &str| {
            let keys = Keys::of_profile(text, profile)?;
            let token = keys.session_token.map(|token| token.reveal().to_owned());
            Ok::<_, String>((
                keys.access_key_id.reveal().to_owned(),
                keys.secret_access_key.reveal().to_owned(),
                token,
            ))
        };

        assert_eq!(
            keys("default"),
            Ok(("A1".to_owned(), "a/b+c=".to_owned(), None))
        );
        assert_eq!(
            keys("dns"),
            Ok(("A2".to_owned(), "d".to_owned(), Some("e==".to_owned())))
        );
        for profile in ["none", "other"] {
            assert_eq!(
                keys(profile),
                Err(format!("profile `{profile}` has no `aws_access_key_id`"))
            );
        }
    }
}
