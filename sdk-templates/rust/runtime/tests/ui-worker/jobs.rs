//! Routers with a missing handler, an unknown job or a wrong type.

use qwerq::{Ctx, Failure, JobOptions};

#[path = "../photos/queues/mod.rs"]
mod queues;

use queues::photos::v1::{Photo, Thumbnail};
use queues::routers::{KeywordsRouter, PhotosHandlers, PhotosRouter};

struct Studio;

impl PhotosHandlers for Studio {
    async fn erase(&self, _: Photo, _: Ctx) -> Result<(), Failure> {
        Ok(())
    }
}

#[qwerq::jobs("photos", schema = "../../photos")]
trait Incomplete {
    async fn erase(&self, photo: Photo) -> Result<(), Failure>;
    async fn resized(&self, photo: Photo) -> Result<Thumbnail, Failure>;
}

#[qwerq::jobs("photos", schema = "../../photos")]
trait Swapped {
    async fn erase(&self, photo: Photo) -> Result<Thumbnail, Failure>;
    async fn resize(&self, photo: Thumbnail) -> Result<(), Failure>;
}

#[qwerq::jobs("photo", schema = "../../photos")]
trait Unknown {
    async fn erase(&self, photo: Photo) -> Result<(), Failure> {
        Ok(())
    }
}

fn main() {
    let _ = PhotosRouter::implement(Studio).job(KeywordsRouter::TYPE, JobOptions::new());
}
