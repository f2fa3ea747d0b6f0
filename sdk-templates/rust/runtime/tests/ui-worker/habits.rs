//! A widened field, a streamed reply, `#[async_trait]`, and `#[cfg]` on a method, which may remove
//! an rpc but not a job.

use qwerq::Status;

#[qwerq::message("shop.v1.QuoteRequest")]
struct QuoteRequest {
    article: String,
    quantity: u32,
}

#[qwerq::message("shop.v1.Quote")]
struct Quote {
    cents: i64,
}

#[qwerq::message("shop.v1.QuoteRequest")]
struct Widened {
    article: String,
    quantity: u64,
}

#[qwerq::service("pricing")]
trait Streamed {
    async fn quote(&self, request: QuoteRequest) -> Result<impl Stream<Item = Quote>, Status>;
}

#[async_trait::async_trait]
#[qwerq::service("pricing")]
trait Before {
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, Status>;
}

#[qwerq::service("pricing")]
#[async_trait::async_trait]
trait After {
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, Status>;
}

#[async_trait::async_trait]
impl After for Quote {
    async fn quote(&self, _: QuoteRequest) -> Result<Quote, Status> {
        Ok(Quote { cents: 1 })
    }
}

#[qwerq::service("pricing")]
trait Configured {
    #[cfg(all())]
    async fn quote(&self, request: QuoteRequest) -> Result<Quote, Status>;
    #[cfg(any())]
    async fn inspect(&self, request: Unknown) -> Result<Unknown, Status>;
    #[cfg(all())]
    async fn qoute(&self, request: QuoteRequest) -> Result<Quote, Status>;
}

#[qwerq::message("photos.v1.Photo", subset, schema = "../../photos")]
struct Photo {}

#[qwerq::jobs("photos", schema = "../../photos")]
trait Photos {
    #[cfg(any())]
    async fn erase(&self, photo: Photo) -> Result<(), qwerq::Failure>;
    #[cfg(all())]
    async fn resize(&self, photo: Photo) -> Result<Thumbnail, qwerq::Failure>;
}

#[qwerq::message("photos.v1.Thumbnail", subset, schema = "../../photos")]
struct Thumbnail {}

fn main() {}
