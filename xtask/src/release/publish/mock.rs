//! A mock of crates.io, npm and PyPI on loopback. It implements only what cargo, npm and twine need
//! to publish.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::super::{VERSION, crates};

/// A running server.
pub(super) struct Mock {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// Each upload, such as `crate a`, with the status of its answer.
    pub(super) uploads: Vec<(String, u16)>,
    /// The statuses with which the next request for a path, or the next upload of something, is
    /// refused.
    pub(super) refusals: BTreeMap<String, u16>,
    /// The response bodies for GET, by path.
    pages: BTreeMap<String, Vec<u8>>,
}

impl Mock {
    pub(super) fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Mock {
            url: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::default(),
        };
        let config = json!({ "dl": format!("{}/download", mock.url), "api": mock.url });
        mock.state().pages.insert("/index/config.json".to_owned(), config.to_string().into());
        let state = Arc::clone(&mock.state);
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let state = Arc::clone(&state);
                std::thread::spawn(move || serve(&stream?, &state));
            }
        });
        mock
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> std::io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let Some((method, rest)) = head.first().and_then(|line| line.split_once(' ')) else {
        return Ok(());
    };

    let path = rest.split(' ').next().unwrap();
    let header = |name: &str| {
        head.iter().find_map(|line| Some(line.to_lowercase().strip_prefix(name)?.trim().to_owned()))
    };
    if header("expect:").is_some() {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
    }

    let mut body = vec![0; header("content-length:").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let (status, answer) = state.lock().unwrap().answer(method, path, &body);
    let reason = if status == 429 { "Too Many Requests" } else { "Status" };
    write!(
        stream,
        "HTTP/1.1 {status} {reason}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        answer.len()
    )?;
    stream.write_all(&answer)
}

impl State {
    fn answer(&mut self, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let refusal = |status| {
            (
                status,
                json!({ "errors": [{ "detail": "refused by the mock" }] }).to_string().into_bytes(),
            )
        };
        if method == "GET" {
            let page =
                self.pages.get(path).map_or_else(|| refusal(404), |page| (200, page.clone()));
            return self.refusals.remove(path).map_or(page, refusal);
        }

        let (what, pages) = match path {
            "/api/v1/crates/new" => uploaded_crate(body),
            "/legacy/" => uploaded_wheel(body),
            _ => {
                (format!("npm {}", &path[1..]), vec![(format!("{path}/{VERSION}"), b"{}".to_vec())])
            }
        };
        let status = if self.uploads.contains(&(what.clone(), 200)) {
            409
        } else {
            self.refusals.remove(&what).unwrap_or(200)
        };
        self.uploads.push((what, status));
        if status != 200 {
            return refusal(status);
        }

        for (path, content) in pages {
            self.pages.entry(path).or_default().extend(content);
        }
        (200, b"{}".to_vec())
    }
}

/// The name of an upload, and the content that it adds to each path.
type Upload = (String, Vec<(String, Vec<u8>)>);

/// Parses a crate upload: length-prefixed JSON, then a length-prefixed archive.
fn uploaded_crate(body: &[u8]) -> Upload {
    let (length, rest) = body.split_first_chunk().unwrap();
    let (about, rest) = rest.split_at(u32::from_le_bytes(*length) as usize);
    let about: Value = serde_json::from_slice(about).unwrap();
    let archive = &rest[4..];
    let name = about["name"].as_str().unwrap();
    let sum = hex::encode(Sha256::digest(archive));
    let entry = json!({ "name": name, "vers": about["vers"], "deps": [], "cksum": sum, "features": {}, "yanked": false });
    let index = (format!("/index/{}", crates::index_path(name)), format!("{entry}\n").into());
    (
        format!("crate {name}"),
        vec![index, (format!("/download/{name}/{VERSION}/download"), archive.to_vec())],
    )
}

/// The body is a form with one file.
fn uploaded_wheel(body: &[u8]) -> Upload {
    let body = String::from_utf8_lossy(body);
    let file = body.split_once("filename=\"").unwrap().1.split('"').next().unwrap();
    let project = file.split('-').next().unwrap().replace('_', "-");
    (
        format!("wheel {file}"),
        vec![(
            format!("/pypi/{project}/{VERSION}/json"),
            json!({ "filename": file }).to_string().into(),
        )],
    )
}
