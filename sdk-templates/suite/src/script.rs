//! Plays the broker's steps in their order, and says which one the client did not keep to.

use std::collections::HashMap;
use std::net::{SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use qwerq_proto::{Opcode, PROTOCOL_VERSION};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Map, Value, json};
use socket2::{Domain, Socket, Type};

use crate::case::{Accept, Expect, Offline, Step};
use crate::connection::{Connection, Next, Received};
use crate::json::agrees;
use crate::lease::Leases;
use crate::runner::{self, Runner};
use crate::{message, reply};

/// How long a step waits for what does not come.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

/// How often it looks for new connections, after the last step, and whether the client's steps have
/// ended.
const LOOK: Duration = Duration::from_millis(20);

/// Connections that may wait until a step accepts them.
const BACKLOG: i32 = 128;

pub(crate) struct Script {
    address: SocketAddr,
    listener: TcpListener,
    runner: Runner,
    connection: Option<Connection>,
    leases: Leases,
    /// The frames that a step has named.
    named: HashMap<String, Received>,
    /// The frame that the next answer belongs to.
    last: Option<Received>,
    /// The subscription that was opened last.
    subscription: Value,
    delivered: u64,
}

impl Script {
    /// # Errors
    /// When no port is free.
    pub(crate) fn new() -> Result<Script> {
        let listener = listen(bind("127.0.0.1:0".parse()?)?)?;
        Ok(Script {
            address: listener.local_addr()?,
            listener,
            runner: Runner::new(),
            connection: None,
            leases: Leases::default(),
            named: HashMap::new(),
            last: None,
            subscription: Value::Null,
            delivered: 0,
        })
    }

    /// # Errors
    /// Says which step the client did not keep to, and how.
    pub(crate) fn play(mut self, steps: Vec<Value>) -> Result<()> {
        let begins_offline = steps.first().is_some_and(|step| step.get("offline").is_some());
        if !begins_offline {
            self.runner.tell(&self.address.to_string())?;
        }
        for (index, text) in steps.into_iter().enumerate() {
            let place = format!("step {} of the broker, {text}", index + 1);
            let step: Step = serde_json::from_value(text)
                .with_context(|| format!("{place}: README.md lists no such step"))?;
            self.step(step, begins_offline && index == 0).with_context(|| place)?;
        }
        self.rest()
    }

    fn step(&mut self, step: Step, first: bool) -> Result<()> {
        match step {
            Step::Accept { accept } => self.accept(&accept),
            Step::Expect(expect) => self.unordered(vec![expect]),
            Step::Unordered { unordered } => self.unordered(unordered),
            Step::Answer { answer, to, with } => self.answer(&answer, to.as_deref(), with),
            Step::Send { send, with } => self.send(message::opcode(&send)?, None, with),
            Step::Deliver { deliver, to } => self.deliver(deliver, to.as_deref()),
            Step::Settles { settles } => self.settles(&settles),
            Step::Drop { .. } => {
                self.leases.lose();
                self.connection.take().context("there is no connection")?.drop();
                Ok(())
            }
            Step::Gone { .. } => self.gone(true),
            Step::Leaves { .. } => self.leaves(),
            Step::Ignore { .. } => self.gone(false),
            Step::Quiet { quiet_for_ms } => self.quiet(Duration::from_millis(quiet_for_ms)),
            Step::Offline { offline } => self.offline(&offline, first),
            Step::Publishes { publishes, refuse } => self.publishes(&publishes, &refuse),
            Step::Tell { tell } => self.runner.tell(&tell),
            Step::Unblock { unblock } => runner::unblock(&unblock),
            Step::Told { told } => self.runner.told(&told, STEP_TIMEOUT),
        }
    }

    fn take_connection(&mut self) -> Result<()> {
        let mut waiting = [PollFd::new(&self.listener, PollFlags::IN)];
        let timeout = Timespec { tv_sec: i64::try_from(STEP_TIMEOUT.as_secs())?, tv_nsec: 0 };
        ensure!(
            poll(&mut waiting, Some(&timeout))? > 0,
            "nobody connected for {} s",
            STEP_TIMEOUT.as_secs()
        );
        let (stream, _) = self.listener.accept()?;
        self.leases.lose();
        self.connection = Some(Connection::new(stream)?);
        Ok(())
    }

