//! Generated routers whose handlers choose their error type.

use qwerq::{Ctx, Failure, IntoFailure, RouterError, Settlement, testing};

use crate::photos_with_error_type::photos::v1::{Photo, Thumbnail};
use crate::photos_with_error_type::routers::{PhotosHandlers, PhotosRouter};

#[derive(Debug, thiserror::Error)]
#[error("no such photo")]
struct Missing;

impl IntoFailure for Missing {
    fn into_failure(self) -> Failure {
        Failure::reject(self.to_string())
    }
}

/// Handlers whose `erase` fails with the error that the function returns.
struct Failing<E>(fn() -> E);

impl<E: 'static> PhotosHandlers for Failing<E> {
    type Error = E;

    async fn erase(&self, _: Photo, _: Ctx) -> Result<(), E> {
        Err((self.0)())
    }

    async fn resize(&self, photo: Photo, _: Ctx) -> Result<Thumbnail, E> {
        Ok(Thumbnail { url: photo.id })
    }
}

async fn settlement_of<E: RouterError<K> + 'static, K: 'static>(error: fn() -> E) -> Settlement {
    let worker = testing::job(PhotosRouter::implement(Failing(error)), PhotosRouter::ERASE);
    worker.send(&Photo::default()).await.settlement
}

fn reject(reason: &str) -> Settlement {
    Settlement::Reject { reason: reason.to_owned() }
}

fn retry(reason: &str) -> Settlement {
    Settlement::Nack { delay: None, reason: reason.to_owned() }
}

#[tokio::test]
async fn into_failure_decides_even_for_a_standard_error() {
    assert_eq!(settlement_of(|| Missing).await, reject("no such photo"));
    assert_eq!(settlement_of(|| Failure::retry("later")).await, retry("later"));
}

#[tokio::test]
async fn a_boxed_error_is_retried_unless_it_wraps_a_failure() {
    let with_context = || anyhow::Error::new(Missing).context("cannot erase");
    let with_failure = || anyhow::anyhow!(Failure::reject("too large"));
    let boxed = || Box::<dyn std::error::Error + Send + Sync>::from("disk full");

    assert_eq!(settlement_of(with_context).await, retry("cannot erase: no such photo"));
    assert_eq!(settlement_of(with_failure).await, reject("too large"));
    assert_eq!(settlement_of(boxed).await, retry("disk full"));
}

#[tokio::test]
async fn a_result_is_kept_whatever_the_error_type() {
    let jobs = PhotosRouter::implement(Failing(|| Missing));
    let photo = Photo { id: "cat".to_owned() };
    let handled = testing::job(jobs, PhotosRouter::RESIZE).send(&photo).await;
    assert_eq!(handled.decode::<Thumbnail>().unwrap().unwrap().url, "cat");
}
