//! Deletes on S3. The `object_store` crate sends each as a `DeleteObjects`, which some compatible stores lack; they get a plain `DeleteObject`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::aws::AmazonS3;
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpRequestBody, ReqwestConnector};
use object_store::path::Path;
use object_store::signer::Signer;
use object_store::{ClientOptions, ObjectStoreExt};

use crate::error::ObjectError;

/// The validity of a signed delete URL, which equals the clock skew that S3 tolerates.
const SIGNATURE_VALID_FOR: Duration = Duration::from_secs(15 * 60);

#[derive(Debug)]
pub(crate) struct S3Delete {
    store: Arc<AmazonS3>,
    client: HttpClient,
    /// Whether the last delete needed `DeleteObject`. The next one then skips `DeleteObjects` and its retries.
    needs_plain_delete: AtomicBool,
}

impl S3Delete {
    pub(crate) fn new(store: Arc<AmazonS3>, options: &ClientOptions) -> object_store::Result<S3Delete> {
        Ok(S3Delete { store, client: ReqwestConnector::default().connect(options)?, needs_plain_delete: AtomicBool::new(false) })
    }

    /// Deletes an S3 object. Stores without `DeleteObjects` answer it with 400, 403, 404, 405 or 501, so any failure is followed by a plain
    /// `DeleteObject`.
    pub(crate) async fn delete(&self, path: &Path) -> Result<(), ObjectError> {
        if !self.needs_plain_delete.load(Ordering::Relaxed) && self.store.delete(path).await.is_ok() {
            return Ok(());
        }
        let deleted = self.delete_object(path).await;
        self.needs_plain_delete.store(deleted.is_ok(), Ordering::Relaxed);
        deleted
    }

    async fn delete_object(&self, path: &Path) -> Result<(), ObjectError> {
        // Keep the signed URL out of errors.
        let reason = |cause: &dyn std::fmt::Display| format!("DELETE {path}: {cause}");
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.method_mut() = "DELETE".parse().expect("DELETE is a method of HTTP");
        let url = self.store.signed_url(request.method().clone(), path, SIGNATURE_VALID_FOR).await;
        let url = url.map_err(|error| ObjectError::of_store(path.as_ref(), &error))?;
        *request.uri_mut() = url.as_str().parse().map_err(|error| ObjectError::Unavailable { reason: reason(&error) })?;
        let status = self.client.execute(request).await.map_err(|error| ObjectError::Unavailable { reason: reason(&error) })?.status();
        match status.as_u16() {
            200..=299 | 404 => Ok(()),
            401 | 403 => Err(ObjectError::Denied { reason: reason(&status) }),
            _ => Err(ObjectError::Unavailable { reason: reason(&status) }),
        }
    }
}
