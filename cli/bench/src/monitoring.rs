//! Measures monitoring overhead: throughput with a metrics scraper and an event subscriber,
//! throughput with an open dashboard, and the time to scrape many queues.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use qwerq::QueueOptions;

use crate::latency::Latency;
use crate::process::{BrokerProcess, Launch};
use crate::target::Target;
use qwerq_cli_support::broker::http;
use qwerq_cli_support::failure::Failure;

/// Number of queues in the scrape measurement.
const QUEUES: usize = 20_000;

/// Number of scrapes to measure.
const SCRAPES: usize = 21;

/// Time between a [`Watcher`]'s scrapes. That is thirty times the usual frequency, and twice in the
/// shortest run.
const SCRAPE_PAUSE: Duration = Duration::from_millis(500);

/// Time between a [`Watcher`]'s dashboard loads. That is far more often than people reload, and
/// once in the shortest run.
const PAGE_PAUSE: Duration = Duration::from_millis(500);

/// The duration and response size of scraping many queues.
pub(crate) struct Scrapes {
    pub(crate) time: Latency,
    pub(crate) bytes: usize,
}

/// Measures scrapes of a dedicated broker with many queues.
pub(crate) async fn scrapes(launch: &Launch) -> Result<Scrapes, Failure> {
    let broker = BrokerProcess::start(&Launch { durability: "none".to_owned(), ..launch.clone() })?;
    let address = broker.http_address();
    let client = Target::of(&broker).connect(1).await?;
    for number in 0..QUEUES {
        client.create_queue(&format!("a-queue-of-many.{number}"), QueueOptions::default()).await?;
    }
    client.close().await?;
    let mut scrapes = Scrapes { time: Latency::new(), bytes: 0 };
    for _ in 0..SCRAPES {
        let started = Instant::now();
        scrapes.bytes = scrape(&address)?;
        scrapes.time.record(started.elapsed());
    }
    Ok(scrapes)
}

fn scrape(address: &str) -> Result<usize, Failure> {
    let answer = http::get(address, "/metrics")
        .map_err(|error| Failure::failed(format!("no metrics from http://{address}: {error}")))?;
    match answer.status {
        200 => Ok(answer.body.len()),
        status => Err(Failure::failed(format!("http://{address}/metrics returned {status}"))),
    }
}

/// The kind of monitoring client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MonitorKind {
    /// A scraper of /metrics, and a program that follows all events.
    Metrics,
    /// A browser on the dashboard's overview. It reloads the page repeatedly, and follows the
    /// events of the queues shown.
    Dashboard,
}

/// A client that monitors a broker until it is dropped.
pub(crate) struct Watcher {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
}

impl Watcher {
    /// Starts monitoring the broker at the HTTP address `address`.
    pub(crate) fn start(address: &str, kind: MonitorKind) -> Result<Watcher, Failure> {
        // Connect before measuring, so that a wrong address fails instead of appearing as zero
        // overhead.
        let events = follow(address).map_err(|error| {
            Failure::failed(format!("no events from http://{address}: {error}"))
        })?;
        let stop = Arc::new(AtomicBool::new(false));
        let stops = [Arc::clone(&stop), Arc::clone(&stop)];
        let address = address.to_owned();
        let [first, second] = stops;
        let threads = match kind {
            MonitorKind::Metrics => vec![
                std::thread::spawn(move || {
                    while !first.load(Ordering::Relaxed) {
                        // Ignore a failed scrape. If the broker is gone, the run itself fails.
                        let _ = scrape(&address);
                        pause(SCRAPE_PAUSE, &first);
                    }
                }),
                std::thread::spawn(move || read_until(events, || second.load(Ordering::Relaxed))),
            ],
            MonitorKind::Dashboard => {
                drop(events);
                vec![std::thread::spawn(move || {
                    while !first.load(Ordering::Relaxed) {
                        // Ignore errors here too.
                        let _ = visit(&address, &first);
                    }
                })]
            }
        };
        Ok(Watcher { stop, threads })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            // The thread returns no result.
            let _ = thread.join();
        }
    }
}

/// Waits for `duration`, or until `stop` is set and this thread is unparked.
fn pause(duration: Duration, stop: &AtomicBool) {
    let deadline = Instant::now() + duration;
    // Parking can end early. It always does after an HTTP request, whose scoped thread unparks this
    // one when it exits.
    while !stop.load(Ordering::Relaxed)
        && let Some(remaining) = deadline.checked_duration_since(Instant::now())
    {
        std::thread::park_timeout(remaining);
    }
}

/// Loads the overview, and follows the events that its script asks for until the next load.
fn visit(address: &str, stop: &AtomicBool) -> std::io::Result<()> {
    let began = Instant::now();
    let page = http::get(address, "/").map_err(std::io::Error::other)?.body;
    let mut events = follow(address)?;
    let queues: Vec<&str> =
        page.split("data-queue=\"").skip(1).filter_map(|rest| rest.split('"').next()).collect();
    let watch =
        serde_json::json!({ "watch": { "top": 0, "queues": queues, "groups": [] } }).to_string();
    events.write_all(&text_message(&watch))?;
    read_until(events, || began.elapsed() >= PAGE_PAUSE || stop.load(Ordering::Relaxed));
    Ok(())
}

fn read_until(mut events: TcpStream, is_over: impl Fn() -> bool) {
    let mut read = vec![0; 64 << 10];
    while !is_over() {
        match events.read(&mut read) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(_) => return,
        }
    }
}

/// Opens the event stream. This handshake and [`text_message`] are all of WebSocket that a listener
/// needs.
fn follow(address: &str) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    let handshake = format!(
        "GET /api/v1/ws HTTP/1.1\r\nHost: {address}\r\nConnection: upgrade\r\nUpgrade: \
         websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: \
         cXdlci1xIGJlbmNoIC0tLQ==\r\n\r\n"
    );
    stream.write_all(handshake.as_bytes())?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    if !status.ends_with(b" 101") {
        return Err(std::io::Error::other(String::from_utf8_lossy(&status).into_owned()));
    }
    stream.set_read_timeout(Some(Duration::from_millis(100)))?;
    Ok(stream)
}

/// Encodes a client text message as one RFC 6455 frame. The mask is zero, so the text is unchanged.
fn text_message(text: &str) -> Vec<u8> {
    const FINAL_TEXT: u8 = 0x81;
    const MASKED: u8 = 0x80;
    let mut frame = vec![FINAL_TEXT];
    match u16::try_from(text.len()) {
        Ok(length @ 0..126) => frame.push(MASKED | u8::try_from(length).expect("less than 126")),
        Ok(length) => {
            frame.push(MASKED | 126);
            frame.extend(length.to_be_bytes());
        }
        Err(_) => {
            frame.push(MASKED | 127);
            frame.extend((text.len() as u64).to_be_bytes());
        }
    }

    frame.extend([0; 4]);
    frame.extend(text.as_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_websocket_frame_header_grows_with_the_text_length() {
        for (length, head) in [(125, 2), (126, 4), (65_535, 4), (65_536, 10)] {
            let frame = text_message(&"x".repeat(length));
            assert_eq!(frame.len(), head + 4 + length, "{length}");
        }
        assert_eq!(text_message("ab"), [0x81, 0x82, 0, 0, 0, 0, b'a', b'b']);
    }

    #[test]
    fn a_stray_wakeup_does_not_shorten_a_pause() {
        let duration = Duration::from_millis(20);
        let started = Instant::now();
        std::thread::current().unpark();
        pause(duration, &AtomicBool::new(false));
        assert!(started.elapsed() >= duration);
    }
}
