//! Checks the settings that become part of a request. `object_store` panics on invalid ones.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Aws};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Google};
use reqwest::Url;

use crate::error::BackupError;

#[derive(Clone, Copy)]
enum Shape {
    Url,
    /// Part of a host's name.
    Name,
    /// Sent in a header.
    Credential,
}

impl Shape {
    /// The error doesn't quote the value, which may be a secret.
    fn check(self, setting: &'static str, value: Option<String>) -> Result<(), BackupError> {
        let Some(value) = value else { return Ok(()) };
        let (is_valid, help) = match self {
            Self::Url => {
                (is_url(&value), "write it as `https://HOST` or `https://HOST:PORT`, or unset it")
            }
            Self::Name => (
                is_name(&value),
                "use only letters, digits and hyphens, without spaces, quotes or line breaks",
            ),
            Self::Credential => (
                is_credential(&value),
                "remove the line break or the other invisible character, probably at its end",
            ),
        };
        match is_valid {
            true => Ok(()),
            false => Err(BackupError::InvalidSetting { setting, help }),
        }
    }
}

fn is_url(text: &str) -> bool {
    // `Url` mends what an HTTP request can't have.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:/@[]%+=,;!$&'()*".contains(c);
    let rest = text.split_once("://").filter(|(scheme, rest)| {
        ["http", "https"].contains(&&*scheme.to_lowercase()) && !rest.starts_with('/')
    });
    rest.is_some() && text.chars().all(is_plain) && Url::parse(text).is_ok()
}

fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

/// Ceph has `TENANT:BUCKET`, and Azure has `$root`.
pub(crate) fn is_bucket_name(text: &str) -> bool {
    !text.is_empty() && text.split([':', '$']).all(is_name)
}

pub(crate) fn is_credential(text: &str) -> bool {
    !text.contains(char::is_control)
}

pub(crate) fn check_s3(builder: &AmazonS3Builder) -> Result<(), BackupError> {
    let settings = [
        (Aws::S3Endpoint, "`AWS_ENDPOINT_URL_S3`", Shape::Url),
        (Aws::Endpoint, "`AWS_ENDPOINT_URL` or the profile's `endpoint_url`", Shape::Url),
        (Aws::Region, "`AWS_REGION`, `AWS_DEFAULT_REGION` or the profile's `region`", Shape::Name),
        (Aws::AccessKeyId, "`AWS_ACCESS_KEY_ID`", Shape::Credential),
        (Aws::SecretAccessKey, "`AWS_SECRET_ACCESS_KEY`", Shape::Credential),
        (Aws::Token, "`AWS_SESSION_TOKEN`", Shape::Credential),
    ];
    // The general endpoint isn't used if there is one for S3.
    let has_own_endpoint = builder.get_config_value(&Aws::S3Endpoint).is_some();
    let mut settings =
        settings.into_iter().filter(|(key, ..)| !(has_own_endpoint && *key == Aws::Endpoint));
    settings.try_for_each(|(key, name, shape)| shape.check(name, builder.get_config_value(&key)))
}

pub(crate) fn check_azure(builder: &MicrosoftAzureBuilder) -> Result<(), BackupError> {
    let mut settings = [
        (Azure::Endpoint, "`AZURE_STORAGE_ENDPOINT`", Shape::Url),
        (Azure::AccountName, "`AZURE_STORAGE_ACCOUNT`", Shape::Name),
        (Azure::AccessKey, "`AZURE_STORAGE_KEY`", Shape::Credential),
        (Azure::Token, "`AZURE_STORAGE_TOKEN`", Shape::Credential),
    ]
    .into_iter();
    settings.try_for_each(|(key, name, shape)| shape.check(name, builder.get_config_value(&key)))
}

pub(crate) fn check_google(builder: &GoogleCloudStorageBuilder) -> Result<(), BackupError> {
    let url = builder.get_config_value(&Google::BaseUrl);
    Shape::Url.check("`GOOGLE_BASE_URL`", url)
}