    fn accept(&mut self, accept: &Accept) -> Result<()> {
        self.take_connection()?;
        self.expect(&Expect {
            expect: "HELLO".to_owned(),
            with: accept.hello.clone(),
            name: None,
        })?;
        self.answer_hello(accept)
    }

    fn answer_hello(&mut self, accept: &Accept) -> Result<()> {
        if let Some(refusal) = &accept.refuse {
            self.send(Opcode::Error, None, refusal.clone())?;
            self.connection = None;
            return Ok(());
        }
        let ack = json!({
            "protocol": PROTOCOL_VERSION, "max_frame_bytes": 16 << 20, "max_message_bytes": 1 << 20, "publish_window_requests": 64,
            "publish_window_bytes": 16 << 20, "heartbeat_ms": 60_000, "session": "suite", "broker_version": env!("CARGO_PKG_VERSION"),
            "claims": true,
        });
        self.send(Opcode::HelloAck, None, over(ack, accept.ack.clone()))
    }

    /// The next frame that says something new. Renewals of leases may come at any time.
    fn next(&mut self, timeout: Duration) -> Result<Next> {
        self.next_with_renewals(timeout, false)
    }

    fn next_with_renewals(&mut self, timeout: Duration, renewals: bool) -> Result<Next> {
        let until = Instant::now() + timeout;
        loop {
            let connection = self.connection.as_ref().context("there is no connection")?;
            let next = connection.next(until.saturating_duration_since(Instant::now()))?;
            match &next {
                Next::Frame(frame) if !renewals && is_renewal(frame) => continue,
                Next::Frame(frame) => {
                    self.leases.heard(frame);
                    if frame.opcode == Opcode::Consume {
                        self.subscription = frame.fields["subscription"].clone();
                    }
                }
                Next::Gone => self.leases.lose(),
                Next::Silence => {}
            }
            return Ok(next);
        }
    }

    /// Reads as many frames as there are expectations, each of which must be one of them.
    fn unordered(&mut self, mut expected: Vec<Expect>) -> Result<()> {
        while !expected.is_empty() {
            if let [only] = &expected[..] {
                return self.expect(only);
            }
            let frame = self.frame(false)?;
            let kept = expected.iter().position(|expect| self.is_kept(expect, &frame));
            let expect = expected.remove(kept.with_context(|| format!("the client sent {frame}"))?);
            self.remember(expect.name.as_deref(), frame);
        }
        Ok(())
    }

    fn expect(&mut self, expect: &Expect) -> Result<()> {
        let renewal = message::opcode(&expect.expect)? == Opcode::ExtendVisibility
            && expect.with.get("confirm") == Some(&Value::Bool(false));
        let frame = self.frame(renewal)?;
        ensure!(self.is_kept(expect, &frame), "the client sent {frame}");
        self.remember(expect.name.as_deref(), frame);
        Ok(())
    }

    fn frame(&mut self, renewals: bool) -> Result<Received> {
        match self.next_with_renewals(STEP_TIMEOUT, renewals)? {
            Next::Frame(frame) => Ok(frame),
            Next::Gone => bail!("the client closed the connection"),
            Next::Silence => bail!("the client said nothing for {} s", STEP_TIMEOUT.as_secs()),
        }
    }

    fn is_kept(&self, expect: &Expect, frame: &Received) -> bool {
        let wanted = self.resolve(&Value::Object(expect.with.clone()));
        expect.expect == frame.opcode.name()
            && wanted
                .is_ok_and(|wanted| agrees(&wanted, Some(&Value::Object(frame.fields.clone()))))
    }

    fn remember(&mut self, name: Option<&str>, frame: Received) {
        if let Some(name) = name {
            self.named.insert(name.to_owned(), frame.clone());
        }
        self.last = Some(frame);
    }

    fn answer(&mut self, opcode: &str, to: Option<&str>, with: Map<String, Value>) -> Result<()> {
        let opcode = message::opcode(opcode)?;
        let frame = match to {
            Some(name) => {
                self.named.get(name).with_context(|| format!("no frame is called {name}"))?
            }
            None => self.last.as_ref().context("no frame has come")?,
        };
        let usual = match reply::to(frame) {
            Some((usual, fields)) if usual == opcode => fields,
            _ => Map::new(),
        };
        let request_id = frame.request_id;
        self.send(opcode, request_id, over(Value::Object(usual), with))
    }

