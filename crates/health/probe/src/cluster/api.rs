//! Shared access to systems with an HTTP API: base URL, trusted certificates, credential, and a
//! size limit for answers.

use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_base::{Secret, SecretRef, base64};
use pointsman_config::{Access, Credential};
use pointsman_io::http::{Answer, Request, authority, exchange};
use pointsman_io::{Contact, Failure, Net, TrustFiles, read_secret};
use reqwest::Url;
use serde::de::DeserializeOwned;

/// Characters of an unexpected answer that are shown.
const EXCERPT_CHARS_MAX: usize = 120;

/// The HTTP API of one member.
pub(super) struct Api<'a> {
    pub net: &'a Net,
    pub access: &'a Access,
    /// The member's base URL.
    pub base: &'a Url,
    /// Name of the system for error messages, such as "Consul".
    pub system: &'static str,
    /// Longer bodies are cut off here.
    pub body_bytes_max: usize,
}

impl Api<'_> {
    /// Sends a GET request.
    pub async fn get(&self, contact: &mut Contact, path: &str) -> Result<Answer, Failure> {
        self.ask(contact, Method::GET, path, String::new()).await
    }

    /// Sends JSON with POST.
    pub async fn post(
        &self,
        contact: &mut Contact,
        path: &str,
        body: &str,
    ) -> Result<Answer, Failure> {
        self.ask(contact, Method::POST, path, body.to_owned()).await
    }

    /// Sends JSON with PUT.
    pub async fn put(
        &self,
        contact: &mut Contact,
        path: &str,
        body: &str,
    ) -> Result<Answer, Failure> {
        self.ask(contact, Method::PUT, path, body.to_owned()).await
    }

    async fn ask(
        &self,
        contact: &mut Contact,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<Answer, Failure> {
        self.send(contact, method, &self.at(path)?, body).await
    }

    /// Resolves a path to a URL on the same server.
    pub fn at(&self, path: &str) -> Result<Url, Failure> {
        let base = self.base;
        base.join(path)
            .map_err(|why| Failure::unmeasured(format!("{base} is not a base URL: {why}")))
    }

    /// Sends a request to a URL on the same server. A body that is not empty is sent as JSON.
    pub async fn send(
        &self,
        contact: &mut Contact,
        method: Method,
        url: &Url,
        body: String,
    ) -> Result<Answer, Failure> {
        let header = match &self.access.credential {
            Some(credential) => Some(credential_header(credential, contact).await?),
            None => None,
        };
        self.send_as(contact, method, url, body, header).await
    }

    /// Like `send`, with this authentication header instead of the configured credential.
    pub async fn send_as(
        &self,
        contact: &mut Contact,
        method: Method,
        url: &Url,
        body: String,
        header: Option<(HeaderName, HeaderValue)>,
    ) -> Result<Answer, Failure> {
        let Self { net, access, .. } = self;
        let mut headers = HeaderMap::new();
        if !body.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }

        headers.extend(header);
        let trust = TrustFiles {
            ca: access.ca.clone(),
            identity: access.identity.clone(),
        };
        let request = Request {
            headers,
            body: body.into(),
            body_bytes_max: self.body_bytes_max,
            ..Request::new(method, url, &trust)
        };
        exchange(contact, net, request).await
    }

    /// The member's host and port, for messages.
    pub fn place(&self) -> String {
        authority(self.base).map_or_else(|| self.base.to_string(), |place| place.to_string())
    }

    /// Parses the body of an answer with status 200; any other status becomes a
    /// [`complaint`](Self::complaint).
    pub fn json<T: DeserializeOwned>(&self, answer: &Answer) -> Result<T, Failure> {
        match answer.status {
            StatusCode::OK => self.parse(answer),
            _ => Err(self.complaint(answer, &excerpt(answer))),
        }
    }

    /// Parses the body of an answer, whatever its status.
    pub fn parse<T: DeserializeOwned>(&self, answer: &Answer) -> Result<T, Failure> {
        serde_json::from_slice(&answer.body).map_err(|_| {
            if answer.cut {
                Failure::malformed(format!(
                    "{} answers with more than {} bytes",
                    self.place(),
                    self.body_bytes_max
                ))
            } else {
                self.invalid_response(answer)
            }
        })
    }

    /// The error for a response that this system would not send.
    pub fn invalid_response(&self, answer: &Answer) -> Failure {
        let Self { system, .. } = self;
        Failure::malformed(format!(
            "{} does not answer like {system}: {}",
            self.place(),
            excerpt(answer)
        ))
    }

    /// The error for a response other than 200, with the server's explanation. Denied or throttled
    /// requests say nothing about health, and neither does a missing page.
    pub fn complaint(&self, answer: &Answer, explanation: &str) -> Failure {
        let status = answer.status.as_u16();
        let description = format!("{} answers {status}: {explanation}", self.place());
        match status {
            401 | 403 | 407 | 429 => Failure::denied(description),
            _ => Failure::malformed(description),
        }
    }
}

pub(crate) async fn credential_header(
    credential: &Credential,
    contact: &Contact,
) -> Result<(HeaderName, HeaderValue), Failure> {
    let read = async |place: &SecretRef| read_secret(place, contact.deadline()).await;
    let (name, text, place) = match credential {
        Credential::Bearer(place) => (
            AUTHORIZATION,
            format!("Bearer {}", read(place).await?.reveal_line()),
            place,
        ),
        Credential::ApiKey(place) => (
            AUTHORIZATION,
            format!("ApiKey {}", read(place).await?.reveal_line()),
            place,
        ),
        Credential::Header(name, place) => {
            let name = HeaderName::from_static(name);
            (name, read(place).await?.reveal_line().to_owned(), place)
        }
        Credential::Basic { user, password } => {
            (AUTHORIZATION, basic(user, &read(password).await?), password)
        }
    };

    let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| {
        Failure::unmeasured(format!("the secret in {place} cannot be sent in a header"))
    })?;
    value.set_sensitive(true);
    Ok((name, value))
}

/// The value of a Basic authentication header (RFC 7617 §2).
fn basic(user: &str, password: &Secret) -> String {
    format!("Basic {}", base64(format!("{user}:{}", password.reveal())))
}

/// The beginning of a body, for messages.
pub(super) fn excerpt(answer: &Answer) -> String {
    let text = String::from_utf8_lossy(&answer.body);
    let text: String = text
        .trim()
        .chars()
        .map(|c| if c.is_control() { ' ' } else { c })
        .take(EXCERPT_CHARS_MAX)
        .collect();
    if text.is_empty() {
        "(nothing)".to_owned()
    } else {
        text
    }
}

/// Builds an answer for tests.
#[cfg(test)]
pub(super) fn answer(status: u16, headers: &[(&'static str, &'static str)], body: &str) -> Answer {
    let header = |(name, text): &(&'static str, &'static str)| {
        (
            HeaderName::from_static(name),
            HeaderValue::from_static(text),
        )
    };
    let status = StatusCode::from_u16(status).expect("a test knows the codes");
    Answer {
        status,
        headers: headers.iter().map(header).collect(),
        body: body.to_owned().into(),
        cut: false,
    }
}
