//! Requests to Route 53's API, and what its refusals mean.
//!
//! | answer | outcome |
//! |---|---|
//! | denied, bad signature, no such zone, other 4xx | not applied, never again |
//! | expired session token | not applied, again: the token is read again |
//! | throttled, an earlier change still under way, 503 | not applied, again |
//! | other 5xx, or none | unknown for a change, again for a question |

use pointsman_io::web::{NoAnswer, Request, place, send};
use pointsman_io::{Clock, Deadline, Net};
use pointsman_workflow::{HostedZone, Outcome, RetryAdvice};
use reqwest::{Method, Url};

use super::credentials::Keys;
use super::sets::{self, ExistingSet, Page};
use super::signature::{escape, sign};
use crate::{CallResult, not_applied, unknown};

/// The page size for listing record sets. It keeps responses short; most names have one or two
/// sets.
const SETS_AT_ONCE: &str = "20";
/// The maximum number of attempts for a throttled read.
const THROTTLED_MAX: usize = 6;
const THROTTLED_PAUSE: std::time::Duration = std::time::Duration::from_millis(500);
/// The maximum number of characters that are quoted from an error message.
const MESSAGE_CHARS_MAX: usize = 400;

/// A hosted zone, with the keys to ask for it.
pub(super) struct Api<'a> {
    net: &'a Net,
    zone: &'a HostedZone,
    endpoint: Url,
    keys: Keys,
    deadline: Deadline,
}

/// A request that was not carried out, or not for certain.
pub(super) struct Refused {
    /// Route 53's error code; empty if there was no response.
    pub code: String,
    pub outcome: Outcome,
}

impl From<Refused> for Outcome {
    fn from(refused: Refused) -> Self {
        refused.outcome
    }
}

impl<'a> Api<'a> {
    pub async fn open(net: &'a Net, zone: &'a HostedZone, deadline: Deadline) -> CallResult<Self> {
        let endpoint = Url::parse(&zone.endpoint)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
            .ok_or_else(|| {
                not_applied(
                    "`endpoint` is not a URL of the form https://host/path",
                    RetryAdvice::Never,
                )
            })?;
        let keys = Keys::read(&zone.credentials, deadline).await?;
        Ok(Self {
            net,
            zone,
            endpoint,
            keys,
            deadline,
        })
    }

    /// Where requests go, for messages.
    pub fn place(&self) -> String {
        place(&self.endpoint)
    }

    /// All record sets of a name.
    pub async fn sets(&self, name: &str) -> CallResult<Vec<ExistingSet>> {
        let mut sets = Vec::new();
        let mut from = (name.to_owned(), None, None);
        loop {
            // The signature requires the keys in this order.
            let (start, rtype, identifier) = &from;
            let query = [
                ("identifier", identifier.as_deref()),
                ("maxitems", Some(SETS_AT_ONCE)),
                ("name", Some(start.as_str())),
                ("type", rtype.as_deref()),
            ];
            let query = query
                .iter()
                .filter_map(|(key, value)| Some(format!("{key}={}", escape((*value)?))));
            let query = query.collect::<Vec<_>>().join("&");
            let path = format!("hostedzone/{}/rrset", self.zone.id);
            let body = self
                .ask("ListResourceRecordSets", &path, Some(&query), None)
                .await?;
            let page = Page::read(&body).ok_or_else(|| {
                let why = format!(
                    "{} does not answer with a list of record sets",
                    self.place()
                );
                not_applied(why, RetryAdvice::Backoff)
            })?;
            sets.extend(page.sets.into_iter().filter(|set| set.name == name));
            match page.next {
                Some((next, rtype, identifier)) if sets::listed(&next) == name => {
                    from = (next, Some(rtype), identifier);
                }
                _ => return Ok(sets),
            }
        }
    }

    /// Sends a batch of changes. Returns the change's id, and whether all name servers have it
    /// already.
    pub async fn change(&self, batch: &str) -> Result<(String, bool), Refused> {
        let path = format!("hostedzone/{}/rrset/", self.zone.id);
        let body = self
            .ask("ChangeResourceRecordSets", &path, None, Some(batch))
            .await?;
        sets::change(&body).ok_or_else(|| Refused {
            code: String::new(),
            outcome: unknown(format!(
                "{} took the change, and does not say under which id",
                self.place()
            )),
        })
    }

    /// Whether all name servers have a change.
    pub async fn is_in_sync(&self, change: &str) -> Result<bool, Refused> {
        let body = self
            .ask("GetChange", &format!("change/{change}"), None, None)
            .await?;
        Ok(sets::change(&body).is_some_and(|(_, is_in_sync)| is_in_sync))
    }

