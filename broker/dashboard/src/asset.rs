//! Serves the static assets embedded in the binary: the style sheet, the icon and the JavaScript
//! modules.

use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use sha2::{Digest, Sha256};

macro_rules! assets {
    ($($name:literal: $kind:literal,)*) => {
        /// The name, media type and content of each asset.
        const ASSETS: &[(&str, &str, &[u8])] =
            &[$(($name, $kind, include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/assets/", $name))),)*];
    };
}

assets! {
    "dashboard.css": "text/css; charset=utf-8",
    "icon.svg": "image/svg+xml",
    "actions.js": "text/javascript; charset=utf-8",
    "api.js": "text/javascript; charset=utf-8",
    "appended.js": "text/javascript; charset=utf-8",
    "candidate.js": "text/javascript; charset=utf-8",
    "chart.js": "text/javascript; charset=utf-8",
    "command.js": "text/javascript; charset=utf-8",
    "confirm.js": "text/javascript; charset=utf-8",
    "dashboard.js": "text/javascript; charset=utf-8",
    "destination.js": "text/javascript; charset=utf-8",
    "drafts.js": "text/javascript; charset=utf-8",
    "focus.js": "text/javascript; charset=utf-8",
    "freshness.js": "text/javascript; charset=utf-8",
    "dead_letters.js": "text/javascript; charset=utf-8",
    "harm.js": "text/javascript; charset=utf-8",
    "json.js": "text/javascript; charset=utf-8",
    "letter-actions.js": "text/javascript; charset=utf-8",
    "live.js": "text/javascript; charset=utf-8",
    "login.js": "text/javascript; charset=utf-8",
    "message-form.js": "text/javascript; charset=utf-8",
    "once.js": "text/javascript; charset=utf-8",
    "page.js": "text/javascript; charset=utf-8",
    "publish.js": "text/javascript; charset=utf-8",
    "publish-draft.js": "text/javascript; charset=utf-8",
    "redrive.js": "text/javascript; charset=utf-8",
    "reveal.js": "text/javascript; charset=utf-8",
    "search.js": "text/javascript; charset=utf-8",
    "stale.js": "text/javascript; charset=utf-8",
    "times.js": "text/javascript; charset=utf-8",
    "values.js": "text/javascript; charset=utf-8",
}

/// A static asset
///
/// Browsers cache assets but revalidate them on every use, so a broker upgrade takes effect
/// immediately.
#[utoipa::path(
    get, path = "/assets/{file}", tag = "dashboard", security(()), params(("file" = String, Path, description = "Name of the file")),
    responses(
        (status = 200, description = "The file", content((String = "text/css"), (String = "text/javascript"), (String = "image/svg+xml"))),
        (status = 304, description = "The cached copy is current"),
        (status = 404, description = "There is no such file", body = String, content_type = "text/plain"),
    )
)]
pub(super) async fn asset(Path(file): Path<String>, headers: HeaderMap) -> Response {
    let Some((_, kind, content)) = ASSETS.iter().find(|(name, ..)| *name == file) else {
        return (StatusCode::NOT_FOUND, "there is no such file\n").into_response();
    };
    let tag = tag(content);
    let kept = [(header::ETAG, tag.as_str()), (header::CACHE_CONTROL, "no-cache")];
    let is_same = headers
        .get_all(header::IF_NONE_MATCH)
        .iter()
        .any(|value| value.to_str().is_ok_and(|value| value.contains(&tag)));
    match is_same {
        true => (StatusCode::NOT_MODIFIED, kept).into_response(),
        false => (kept, [(header::CONTENT_TYPE, *kind)], *content).into_response(),
    }
}

/// Returns the ETag for the content.
fn tag(content: &[u8]) -> String {
    let digest = Sha256::digest(content);
    format!("\"{}\"", hex::encode(&digest[..8]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn matching_etag_returns_not_modified() {
        let first = asset(Path("dashboard.css".into()), HeaderMap::new()).await;
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[header::ETAG].clone();
        let again = asset(
            Path("dashboard.css".into()),
            HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]),
        )
        .await;
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
        assert_eq!(
            asset(Path("../Cargo.toml".into()), HeaderMap::new()).await.status(),
            StatusCode::NOT_FOUND
        );
    }

    #[test]
    fn every_asset_file_is_embedded() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/assets")).unwrap();
        for entry in folder {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert!(ASSETS.iter().any(|(known, ..)| *known == name), "{name} is not in the list");
        }
    }
}
