//! Turns S3 errors into one-line messages that name the setting to change.
//!
//! Anyone who reads the cluster's status can see these messages, so they leave out everything that
//! may contain credentials.

use anyhow::anyhow;
use object_store::RetryError;

/// Text longer than this isn't an S3 error code.
const CODE_BYTES_MAX: usize = 64;

/// Pairs the lowercase phrases that identify a failure with its resolution.
const ADVICE: &[(&[&str], &str)] = &[
    (
        &["url scheme is not allowed"],
        "set AWS_ALLOW_HTTP=true to use an http:// endpoint",
    ),
    (
        &["unknownissuer", "no ca certificates"],
        "set AWS_CA_BUNDLE to a PEM file containing the CA that signed the server's certificate",
    ),
    (
        &["builder error: invalid peer certificate"],
        "check the certificates in AWS_CA_BUNDLE",
    ),
    (
        &["content-md5", "missingcontentmd5"],
        "set AWS_CHECKSUM_ALGORITHM=SHA256 if the bucket uses Object Lock",
    ),
    (
        &[
            "incorrectly configured region",
            "authorizationheadermalformed",
            "illegallocationconstraint",
        ],
        "set AWS_REGION to the bucket's region",
    ),
    // Without any other credentials, the client asks for an EC2 instance role.
    (
        &["/latest/api/token", "/latest/meta-data/"],
        "no AWS role was found, so set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    ),
    (
        &["object with invalid path"],
        "delete or rename that object, because its key makes the prefix impossible to list",
    ),
    (
        &["invalidobjectstate"],
        "the object has been archived, and can't be read until you restore it in S3",
    ),
];

/// Describes an error, including its root cause.
pub(crate) fn describe(error: object_store::Error) -> anyhow::Error {
    let error = anyhow::Error::new(error);
    let mut text = error.to_string();
    let cause = error.root_cause().to_string();
    if !text.contains(&cause) {
        text = format!("{text}: {cause}");
    }
    let request = error
        .chain()
        .find_map(|cause| cause.downcast_ref::<RetryError>());
    let body = request.and_then(RetryError::body).unwrap_or_default();
    let message = redact(&text, body);
    match advice(&text) {
        Some(advice) => anyhow!("{message}; {advice}"),
        None => anyhow!(message),
    }
}

fn advice(text: &str) -> Option<&'static str> {
    let text = text.to_lowercase();
    let applies = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    let (_, advice) = ADVICE.iter().find(|(phrases, _)| applies(phrases))?;
    Some(advice)
}

/// Strips the secret parts of URLs, and all of the response `body` except its error code. A server
/// or proxy may echo the request's headers in any format.
fn redact(text: &str, body: &str) -> String {
    let request = text.rsplit_once(body).map_or(text, |(request, _)| request);
    let request = request.split_once('<').map_or(request, |(start, _)| start);
    let words = request.split_whitespace().map(redact_url);
    let words: Vec<_> = words.chain(error_code(text).map(str::to_owned)).collect();
    words.join(" ").trim_end_matches(':').to_owned()
}

/// Strips the user name, password, and query string.
fn redact_url(word: &str) -> String {
    let word = word.split_once('?').map_or(word, |(start, _)| start);
    let Some((scheme, rest)) = word.split_once("://") else {
        return word.to_owned();
    };
    let authority = rest.split_once('/').map_or(rest, |(start, _)| start);
    let host = authority.rfind('@').map_or(0, |at| at + 1);
    format!("{scheme}://{}", &rest[host..])
}

fn error_code(text: &str) -> Option<&str> {
    let (code, _) = text.split_once("<Code>")?.1.split_once('<')?;
    let is_word = code.chars().all(|c| c.is_ascii_alphanumeric() || c == '.');
    (is_word && code.len() <= CODE_BYTES_MAX).then_some(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_messages_redact_credentials() {
        let request = "POST https://user:secret@sts/a@b?WebIdentityToken=secret failed";
        for (body, end) in [
            (
                "<?xml?>\n<Error><Code>ExpiredToken</Code><Token-0>secret</Token-0></Error>",
                ": ExpiredToken",
            ),
            ("<Error><Code>Bad token: secret</Code></Error>", ""),
            (r#"{"x-amz-security-token": "secret"}"#, ""),
            ("", ""),
        ] {
            assert_eq!(
                redact(&format!("{request}: {body}"), body),
                format!("POST https://sts/a@b failed{end}")
            );
        }
    }

    #[test]
    fn missing_role_names_the_credential_variables() {
        let text = "Error performing PUT http://metadata/latest/api/token in 2s";
        assert!(advice(text).unwrap().contains("AWS_ACCESS_KEY_ID"));
        assert_eq!(advice("400 Bad Request: <Code>InvalidRequest</Code>"), None);
    }
}
