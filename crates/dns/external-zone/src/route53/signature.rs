//! Signs requests to Route 53.

use jiff::Timestamp;
use pointsman_io::sigv4::{Signed, Signer};
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Method, Url};

use super::credentials::Keys;

/// Route 53 has one endpoint in each of AWS's partitions, and each is signed for as in one region.
fn region(host: &str) -> &'static str {
    match host {
        "route53.us-gov.amazonaws.com" => "us-gov-west-1",
        "route53.amazonaws.com.cn" => "cn-northwest-1",
        _ => "us-east-1",
    }
}

/// The headers that sign a request at this time.
///
/// The URL is signed as it is: its path must need no escapes, and its query must have sorted keys
/// and values that [`escape`] has encoded.
///
/// # Errors
/// The credentials are not valid in a header.
pub(super) fn sign(
    keys: &Keys,
    method: &Method,
    url: &Url,
    body: &str,
    at: Timestamp,
) -> Result<HeaderMap, String> {
    let date = at.strftime("%Y%m%dT%H%M%SZ").to_string();
    let host = url.host_str().unwrap_or_default();
    let region = region(host);
    let host = url
        .port()
        .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let mut signed = vec![("host", host.as_str()), ("x-amz-date", date.as_str())];
    if let Some(token) = &keys.session_token {
        signed.push(("x-amz-security-token", token.reveal()));
    }

    let key_id = keys.access_key_id.reveal();
    let secret = &keys.secret_access_key;
    let authorization = Signer {
        key_id,
        secret,
        region,
        service: "route53",
    }
    .authorization(&Signed {
        method: method.as_str(),
        path: url.path(),
        query: url.query().unwrap_or_default(),
        headers: &signed,
        body: body.as_bytes(),
        date: &date,
    });

    let mut headers = HeaderMap::new();

    // The HTTP client adds `host` automatically.
    let sent = signed
        .into_iter()
        .skip(1)
        .map(|(name, value)| (HeaderName::from_static(name), value));
    for (name, value) in sent.chain([(AUTHORIZATION, authorization.as_str())]) {
        let value = HeaderValue::from_bytes(value.as_bytes())
            .map_err(|_| "the credentials hold characters that no header can carry".to_owned());
        let mut value = value?;
        value.set_sensitive(true);
        headers.insert(name, value);
    }

    Ok(headers)
}

/// Escapes a value of a query as signatures want it: everything but letters, digits and `-_.~`.
pub(super) fn escape(value: &str) -> String {
    pointsman_base::percent_encoded(value, b"~")
}

#[cfg(test)]
mod tests {
    use pointsman_base::Secret;

    use super::*;

    /// The signatures are botocore's for the same requests.
    #[test]
    fn signs_as_the_tools_of_aws_do() {
        let sign = |method: Method, url: &str, body: &str, token: Option<&str>| {
            let keys = Keys {
                access_key_id: Secret::new("AKIDEXAMPLE"),
                secret_access_key: Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"),
                session_token: token.map(Secret::new),
            };
            let at = "2015-08-30T12:36:00Z".parse().unwrap();
            let headers = super::sign(&keys, &method, &Url::parse(url).unwrap(), body, at).unwrap();
            assert_eq!(headers["x-amz-date"], "20150830T123600Z");
            headers[AUTHORIZATION].to_str().unwrap().to_owned()
        };

        let scope =
            "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/route53/aws4_request";
        let name = escape("\\052.example.org.");
        let list = format!(
            "https://route53.amazonaws.com/2013-04-01/hostedzone/Z1/rrset?maxitems=20&name={name}&type=A"
        );
        assert_eq!(
            sign(Method::GET, &list, "", None),
            format!(
                "{scope}, SignedHeaders=host;x-amz-date, \
                 Signature=fc5a3a9926d677c364c54315baf3ff48496236028415c7dd9b92832a9c75b842"
            )
        );
        let change = "http://127.0.0.1:5000/2013-04-01/hostedzone/Z1/rrset/";
        assert_eq!(
            sign(Method::POST, change, "<a>é</a>", Some("to/k+en==")),
            format!(
                "{scope}, SignedHeaders=host;x-amz-date;x-amz-security-token, \
                 Signature=f38bb46b3a1a49c8ccda0d8ebdd51d41937b40243fc0c9ac6beab3f884a6966c"
            )
        );
        for (host, region) in [
            ("route53.us-gov.amazonaws.com", "us-gov-west-1"),
            ("route53.amazonaws.com.cn", "cn-northwest-1"),
        ] {
            let authorization = sign(
                Method::GET,
                &format!("https://{host}/2013-04-01/change/C1"),
                "",
                None,
            );
            assert!(
                authorization.contains(&format!("/{region}/route53/")),
                "{authorization}"
            );
        }
    }
}