    /// Sends a request, and repeats a throttled read. A new attempt of the stage would start with
    /// the first name again, and might never reach the last one.
    async fn ask(
        &self,
        action: &str,
        path: &str,
        query: Option<&str>,
        body: Option<&str>,
    ) -> Result<String, Refused> {
        for _ in 1..THROTTLED_MAX {
            match self.ask_once(action, path, query, body).await {
                Err(refused) if body.is_none() && refused.code.starts_with("Throttling") => {
                    self.deadline
                        .sleep(THROTTLED_PAUSE)
                        .await
                        .map_err(|_| refused)?;
                }
                answer => return answer,
            }
        }
        self.ask_once(action, path, query, body).await
    }

    async fn ask_once(
        &self,
        action: &str,
        path: &str,
        query: Option<&str>,
        body: Option<&str>,
    ) -> Result<String, Refused> {
        let changes = body.is_some();
        let silent = |outcome: Outcome| Refused {
            code: String::new(),
            outcome,
        };
        let mut url = self.endpoint.clone();
        url.set_path(&format!("/2013-04-01/{path}"));
        url.set_query(query);
        let method = if changes { Method::POST } else { Method::GET };
        let signed = sign(
            &self.keys,
            &method,
            &url,
            body.unwrap_or_default(),
            Clock.now().wall,
        );
        let headers = signed.map_err(|why| silent(not_applied(why, RetryAdvice::Never)))?;
        let request = Request {
            method,
            url,
            headers,
            body: body.map(str::to_owned),
        };
        let answer = send(self.net, request, self.deadline)
            .await
            .map_err(|none| match none {
                NoAnswer::Lost(why) if changes => silent(unknown(why.description)),
                NoAnswer::Lost(why) | NoAnswer::NotSent(why) => {
                    silent(not_applied(why.description, RetryAdvice::Backoff))
                }
            })?;
        match answer.status.as_u16() {
            200..=299 => Ok(answer.body),
            status => Err(self.refused(action, status, &answer.body, changes)),
        }
    }

    fn refused(&self, action: &str, status: u16, body: &str, changes: bool) -> Refused {
        let (code, message) = sets::refusal(body).unwrap_or_default();
        let message: String = message
            .chars()
            .filter(|c| !c.is_control())
            .take(MESSAGE_CHARS_MAX)
            .collect();
        let id = &self.zone.id;
        let (hint, retry) = match code.as_str() {
            "AccessDenied" | "AccessDeniedException" => (
                format!("allow `route53:{action}` on hosted zone {id} for this access key"),
                RetryAdvice::Never,
            ),
            // The message about a bad signature repeats the signed request, including the session
            // token.
            "SignatureDoesNotMatch" => {
                let why = format!(
                    "{} answers {status} to {action}: {code}: the secret access key does not \
                     belong to this access key id, or the clock is wrong here",
                    self.place()
                );
                return Refused {
                    code,
                    outcome: not_applied(why, RetryAdvice::Never),
                };
            }
            "InvalidClientTokenId" | "UnrecognizedClientException" => (
                "this access key does not exist, or needs its session token".to_owned(),
                RetryAdvice::Never,
            ),
            "ExpiredToken" | "ExpiredTokenException" => {
                ("renew the session token".to_owned(), RetryAdvice::Backoff)
            }
            "NoSuchHostedZone" => (
                "`aws route53 list-hosted-zones` shows the ids that this account has".to_owned(),
                RetryAdvice::Never,
            ),
            "Throttling"
            | "ThrottlingException"
            | "PriorRequestNotComplete"
            | "RequestLimitExceeded" => (String::new(), RetryAdvice::Backoff),
            _ if matches!(status, 408 | 429 | 503) => (String::new(), RetryAdvice::Backoff),
            _ if status < 500 => (String::new(), RetryAdvice::Never),
            _ => (String::new(), RetryAdvice::Backoff),
        };

        let parts = [&code, &message, &hint]
            .into_iter()
            .filter(|part| !part.is_empty());
        let parts: String = parts.map(|part| format!(": {part}")).collect();
        let description = format!("{} answers {status} to {action}{parts}", self.place());
        let may_have_happened = changes && status >= 500 && status != 503;
        let outcome = if may_have_happened {
            unknown(description)
        } else {
            not_applied(description, retry)
        };
        Refused { code, outcome }
    }
}
