//! The kinds of servers that have buckets.

use std::path::Path;

use runbook_model::backup_name::BucketScheme;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Provider {
    S3,
    Google,
    Azure,
}

impl Provider {
    /// The provider of a URL, and what follows `://`. None for a path on this machine.
    pub(crate) fn of(url: &Path) -> Option<(Self, &str)> {
        let (scheme, rest) = BucketScheme::of(url)?;
        let provider = match scheme {
            BucketScheme::S3 => Self::S3,
            BucketScheme::Google => Self::Google,
            BucketScheme::Azure => Self::Azure,
        };
        Some((provider, rest))
    }

    /// The header that asks the server not to overwrite an object.
    pub(crate) const fn condition_header(self) -> &'static str {
        match self {
            Self::S3 | Self::Azure => "If-None-Match",
            Self::Google => "x-goog-if-generation-match",
        }
    }

    pub(crate) const fn help_without_credentials(self) -> &'static str {
        match self {
            Self::S3 => {
                "set `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or `AWS_PROFILE` for a profile in `~/.aws`"
            }
            Self::Google => {
                "set `GOOGLE_APPLICATION_CREDENTIALS` to the key file of a service account, or run `gcloud auth application-default login`"
            }
            Self::Azure => {
                "set `AZURE_STORAGE_ACCOUNT`, and either `AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`"
            }
        }
    }

    pub(crate) const fn help_with_wrong_credentials(self) -> &'static str {
        match self {
            Self::S3 => {
                "check the credentials: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or the profile in `~/.aws`"
            }
            Self::Google => "check the credentials: the file in `GOOGLE_APPLICATION_CREDENTIALS`",
            Self::Azure => {
                "check the credentials (`AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`), and the account's firewall"
            }
        }
    }

    /// For errors whose cause is unknown.
    pub(crate) const fn general_help(self) -> &'static str {
        match self {
            Self::S3 => "check `AWS_ENDPOINT_URL` and `AWS_REGION`, the server, and its free space",
            Self::Google => "check the network, and the variables that start with `GOOGLE_`",
            Self::Azure => "check the network, and the variables that start with `AZURE_`",
        }
    }
}
