//! What went wrong with a bucket's server, and how to fix it.

use std::error::Error as StdError;
use std::path::Path;

use object_store::Error;
use quick_xml::escape::unescape;

use crate::error::BackupError;
use crate::provider::Provider;

const WITHOUT_CHECKSUMS: &str =
    "if the server doesn't support checksums, set `AWS_REQUEST_CHECKSUM_CALCULATION=when_required`";

/// `doing` completes "cannot ... URL".
pub(crate) fn bucket_error(doing: &'static str, url: &Path, error: &Error) -> BackupError {
    let Some((provider, _)) = Provider::of(url) else {
        return BackupError::InvalidUrl(url.to_owned());
    };
    let (code, message) = answer(error);
    let help = match code.as_deref().unwrap_or_default() {
        "NoSuchKey" | "BlobNotFound" => "check the path of the object",
        _ if is_bucket_missing(error) => {
            "create the bucket, or change `backup_store` in the inventory"
        }
        "InvalidBucketName" => "check the name of the bucket in the URL",
        "InvalidAccessKeyId"
        | "SignatureDoesNotMatch"
        | "ExpiredToken"
        | "InvalidToken"
        | "AuthenticationRequired"
        | "AuthenticationFailed"
        | "AuthorizationFailure" => provider.help_with_wrong_credentials(),
        "AuthorizationHeaderMalformed"
        | "PermanentRedirect"
        | "IllegalLocationConstraintException" => "set `AWS_REGION` to the bucket's region",
        "InvalidObjectState" | "BlobArchived" => "have the provider bring it back from the archive",
        _ if message.to_lowercase().contains("checksum") => WITHOUT_CHECKSUMS,
        "NotImplemented" if doing == "write" && provider == Provider::S3 => WITHOUT_CHECKSUMS,
        "RequestTimeTooSkewed" => "check the clock of the control node",
        _ => match error {
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
                "check what these credentials may do with the bucket"
            }
            _ if provider != Provider::S3 => provider.general_help(),
            _ if message.contains("certificate") => {
                "if the server has a private CA, set `AWS_CA_BUNDLE` to the file with its certificate"
            }
            _ if message.contains("LOCATION") => "set `AWS_REGION` to the bucket's region",
            _ => provider.general_help(),
        },
    };
    BackupError::Bucket {
        doing,
        url: url.to_owned(),
        why: match &code {
            Some(code) => format!("{message} ({code})"),
            None => message,
        },
        help,
        code,
    }
}

/// Whether a write was refused because its name is taken.
pub(crate) fn is_taken(error: &Error) -> bool {
    matches!(error, Error::AlreadyExists { .. } | Error::Precondition { .. })
        || has_code(error, "PreconditionFailed")
}

pub(crate) fn has_code(error: &Error, code: &str) -> bool {
    answer(error).0.as_deref() == Some(code)
}

pub(crate) fn is_bucket_missing(error: &Error) -> bool {
    matches!(answer(error).0.as_deref(), Some("NoSuchBucket" | "ContainerNotFound"))
}

/// The code and the message in the server's answer, or the last cause of another error: only these
/// are for people.
fn answer(error: &Error) -> (Option<String>, String) {
    let mut cause: &dyn StdError = error;
    loop {
        let text = cause.to_string();
        let element = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            // Azure adds lines with the request's id and time.
            Some(rest.split_once("</")?.0.lines().next()?.to_owned())
        };
        if let Some(code) = element("Code") {
            let message = element("Message");
            let message = message.unwrap_or_else(|| "the server refused it".to_owned());
            let message = message.trim_end_matches('.');
            let message = unescape(message).unwrap_or(message.into());
            return (Some(code), message.into_owned());
        }
        match cause.source() {
            Some(source) => cause = source,
            None => return (None, text),
        }
    }
}