    fn send(
        &mut self,
        opcode: Opcode,
        request_id: Option<u32>,
        fields: Map<String, Value>,
    ) -> Result<()> {
        let Value::Object(mut fields) = self.resolve(&Value::Object(fields))? else {
            bail!("a message is an object")
        };
        if matches!(opcode, Opcode::Message | Opcode::Call | Opcode::SubscriptionEnded)
            && !fields.contains_key("subscription")
        {
            fields.insert("subscription".to_owned(), self.subscription.clone());
        }
        self.connection
            .as_ref()
            .context("there is no connection")?
            .send(opcode, request_id, &fields)
    }

    fn deliver(&mut self, messages: Vec<Map<String, Value>>, to: Option<&str>) -> Result<()> {
        let subscription = match to {
            Some(name) => self
                .named
                .get(name)
                .with_context(|| format!("no frame is called {name}"))?
                .fields["subscription"]
                .clone(),
            None => self.subscription.clone(),
        };
        let mut delivered = Vec::new();
        for message in messages {
            let payload = message.get("payload").cloned().unwrap_or_default();
            let usual = json!({"lease_id": payload, "id": format!("message-{}", self.delivered), "seq": self.delivered, "attempt": 1, "lease_ms": 60_000});
            self.delivered += 1;
            let message = over(usual, message);
            self.leases.grant(&message["lease_id"], &subscription);
            delivered.push(Value::Object(message));
        }
        let fields = over(json!({"subscription": subscription, "messages": delivered}), Map::new());
        self.send(Opcode::Message, None, fields)
    }

    /// Answers whatever comes until each lease has ended.
    fn settles(&mut self, ends: &Map<String, Value>) -> Result<()> {
        while let Some(open) = ends.keys().find(|id| self.leases.end(id).is_none()) {
            let open = open.clone();
            match self.next(STEP_TIMEOUT)? {
                Next::Frame(frame) => self.reply(&frame)?,
                Next::Gone => ensure!(
                    self.leases.end(&open).is_some(),
                    "no step `deliver` has delivered `{open}`"
                ),
                Next::Silence => bail!(
                    "the client neither settled `{open}` nor closed the connection for {} s",
                    STEP_TIMEOUT.as_secs()
                ),
            }
        }
        for (id, wanted) in ends {
            let end = self.leases.end(id).unwrap_or_default();
            ensure!(wanted == end, "`{id}` was {end}");
        }
        Ok(())
    }

    /// Answers whatever comes until these messages have been published, in their order, in as many
    /// frames as the client likes.
    fn publishes(&mut self, wanted: &[Value], refuse: &Map<String, Value>) -> Result<()> {
        let mut wanted = wanted.iter().enumerate();
        while wanted.len() > 0 {
            let frame = self.frame(false)?;
            if frame.opcode != Opcode::Publish {
                self.reply(&frame)?;
                continue;
            }

            let items = frame.fields["items"].as_array().context("a PUBLISH has items")?;
            let mut results = Vec::new();
            for item in items {
                let (place, wanted) =
                    wanted.next().with_context(|| format!("the client also published {item}"))?;
                ensure!(
                    agrees(wanted, Some(item)),
                    "the client published {item} instead of {wanted}"
                );
                let refusal = refuse.get(&place.to_string());
                results.push(refusal.map_or_else(
                    || json!({"id": format!("message-{}", results.len()), "seq": results.len()}),
                    |error| json!({"error": error}),
                ));
            }

            let fields =
                over(json!({"durability": "DURABILITY_FSYNC", "results": results}), Map::new());
            self.send(Opcode::PublishAck, frame.request_id, fields)?;
        }
        Ok(())
    }

    fn reply(&mut self, frame: &Received) -> Result<()> {
        match reply::to(frame) {
            Some((opcode, fields)) => self.send(opcode, frame.request_id, fields),
            None => Ok(()),
        }
    }

    /// Reads until the client closes the connection.
    fn gone(&mut self, answers: bool) -> Result<()> {
        loop {
            match self.next(STEP_TIMEOUT)? {
                Next::Frame(frame) if answers => self.reply(&frame)?,
                Next::Frame(_) => {}
                Next::Gone => break,
                Next::Silence => bail!(
                    "the client did not close the connection for {} s",
                    STEP_TIMEOUT.as_secs()
                ),
            }
        }
        self.connection = None;
        Ok(())
    }

