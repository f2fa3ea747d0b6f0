//! [`Link`]: the way to a broker, from a client or another node, which can be cut and mended.
//!
//! A link that is cut swallows what comes, as a broken network does, rather than refusing it.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// The way to a broker. Dropping it leaves its threads to the end of the test.
#[derive(Clone)]
pub struct Link {
    /// Where the sender connects to.
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    target: Option<SocketAddr>,
    cut: bool,
    /// Bytes that pass in a second on each connection; `None`: as many as the machine takes.
    speed: Option<u32>,
    streams: Vec<TcpStream>,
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

    /// Where it leads to.
    pub fn forward_to(&self, target: SocketAddr) {
        self.state.lock().expect("no panic").target = Some(target);
    }

    /// From now on nothing passes.
    pub fn cut(&self) {
        self.state.lock().expect("no panic").cut = true;
    }

    /// From now on new connections pass; the old ones are gone.
    pub fn heal(&self) {
        let mut state = self.state.lock().expect("no panic");
        state.cut = false;
        for stream in state.streams.drain(..) {
            // It may be gone already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// From now on so many bytes pass in a second on each connection.
    pub fn slow_down(&self, speed: u32) {
        self.state.lock().expect("no panic").speed = Some(speed);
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
                // Nobody answers, until the link is mended and this connection ends.
                drop(std::io::copy(&mut &near, &mut std::io::sink()));
            }
            // The handle above would keep it open. It may be gone already.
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
        // A panic in there has been printed.
        let _ = there.join();
    }

    fn pump(&self, mut from: TcpStream, mut to: TcpStream) {
        let mut bytes = vec![0; 64 << 10];
        while let Ok(read @ 1..) = from.read(&mut bytes) {
            let speed = self.state.lock().expect("no panic").speed;
            if let Some(speed) = speed {
                let size = u32::try_from(read).expect("the buffer is small");
                thread::sleep(Duration::from_secs_f64(f64::from(size) / f64::from(speed)));
            }
            if !self.is_cut() && to.write_all(&bytes[..read]).is_err() {
                break;
            }
        }
        // The other side may be gone already.
        let _ = to.shutdown(Shutdown::Both);
    }
}
