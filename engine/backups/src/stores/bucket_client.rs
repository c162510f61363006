//! Connections to the servers of buckets, and the runtime that they need.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Setting, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{
    Certificate, ClientConfigKey, ClientOptions, CredentialProvider, ObjectStore, RetryConfig,
};
use runbook_text::limited;
use tokio::runtime::{Builder, Runtime};

use crate::aws_profile::AwsProfile;
use crate::bucket_error::bucket_error;
use crate::bucket_settings::{check_azure, check_google, check_s3};
use crate::error::BackupError;
use crate::http::Connector;
use crate::provider::Provider;

/// Each retry waits twice as long: together about ten seconds.
const RETRIES: usize = 6;
const RETRY_LIMIT: Duration = Duration::from_secs(60);
const CONNECT_LIMIT: Duration = Duration::from_secs(10);
/// Instances in the cloud get their credentials from a server next to them.
const CREDENTIALS_LIMIT: Duration = Duration::from_secs(5);

pub(crate) type BucketClient = Arc<dyn ObjectStore>;

/// By bucket, and whether uploads are conditional.
static CLIENTS: Mutex<BTreeMap<(Provider, String, bool), BucketClient>> =
    Mutex::new(BTreeMap::new());

/// Starts work that needs an async runtime.
pub(crate) fn start<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<Receiver<T>> {
    // Never dropped: that would panic inside another runtime.
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    let runtime = match RUNTIME.get() {
        Some(runtime) => runtime,
        None => {
            let new = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
            RUNTIME.get_or_init(|| new)
        }
    };
    let (sender, receiver) = sync_channel(1);
    runtime.spawn(async move { sender.send(work.await) });
    Ok(receiver)
}

/// Blocks until the work is done, also inside another runtime.
pub(crate) fn wait<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    start(work)?.recv().map_err(io::Error::other)
}

/// The client of a bucket. `url` is for error messages.
pub(crate) fn of_bucket(
    provider: Provider,
    bucket: &str,
    is_conditional: bool,
    url: &Path,
) -> Result<BucketClient, BackupError> {
    let mut clients = CLIENTS.lock().unwrap_or_else(PoisonError::into_inner);
    let key = (provider, bucket.to_owned(), is_conditional);
    if let Some(client) = clients.get(&key) {
        return Ok(Arc::clone(client));
    }
    // Fails if it was already done.
    #[expect(deprecated, reason = "ring is the only provider: see deny.toml")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let client = match provider {
        Provider::S3 => connect_to_s3(bucket, is_conditional, url),
        Provider::Google => connect_to_google(bucket, url),
        Provider::Azure => connect_to_azure(bucket, url),
    }?;
    clients.insert(key, Arc::clone(&client));
    Ok(client)
}

/// Variables such as `AWS_PROXY_URL` change them; `prefix` is how the provider's variables start.
fn client_options(prefix: &str) -> ClientOptions {
    let defaults = ClientOptions::new()
        .with_connect_timeout(CONNECT_LIMIT)
        // A download can take long on a slow line. Lost connections are noticed anyway.
        .with_timeout_disabled()
        .with_read_timeout(RETRY_LIMIT);
    let proxy = [
        ClientConfigKey::ProxyUrl,
        ClientConfigKey::ProxyCaCertificate,
        ClientConfigKey::ProxyExcludes,
    ];
    proxy.into_iter().fold(defaults, |options, key| {
        match std::env::var(format!("{prefix}{}", key.as_ref().to_uppercase())) {
            Ok(value) if !value.is_empty() => options.with_config(key, value),
            _ => options,
        }
    })
}

fn is_http(endpoint: Option<String>) -> bool {
    endpoint.is_some_and(|url| url.starts_with("http://"))
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_LIMIT, ..RetryConfig::default() }
}

fn connect_to_google(bucket: &str, url: &Path) -> Result<BucketClient, BackupError> {
    let builder = GoogleCloudStorageBuilder::from_env();
    check_google(&builder)?;
    let endpoint = builder.get_config_value(&GoogleConfigKey::BaseUrl);
    let client = builder
        .with_bucket_name(bucket)
        .with_client_options(client_options("GOOGLE_").with_allow_http(is_http(endpoint)))
        .with_http_connector(Connector::default())
        .with_retry(retries())
        .build()
        .map_err(|error| bucket_error("load the credentials for", url, &error))?;
    check_credentials(client.credentials(), Provider::Google, url)?;
    Ok(Arc::new(client))
}

fn connect_to_azure(container: &str, url: &Path) -> Result<BucketClient, BackupError> {
    let mut builder = MicrosoftAzureBuilder::from_env();
    // The names that the `az` command uses.
    for (variable, setting) in [
        ("AZURE_STORAGE_ACCOUNT", AzureConfigKey::AccountName),
        ("AZURE_STORAGE_KEY", AzureConfigKey::AccessKey),
    ] {
        if let Some(value) = std::env::var(variable).ok().filter(|v| !v.is_empty()) {
            builder = builder.with_config(setting, value);
        }
    }
    if builder.get_config_value(&AzureConfigKey::AccountName).is_none() {
        return Err(no_credentials(Provider::Azure, url));
    }
    check_azure(&builder)?;
    let endpoint = builder.get_config_value(&AzureConfigKey::Endpoint);
    let client = builder
        .with_container_name(container)
        .with_client_options(client_options("AZURE_").with_allow_http(is_http(endpoint)))
        .with_http_connector(Connector::default())
        .with_retry(retries())
        .build()
        .map_err(|error| bucket_error("use", url, &error))?;
    check_credentials(client.credentials(), Provider::Azure, url)?;
    Ok(Arc::new(client))
}

