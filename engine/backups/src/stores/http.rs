//! Sits between `object_store` and the network.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{ClientOptions, HeaderValue};

tokio::task_local! {
    /// Stores in the same bucket share one client, so only the task knows whose request it sends.
    static ANSWERS: Answers;
}

/// Counts the requests of one store that its server has fulfilled. While the count grows, a long
/// listing isn't stuck. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers(Arc<AtomicU64>);

impl Answers {
    pub(crate) fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts the answers to all requests that `work` sends.
    pub(crate) fn counting<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        ANSWERS.scope(self.clone(), work)
    }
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
            && request.uri().query().is_some_and(|query| query.contains("uploadId="));
        if completes && self.completes_conditionally {
            // The signature doesn't have to cover it.
            request.headers_mut().insert("if-none-match", HeaderValue::from_static("*"));
        }
        let response = self.network.execute(request).await?;
        if response.status().is_success() {
            // No one watches the count during a download or an upload.
            let _ = ANSWERS.try_with(|answers| answers.0.fetch_add(1, Ordering::Relaxed));
        }
        Ok(response)
    }
}

/// Sends a request to a server that fulfills it at once.
#[cfg(test)]
pub(crate) async fn fulfilled_request() {
    #[derive(Debug)]
    struct Server;

    #[async_trait]
    impl HttpService for Server {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            Ok(HttpResponse::new(Vec::new().into()))
        }
    }

    let service = Service { network: HttpClient::new(Server), completes_conditionally: false };
    let request = HttpRequest::new(Vec::new().into());
    service.call(request).await.unwrap();
}
