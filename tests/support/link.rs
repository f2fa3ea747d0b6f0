//! [`Link`]: a TCP proxy in front of a broker, which can be cut, healed and slowed down.
//!
//! A cut link silently discards traffic, as a broken network does, instead of refusing connections.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// A proxy in front of a broker. Its threads keep running after it is dropped.
#[derive(Clone)]
pub struct Link {
    /// The address that the proxy listens on.
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    target: Option<SocketAddr>,
    cut: bool,
    /// The bytes per second on each connection, or `None` for no limit.
    speed: Option<u32>,
    streams: Vec<TcpStream>,
    /// The bytes that have passed in both directions.
    traffic: usize,
}

impl Link {
    pub fn new() -> Link {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("a port");
        let state = Arc::new(Mutex::new(State::default()));
        let link = Link { address, state };
        let accepting = link.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let link = accepting.clone();
                thread::spawn(move || link.forward(stream));
            }
        });
        link
    }

    /// Sets the target of new connections.
    pub fn forward_to(&self, target: SocketAddr) {
        self.state.lock().expect("no panic").target = Some(target);
    }

    /// Starts discarding all traffic.
    pub fn cut(&self) {
        self.state.lock().expect("no panic").cut = true;
    }

    /// Closes all existing connections, and forwards new ones again.
    pub fn heal(&self) {
        let mut state = self.state.lock().expect("no panic");
        state.cut = false;
        for stream in state.streams.drain(..) {
            // The connection may be closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Limits each connection to `speed` bytes per second.
    pub fn slow_down(&self, speed: u32) {
        self.state.lock().expect("no panic").speed = Some(speed);
    }

    /// Returns the bytes that have passed in both directions since the last call.
    pub fn take_traffic(&self) -> usize {
        std::mem::take(&mut self.state.lock().expect("no panic").traffic)
    }

    fn is_cut(&self) -> bool {
        self.state.lock().expect("no panic").cut
    }

    fn forward(&self, near: TcpStream) {
        let target = {
            let mut state = self.state.lock().expect("no panic");
            state.streams.push(near.try_clone().expect("a handle"));
            state.target.filter(|_| !state.cut)
        };
        let Some(far) = target.and_then(|target| TcpStream::connect(target).ok()) else {
            if self.is_cut() {
                // Discard the input until `heal` closes this connection.
                drop(std::io::copy(&mut &near, &mut std::io::sink()));
            }
            // The clone in `streams` would keep the connection open. It may be closed already.
            let _ = near.shutdown(Shutdown::Both);
            return;
        };

        for stream in [&near, &far] {
            stream.set_nodelay(true).expect("TCP");
        }
        self.state.lock().expect("no panic").streams.push(far.try_clone().expect("a handle"));
        let near_reads = near.try_clone().expect("a handle");
        let far_writes = far.try_clone().expect("a handle");
        let link = self.clone();
        let there = thread::spawn(move || link.pump(near_reads, far_writes));
        self.pump(far, near);
        // A panic in that thread has already been printed.
        let _ = there.join();
    }

    fn pump(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut bytes = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from.read(&mut bytes) {
            self.state.lock().expect("no panic").traffic += read;
            let speed = self.state.lock().expect("no panic").speed;
            if let Some(speed) = speed {
                let size = u32::try_from(read).expect("the buffer is small");
                thread::sleep(Duration::from_secs_f64(f64::from(size) / f64::from(speed)));
            }
            if !self.is_cut() && to.write_all(&bytes[..read]).is_err() {
                break;
            }
        }
        // The peer may have closed already.
        let _ = to.shutdown(Shutdown::Both);
    }
}
