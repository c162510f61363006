//! Sits between `object_store` and the network.

use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, HeaderValue};

static ANSWERS: AtomicU64 = AtomicU64::new(0);

/// How many requests the servers of buckets have fulfilled so far. While this grows, a long listing
/// isn't stuck.
pub(crate) fn answered_requests() -> u64 {
    ANSWERS.load(Ordering::Relaxed)
}

#[derive(Debug, Default)]
pub(crate) struct Connector {
    /// Whether S3 has to refuse to complete an upload in parts if its name is taken. `object_store`
    /// only asks that of single requests, and a bucket's policy can demand it of all.
    pub(crate) completes_conditionally: bool,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Service {
            network: ReqwestConnector::default().connect(options)?,
            completes_conditionally: self.completes_conditionally,
        }))
    }
}

#[derive(Debug)]
struct Service {
    network: HttpClient,
    completes_conditionally: bool,
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let completes = request.method() == "POST"
            && request
                .uri()
                .query()
                .is_some_and(|query| query.contains("uploadId="));
        if completes && self.completes_conditionally {
            // The signature doesn't have to cover it.
            request
                .headers_mut()
                .insert("if-none-match", HeaderValue::from_static("*"));
        }
        let response = self.network.execute(request).await?;
        if response.status().is_success() {
            ANSWERS.fetch_add(1, Ordering::Relaxed);
        }
        Ok(response)
    }
}