fn s3_options(profile: &AwsProfile) -> Result<ClientOptions, BackupError> {
    let mut options = client_options("AWS_");
    if let Some(file) = profile.ca_bundle() {
        let read = || {
            // The comments between certificates may have any encoding.
            let bundle = limited::read(&file, limited::SMALL_FILE)?;
            let certificates =
                Certificate::from_pem_bundle(limited::decode_lossy(&bundle).as_bytes());
            let certificates = certificates.map_err(io::Error::other)?;
            match certificates.is_empty() {
                true => Err(io::Error::other("it has no certificate")),
                false => Ok(certificates),
            }
        };
        for certificate in read().map_err(|error| BackupError::file("read", &file, error))? {
            options = options.with_root_certificate(certificate);
        }
    }
    Ok(options)
}

fn connect_to_s3(
    bucket: &str,
    is_conditional: bool,
    url: &Path,
) -> Result<BucketClient, BackupError> {
    let profile = AwsProfile::load()?;
    let options = s3_options(&profile)?;
    let mut builder = AmazonS3Builder::from_env();
    let has_keys = builder.get_config_value(&Setting::AccessKeyId).is_some();
    for (setting, value) in profile.settings() {
        let is_key =
            matches!(setting, Setting::AccessKeyId | Setting::SecretAccessKey | Setting::Token);
        // Keys belong together.
        if builder.get_config_value(&setting).is_none() && !(is_key && has_keys) {
            builder = builder.with_config(setting, value);
        }
    }
    check_s3(&builder)?;
    let is_set = |setting| builder.get_config_value(&setting).is_some();
    // As for AWS' own tools, the environment comes before a profile that no one has named.
    let has_own_login = has_keys || !profile.is_named() && is_set(Setting::WebIdentityTokenFile);
    let is_lacking = is_set(Setting::AccessKeyId) != is_set(Setting::SecretAccessKey)
        || (is_instance_role_disabled() && would_use_instance_role(&builder));
    // Buckets with Object Lock refuse uploads without a checksum.
    if !is_set(Setting::Checksum) && profile.wants_checksums() {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    match (!has_own_login).then(|| profile.login()).flatten() {
        Some(login) => builder = builder.with_credentials(Arc::new(login?)),
        None if is_lacking => return Err(no_credentials(Provider::S3, url)),
        None => {}
    }
    let endpoint = [Setting::S3Endpoint, Setting::Endpoint];
    let endpoint = endpoint.iter().find_map(|s| builder.get_config_value(s));
    let options = options.with_allow_http(is_http(endpoint));
    let client = builder
        .with_bucket_name(bucket)
        .with_client_options(options)
        .with_http_connector(Connector { completes_conditionally: is_conditional })
        // Not all servers can delete several objects at once.
        .with_disable_bulk_delete(true)
        .with_retry(retries())
        .build()
        .map_err(|error| bucket_error("use", url, &error))?;
    check_credentials(client.credentials(), Provider::S3, url)?;
    Ok(Arc::new(client))
}

/// AWS' own tools read this variable, but `object_store` doesn't.
fn is_instance_role_disabled() -> bool {
    std::env::var("AWS_EC2_METADATA_DISABLED").is_ok_and(|value| value.eq_ignore_ascii_case("true"))
}

/// Whether the client has no other source of credentials than the instance's metadata service.
fn would_use_instance_role(builder: &AmazonS3Builder) -> bool {
    let sources: [&[Setting]; 4] = [
        &[Setting::AccessKeyId],
        &[Setting::WebIdentityTokenFile, Setting::RoleArn],
        &[Setting::ContainerCredentialsRelativeUri],
        &[Setting::ContainerCredentialsFullUri, Setting::ContainerAuthorizationTokenFile],
    ];
    let is_set = |setting| builder.get_config_value(setting).is_some();
    !sources.iter().any(|source| source.iter().all(is_set))
}

fn no_credentials(provider: Provider, url: &Path) -> BackupError {
    BackupError::NoCredentials { url: url.to_owned(), help: provider.help_without_credentials() }
}

fn check_credentials<T: 'static>(
    credentials: &Arc<dyn CredentialProvider<Credential = T>>,
    provider: Provider,
    url: &Path,
) -> Result<(), BackupError> {
    let credentials = Arc::clone(credentials);
    let found = wait(async move {
        let found = tokio::time::timeout(CREDENTIALS_LIMIT, credentials.get_credential());
        matches!(found.await, Ok(Ok(_)))
    });
    match found {
        Ok(true) => Ok(()),
        Ok(false) => Err(no_credentials(provider, url)),
        Err(source) => Err(BackupError::file("use", url, source)),
    }
}