    /// Checks that the client closes the connection without sending another frame.
    fn leaves(&mut self) -> Result<()> {
        match self.next_with_renewals(STEP_TIMEOUT, true)? {
            Next::Frame(frame) => bail!("the client sent {frame}"),
            Next::Gone => self.connection = None,
            Next::Silence => {
                bail!("the client did not close the connection for {} s", STEP_TIMEOUT.as_secs())
            }
        }
        Ok(())
    }

    fn quiet(&mut self, time: Duration) -> Result<()> {
        match self.next(time)? {
            Next::Frame(frame) => bail!("the client sent {frame}"),
            Next::Gone => bail!("the client closed the connection"),
            Next::Silence => Ok(()),
        }
    }

    fn offline(&mut self, offline: &Offline, first: bool) -> Result<()> {
        self.connection = None;
        self.leases.lose();
        // It keeps the port, which another program would get otherwise.
        let next = bind(self.address)?;
        // The old listener must be closed before anybody knocks, hence one on a port that nobody
        // knows in its place.
        self.listener = listen(bind("127.0.0.1:0".parse()?)?)?;
        if first {
            self.runner.tell(&self.address.to_string())?;
        }

        match offline {
            Offline::ForMs(time) => std::thread::sleep(Duration::from_millis(*time)),
            Offline::Until(word) => self.runner.told(word, STEP_TIMEOUT)?,
        }
        self.listener = listen(next)?;
        Ok(())
    }

    /// After the last step everything is answered, until the client's steps have ended too.
    fn rest(&mut self) -> Result<()> {
        while !self.runner.has_ended() {
            if self.connection.is_none() {
                let mut waiting = [PollFd::new(&self.listener, PollFlags::IN)];
                if poll(
                    &mut waiting,
                    Some(&Timespec { tv_sec: 0, tv_nsec: i64::from(LOOK.subsec_nanos()) }),
                )? > 0
                {
                    // A client that is closed while it reconnects leaves without a HELLO.
                    self.take_connection()?;
                }
                continue;
            }
            match self.next(LOOK)? {
                Next::Frame(frame) if frame.opcode == Opcode::Hello => {
                    self.answer_hello(&Accept::default())?
                }
                Next::Frame(frame) => self.reply(&frame)?,
                Next::Gone => self.connection = None,
                Next::Silence => {}
            }
        }
        Ok(())
    }

    /// Puts fields of named frames in the place of texts such as `$first.items.0.idempotency_key`.
    fn resolve(&self, value: &Value) -> Result<Value> {
        Ok(match value {
            Value::String(text) => match text.strip_prefix('$') {
                Some(path) => self.look_up(path)?,
                None => value.clone(),
            },
            Value::Array(values) => {
                values.iter().map(|value| self.resolve(value)).collect::<Result<_>>()?
            }
            Value::Object(fields) => {
                let resolved =
                    fields.iter().map(|(name, value)| Ok((name.clone(), self.resolve(value)?)));
                Value::Object(resolved.collect::<Result<_>>()?)
            }
            _ => value.clone(),
        })
    }

    fn look_up(&self, path: &str) -> Result<Value> {
        let (name, rest) = path.split_once('.').context("a reference is $FRAME.FIELD")?;
        let frame = self.named.get(name).with_context(|| format!("no frame is called {name}"))?;
        let pointer = format!("/{}", rest.replace('.', "/"));
        let fields = Value::Object(frame.fields.clone());
        fields.pointer(&pointer).cloned().with_context(|| format!("{name} has no field {rest}"))
    }
}

fn is_renewal(frame: &Received) -> bool {
    frame.opcode == Opcode::ExtendVisibility
        && frame.request_id.is_none()
        && frame.fields.get("claim").is_none_or(Value::is_null)
}

/// A socket that has the address and does not listen yet. Several of one program can have the same
/// address.
fn bind(address: SocketAddr) -> Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.bind(&address.into()).with_context(|| format!("cannot bind {address}"))?;
    Ok(socket)
}

fn listen(socket: Socket) -> Result<TcpListener> {
    socket.listen(BACKLOG).context("cannot listen")?;
    Ok(socket.into())
}

/// The usual fields, replaced by those that a case gives.
fn over(usual: Value, given: Map<String, Value>) -> Map<String, Value> {
    let mut fields = match usual {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    fields.extend(given);
    fields
}
