//! Plays the client's part of the cases that all languages pass. `sdk-templates/suite/README.md`
//! has the steps; a program of the repository plays the broker's.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as the case says")]

#[path = "support/log.rs"]
mod log;

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use qwerq::call_errors::{AppCode, CallError};
use qwerq::prost::bytes::{Buf, BufMut};
use qwerq::prost::encoding::{DecodeContext, WireType};
use qwerq::prost::{self, DecodeError};
use qwerq::proto::queue_option::{Field, QUEUE_OPTIONS};
use qwerq::worker::Batch;
use qwerq::{
    App, AppError, BatchError, CallContract, CallInfo, Client, ConnectionState, ConsumeOptions,
    Contract, Ctx, Delivery, Error, Failure, FetchOptions, Message, MessageId, PauseOptions,
    PublishOptions, QueueCounts, QueueOptions, Raw, Reconnect, ScheduleOptions, ServeOptions,
    SharedLimit, State, Subscription, Verdict,
};
use serde_json::{Map, Value};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");

/// How long a step waits for what does not come.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
async fn the_client_passes_the_cases_of_all_languages() {
    log::listen();
    let program = program();
    let mut cases: Vec<PathBuf> = Path::new(REPOSITORY)
        .join("sdk-templates/suite/cases")
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    cases.sort();
    assert!(!cases.is_empty());
    let mut failures = Vec::new();
    for case in &cases {
        log::LINES.lock().unwrap().clear();
        if let Err(failure) = LocalSet::new().run_until(play(&program, case)).await {
            failures.push(format!("{}: {failure}", case.file_stem().unwrap().display()));
        }
    }
    assert!(
        failures.is_empty(),
        "{} of {} cases failed:\n{}",
        failures.len(),
        cases.len(),
        failures.join("\n")
    );
}

/// The one that `QWERQ_SUITE` names, or a fresh one.
fn program() -> PathBuf {
    if let Some(program) = std::env::var_os("QWERQ_SUITE") {
        return program.into();
    }
    let arguments = ["build", "--quiet", "--package", "qwerq-suite", "--message-format", "json"];
    let built = Command::new(env!("CARGO"))
        .args(arguments)
        .current_dir(REPOSITORY)
        .stderr(Stdio::inherit())
        .output()
        .unwrap();
    assert!(built.status.success(), "qwerq-suite does not compile");
    let messages =
        built.stdout.lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    messages.filter_map(|message| message["executable"].as_str().map(PathBuf::from)).last().unwrap()
}

/// What a step came to: a value, or how cases call its failure.
type Outcome = Result<Value, String>;

/// Runs a case; the error is the first thing that was not as it says.
async fn play(program: &Path, case: &Path) -> Result<(), String> {
    let script: Value = serde_json::from_str(&std::fs::read_to_string(case).unwrap()).unwrap();
    let mut broker = Command::new(program)
        .arg(case)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let player = Rc::new(Player::new(&mut broker).await);
    let played = player.steps(script["client"].as_array().unwrap()).await;
    let client = player.client.borrow_mut().take();
    if let Some(client) = client {
        // The broker of the case may be gone.
        let _ = client.close_within(Duration::ZERO).await;
    }
    drop(player.tell.borrow_mut().take());
    if played.is_err() {
        // It may wait for what never comes.
        let _ = broker.kill();
    }
    let broker =
        tokio::task::spawn_blocking(move || broker.wait_with_output()).await.unwrap().unwrap();
    played?;
    match broker.status.success() {
        true => Ok(()),
        false => {
            Err(format!("the broker's side: {}", String::from_utf8_lossy(&broker.stderr).trim()))
        }
    }
}

/// The client's side of one case.
struct Player {
    address: String,
    /// It accepts connections and never answers.
    silent: std::net::TcpListener,
    told: RefCell<Option<mpsc::UnboundedReceiver<String>>>,
    tell: RefCell<Option<ChildStdin>>,
    client: RefCell<Option<Client>>,
    subscriptions: RefCell<HashMap<String, Subscription>>,
    /// None: it was settled.
    messages: RefCell<HashMap<String, Option<Rc<Delivery>>>>,
    started: RefCell<HashMap<String, JoinHandle<Outcome>>>,
    running: RefCell<HashMap<String, Running>>,
    limits: RefCell<HashMap<String, SharedLimit>>,
    gates: Gates,
}

/// A worker or a responder, and how it is stopped.
struct Running {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<(), String>>,
}

impl Player {
    async fn new(broker: &mut Child) -> Player {
        let (said, mut told) = mpsc::unbounded_channel();
        let lines = BufReader::new(broker.stdout.take().unwrap()).lines();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| said.send(line))
        });
        Player {
            address: told.recv().await.unwrap(),
            silent: std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
            told: RefCell::new(Some(told)),
            tell: RefCell::new(broker.stdin.take()),
            client: RefCell::default(),
            subscriptions: RefCell::default(),
            messages: RefCell::default(),
            started: RefCell::default(),
            running: RefCell::default(),
            limits: RefCell::default(),
            gates: Gates { gates: Arc::default(), broker: broker.id() },
        }
    }

    async fn steps(self: &Rc<Self>, steps: &[Value]) -> Result<(), String> {
        for step in steps {
            let step = step.as_object().unwrap().clone();
            if let Some(name) = step.get("start") {
                let (player, name) = (Rc::clone(self), text(name));
                self.started
                    .borrow_mut()
                    .insert(name, spawn_local(async move { player.step(&step).await }));
                continue;
            }
            let outcome = tokio::time::timeout(WAIT_TIMEOUT, self.step(&step))
                .await
                .unwrap_or_else(|_| Err("nothing happened".to_owned()));
            let failed = |what: String| Err(format!("{}: {what}", Value::Object(step.clone())));
            match (outcome, step.get("fails"), step.get("gives")) {
                (Ok(_), Some(_), _) => return failed("it succeeded".to_owned()),
                (Err(error), Some(wanted), _) if error == text(wanted) => {}
                (Err(error), ..) => return failed(error),
                (Ok(value), None, Some(wanted)) if value != *wanted => {
                    return failed(format!("it gave {value}"));
                }
                (Ok(_), None, _) => {}
            }
        }
        Ok(())
    }

    async fn step(&self, step: &Map<String, Value>) -> Outcome {
        let (verb, what) = step
            .iter()
            .find(|(name, _)| !["as", "start", "fails", "gives", "ms"].contains(&name.as_str()))
            .unwrap();
        let (name, word) = (step.get("as").map(text).unwrap_or_default(), text(what));
        match verb.as_str() {
            "connect" => self.connect(what).await?,
            "publish" => return self.publish(what).await,
            "submit" => return self.submit(what).await.map_err(name_of),
            "seek" => self.seek(what).await.map_err(name_of)?,
            "cancel" => return self.cancel(what).await,
            "create_queue" => {
                self.client()
                    .create_queue(&text(&what["queue"]), queue_options(what))
                    .await
                    .map_err(name_of)?;
            }
            "fetch" => {
                let fetched =
                    self.client().fetch(&text(&what["queue"]), FetchOptions::default()).await;
                self.messages
                    .borrow_mut()
                    .insert(name, fetched.map_err(name_of)?.pop().map(Rc::new));
            }
            "logged" => return Ok(logged(&word).await.into()),
            "look" => {
                let message = self.messages.borrow()[&word].clone().unwrap();
                let (lane, delay_key) = (
                    message.lane.as_deref().unwrap_or_default(),
                    message.delay_key.as_deref().unwrap_or_default(),
                );
                return Ok(format!(
                    "lane={lane} priority={} delay_key={delay_key}",
                    message.priority
                )
                .into());
            }
            "publish_all" => return self.publish_all(what).await,
            "consume" => {
                let subscription = self
                    .client()
                    .consume(&text(&what["queue"]), reading(what))
                    .await
                    .map_err(name_of)?;
                self.subscriptions.borrow_mut().insert(name, subscription);
            }
            "take" => return self.take(&word, name).await,
            "ack" | "nack" | "reject" | "release" | "ack_confirmed" => {
                self.settle(verb, &word).await?
            }
            "extend" => {
                let message = self.messages.borrow()[&word].clone().unwrap();
                message.extend(milliseconds(&step["ms"])).await.map_err(name_of)?;
            }
            "snooze" => {
                let message = self.messages.borrow_mut().get_mut(&word).unwrap().take().unwrap();
                Rc::into_inner(message)
                    .unwrap()
                    .snooze(milliseconds(&step["ms"]))
                    .map_err(name_of)?;
            }
            "abandon_fetch" => {
                let (client, queue) = (self.client(), text(&what["queue"]));
                let fetch = client
                    .fetch(&queue, FetchOptions { wait: WAIT_TIMEOUT, ..FetchOptions::default() });
                if tokio::time::timeout(milliseconds(&what["after_ms"]), fetch).await.is_ok() {
                    return Err("the fetch ended by itself".to_owned());
                }
            }
            "broken_rules" => {
                let published = self
                    .client()
                    .publish(&text(&what["queue"]), Message::new(text(&what["payload"])))
                    .await;
                let rules = published.err().ok_or("it was published")?.broken_rules();
                return Ok(rules
                    .iter()
                    .map(|broken| format!("{} {} {}", broken.field, broken.rule, broken.message))
                    .collect());
            }
            "leave" => {
                let subscription = self.subscriptions.borrow_mut().remove(&word).unwrap();
                subscription.drain().await.map_err(name_of)?;
            }
            "limit" => {
                let limit = SharedLimit::new(what.as_u64().unwrap().try_into().unwrap());
                self.limits.borrow_mut().insert(name, limit);
            }
            "pause" | "resume" | "counts" | "upsert_schedule" | "edit_schedules" | "schedules"
            | "delete_schedule" | "create_named" => {
                return self.manage(verb, what).await.map_err(name_of);
            }
            "handle" => self.run(name, |stop| self.handle(what, stop)),
            "serve" => self.run(name, |stop| self.serve(what, stop)),
            "begun" => self.gates.pass("begun", &word).await,
            "finish" => self.gates.open("finish", &word),
            "ended" => {
                let running = self.running.borrow_mut().remove(&word).unwrap();
                let _keeps_running = running.stop;
                running.ended.await.unwrap()?;
            }
            "stop" => {
                let running = self.running.borrow_mut().remove(&word).unwrap();
                // What has ended by itself needs no word.
                let _ = running.stop.send(());
                running.ended.await.unwrap()?;
            }
            "call" => {
                let message = Message::new(text(&what["payload"]));
                let timeout = what.get("timeout_ms").map_or(WAIT_TIMEOUT, milliseconds);
                let replied = self
                    .client()
                    .call(&text(&what["queue"]), message, timeout)
                    .await
                    .map_err(name_of)?;
                return Ok(String::from_utf8_lossy(&replied.payload).into());
            }
            "lost_call" => {
                let message = Message::new(text(&what["payload"]));
                let called = self.client().call(&text(&what["queue"]), message, WAIT_TIMEOUT).await;
                let error = called.unwrap_err();
                let said = error.to_string();
                assert!(said.contains("may have run") && !said.contains("key"), "{said}");
                return Err(name_of(error));
            }
            "call_error" => return Ok(self.call_error(what).await.into()),
            "state" => {
                let wanted = match word.as_str() {
                    "connected" => ConnectionState::Connected,
                    "reconnecting" => ConnectionState::Reconnecting,
                    "closed" => ConnectionState::Closed,
                    other => return Err(format!("there is no state {other}")),
                };
                while self.client().state() != wanted {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            }
            "close" => self.client().close().await.map_err(name_of)?,
            "tell" => writeln!(self.tell.borrow_mut().as_mut().unwrap(), "{word}").unwrap(),
            "told" => {
                let mut told = self.told.borrow_mut().take().unwrap();
                let said = told.recv().await;
                self.told.replace(Some(told));
                if said.as_deref() != Some(&word) {
                    return Err(format!("the broker's side told {said:?}"));
                }
            }
            "await" => {
                let started = self.started.borrow_mut().remove(&word).unwrap();
                return started.await.unwrap();
            }
            _ => return Err("this runner does not know the step".to_owned()),
        }
        Ok(Value::Null)
    }

    fn client(&self) -> Client {
        self.client.borrow().clone().unwrap()
    }

    async fn connect(&self, options: &Value) -> Result<(), String> {
        let often = Reconnect {
            first: Duration::from_millis(1),
            max: Duration::from_millis(20),
            attempts: None,
        };
        let mut builder = if options["silent_address"] == true {
            let addresses = format!("{},{}", self.address, self.silent.local_addr().unwrap());
            Client::builder(&addresses).connect_timeout(Duration::from_secs(3600))
        } else if options["no_reconnect"] == true {
            Client::builder(&self.address).reconnect(Reconnect::never())
        } else {
            Client::builder(&self.address).reconnect(often)
        };
        builder = builder.log_to_stderr(false);
        if let Some(wait) = options.get("wait_ms") {
            builder = builder.wait(milliseconds(wait));
        }
        if let Some(grace) = options.get("grace_ms") {
            builder = builder.grace(milliseconds(grace));
        }
        if let Some(limit) = options.get("max_lease_ms") {
            builder = builder.max_lease(milliseconds(limit));
        }
        if let Some(name) = options.get("name") {
            builder = builder.name(text(name));
        }
        let client = builder.connect().await.map_err(name_of)?;
        self.client.replace(Some(client));
        Ok(())
    }

    async fn publish(&self, what: &Value) -> Outcome {
        let publisher = self.client().publisher(&text(&what["queue"]));
        let message = Message::new(text(&what["payload"])).with(publishing(what));
        let published = match what.get("timeout_ms") {
            Some(limit) => publisher.publish_within(milliseconds(limit), message).await,
            None => publisher.publish(message).await,
        };
        published
            .map(|published| if published.replaced { "replaced" } else { "published" }.into())
            .map_err(name_of)
    }

    async fn submit(&self, what: &Value) -> Result<Value, qwerq::Error> {
        let message = Message::new(text(&what["payload"]));
        let receipt = self.client().submit(&text(&what["queue"]), message).await?;
        if what["check_when"] == "reconnecting" {
            while self.client().state() != qwerq::ConnectionState::Reconnecting {
                tokio::task::yield_now().await;
            }
        }
        if what["ignore_receipt"] == true {
            return Ok(Value::Null);
        }
        Ok(if receipt.await?.duplicate { "duplicate" } else { "published" }.into())
    }

    async fn seek(&self, what: &Value) -> Result<(), qwerq::Error> {
        let beginning = qwerq::StartAt::Beginning;
        self.client().seek_group(&text(&what["queue"]), &text(&what["group"]), beginning).await
    }

    async fn cancel(&self, what: &Value) -> Outcome {
        assert_eq!(what["queue"], Orders::QUEUE);
        let orders = self.client().queue::<Orders>();
        let removed = match what.get("id") {
            Some(id) => {
                orders.cancel_by_id(MessageId::from_slice(text(id).as_bytes()).unwrap()).await
            }
            None => orders.cancel(&text(&what["delay_key"])).await,
        };
        removed.map(|removed| if removed { "removed" } else { "absent" }.into()).map_err(name_of)
    }

    async fn manage(&self, verb: &str, what: &Value) -> Result<Value, Error> {
        assert_eq!(what["queue"], Orders::QUEUE);
        let orders = self.client().queue::<Orders>();
        let name = text(&what["name"]);
        let mut pause = PauseOptions::new().group(text(&what["group"]));
        if let Some(duration) = what.get("for_ms") {
            pause = pause.duration(milliseconds(duration));
        }

        Ok(match verb {
            "pause" => orders.pause_with(pause).await?.into(),
            "resume" => orders.resume_with(pause).await?.into(),
            "create_named" => {
                orders.create_named(&name).await?;
                orders.named(&name).publish(&String::new()).await?.seq.into()
            }
            "counts" => {
                let QueueCounts { ready, delayed, in_flight, backing_off, dead, paused, .. } =
                    orders.counts().await?;
                format!(
                    "ready={ready} delayed={delayed} in_flight={in_flight} \
                     backing_off={backing_off} dead={dead} paused={paused}"
                )
                .into()
            }
            "upsert_schedule" => {
                let mut options = match what.get("cron") {
                    Some(cron) => ScheduleOptions::cron(text(cron)),
                    None => ScheduleOptions::every(milliseconds(&what["every_ms"])),
                };
                if let Some(zone) = what.get("tz") {
                    options = options.tz(text(zone));
                }
                orders.upsert_schedule(&name, &text(&what["payload"]), options).await?.name.into()
            }
            "edit_schedules" => {
                for mut schedule in orders.schedules().await? {
                    for _ in 0..2 {
                        let options = schedule.options().tz(text(&what["tz"]));
                        schedule =
                            orders.upsert_schedule(&schedule.name, &schedule.body, options).await?;
                    }
                }
                Value::Null
            }
            "schedules" => {
                orders.schedules().await?.into_iter().map(|schedule| schedule.name).collect()
            }
            _ => if orders.delete_schedule(&name).await? { "removed" } else { "absent" }.into(),
        })
    }

    async fn publish_all(&self, what: &Value) -> Outcome {
        assert_eq!(what["queue"], Orders::QUEUE);
        let orders = self.client().queue::<Orders>();
        let messages = what["messages"].as_array().unwrap();
        let bodies: Vec<String> =
            messages.iter().map(|message| text(&message["payload"])).collect();
        let items = bodies.iter().zip(messages.iter().map(publishing));
        let results = match orders.publish_all_with(items, publishing(what)).await {
            Ok(published) => published.into_iter().map(Ok).collect(),
            Err(error) => BatchError::into_results(error),
        };
        let results = results.into_iter();
        Ok(results.map(|result| result.map_or_else(name_of, |_| "published".to_owned())).collect())
    }

    async fn take(&self, subscription: &str, name: String) -> Outcome {
        let mut messages = self.subscriptions.borrow_mut().remove(subscription).unwrap();
        let next = messages.next().await;
        self.subscriptions.borrow_mut().insert(subscription.to_owned(), messages);
        let message = next.ok_or("closed")?.map_err(name_of)?;
        let payload = String::from_utf8_lossy(&message.payload).into();
        self.messages.borrow_mut().insert(name, Some(Rc::new(message)));
        Ok(payload)
    }

    async fn settle(&self, verb: &str, name: &str) -> Result<(), String> {
        // To settle a message twice does not compile in Rust, so there is nothing to try then.
        let Some(message) = self.messages.borrow_mut().get_mut(name).unwrap().take() else {
            return Ok(());
        };
        // An extension that nobody awaits may not have read its answer yet.
        while Rc::strong_count(&message) > 1 {
            tokio::task::yield_now().await;
        }
        let message = Rc::into_inner(message).expect("nobody extends it");
        let settled = match verb {
            "ack" => message.ack(),
            "nack" => message.nack(),
            "reject" => message.reject("never"),
            "release" => message.release(),
            _ => message.ack_confirmed().await,
        };
        settled.map_err(name_of)
    }

    fn run<F>(&self, name: String, start: impl FnOnce(oneshot::Receiver<()>) -> F)
    where
        F: Future<Output = Result<(), String>> + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        self.running
            .borrow_mut()
            .insert(name, Running { stop, ended: spawn_local(start(stopped)) });
    }

    fn handle(
        &self,
        what: &Value,
        stop: oneshot::Receiver<()>,
    ) -> impl Future<Output = Result<(), String>> + 'static {
        let wanted = reading(what);
        let options = |options| ConsumeOptions {
            concurrency: wanted.concurrency,
            prefetch: wanted.prefetch,
            group: what["group"].as_str().unwrap_or_default().to_owned(),
            start_at: (what["from_beginning"] == true).then_some(qwerq::StartAt::Beginning),
            ..options
        };
        let mut app = App::new(self.client()).state(self.gates.clone());
        if what["dead_letters"] == true {
            app = app.worker(obey_dead_letter);
        }
        let limit = what.get("shared").map(|name| self.limits.borrow()[&text(name)].clone());
        // The attribute of a handler names its queue.
        let mut app = match (text(&what["queue"]).as_str(), &limit) {
            ("orders", Some(limit)) if what["key_runs"] == true => {
                app.worker_limited(obey_runs, limit)
            }
            ("orders", None) if what["key_runs"] == true => app.worker(obey_runs),
            ("orders", None) if what["batches"] == true => app.worker_with(obey_batch, options),
            ("orders", Some(limit)) if what["weight"] == 10 => {
                app.worker_limited_with(obey_urgently, limit, options)
            }
            ("orders", None) if what["weight"] == 10 => app.worker_with(obey_urgently, options),
            ("orders", None) => app.worker_with(obey, options),
            ("orders", Some(limit)) => app.worker_limited_with(obey, limit, options),
            ("mails", None) => app.worker_with(obey_mails, options),
            ("orders.overlap", None) => app.worker_with(obey_overlapping, options),
            ("orders.acme", None) if what["broadcast"] == true => {
                app.worker_named(obey_overlapping, "orders.acme")
            }
            ("orders.acme", None) => app.worker_named(obey, "orders.acme"),
            ("mails", Some(limit)) => app.worker_limited_with(obey_mails, limit, options),
            (other, _) => panic!("no handler consumes {other}"),
        };
        if let Some(timeout) = what.get("timeout_ms") {
            app = app.timeout(milliseconds(timeout));
        }
        async move {
            app.run_until(async { drop(stop.await) }).await.map_err(|error| match error {
                AppError::Worker { source, .. } => name_of(source),
                other => other.to_string(),
            })
        }
    }

    async fn call_error(&self, what: &Value) -> String {
        let queue = text(&what["queue"]);
        let request = Message::new(text(&what["payload"]));
        let error = self.client().call(&queue, request, WAIT_TIMEOUT).await.unwrap_err();
        let names_queue = error.to_string().ends_with(&format!("(calling {queue})"));
        assert_eq!(names_queue, error.refusal().unwrap().code == 1200, "{error}");

        let qwerq::Refusal { name, message, .. } = error.refusal().unwrap();
        let handler = error.handler().unwrap_or_default();
        format!("{name} retryable={} handler={handler}: {message}", error.is_retryable())
    }

    fn serve(
        &self,
        what: &Value,
        stop: oneshot::Receiver<()>,
    ) -> impl Future<Output = Result<(), String>> + 'static {
        assert_eq!(what["queue"], Prices::QUEUE);
        let (prices, gates) = (self.client().service::<Prices>(), self.gates.clone());
        let options =
            ServeOptions { concurrency: number(what, "concurrency"), ..ServeOptions::default() };
        let client = self.client();
        let answer = move |request: Bytes, _: CallInfo| {
            let client = client.clone();
            let gates = gates.clone();
            async move {
                gates.obey(&String::from_utf8_lossy(&request.0)).await?;
                match request.0.as_slice() {
                    b"missing" => Err(CallError::new(AppCode::NOT_FOUND, "no such wallet")
                        .with_detail("wallet", "w-7")),
                    b"declined" => Err(CallError::new("card-declined", "the card has expired")),
                    b"relay" | b"relay typo" => {
                        client.call("stock", Message::new(""), WAIT_TIMEOUT).await?;
                        Ok(request)
                    }
                    _ => Ok(request),
                }
            }
        };
        async move {
            prices
                .serve_with_codes(async { drop(stop.await) }, options, answer)
                .await
                .map_err(name_of)
        }
    }
}

/// Where handlers say that they have begun, and wait until they may finish.
#[derive(Debug, Clone)]
struct Gates {
    gates: Arc<Mutex<HashMap<String, Arc<Semaphore>>>>,
    /// The process id of the program that plays the broker.
    broker: u32,
}

impl Gates {
    fn gate(&self, kind: &str, payload: &str) -> Arc<Semaphore> {
        Arc::clone(
            self.gates
                .lock()
                .unwrap()
                .entry(format!("{kind} {payload}"))
                .or_insert_with(|| Arc::new(Semaphore::new(0))),
        )
    }

    fn open(&self, kind: &str, payload: &str) {
        self.gate(kind, payload).add_permits(1);
    }

    async fn pass(&self, kind: &str, payload: &str) {
        self.gate(kind, payload).acquire().await.unwrap().forget();
    }

    /// Snoozes a payload that starts with `twice` once. Returns the payload to obey.
    fn repeated(&self, payload: &str) -> Result<String, Failure> {
        if !payload.starts_with("twice") {
            return Ok(payload.to_owned());
        }
        if self.gate("begun", payload).available_permits() > 0 {
            return Ok(format!("hold {payload}"));
        }
        self.open("begun", payload);
        Err(Failure::snooze(Duration::from_millis(100)))
    }

    /// Does as a payload says.
    async fn obey(&self, payload: &str) -> Result<(), NoInvoice> {
        self.open("begun", payload);
        if payload.starts_with("fail") {
            return Err(NoInvoice(NoCustomer));
        }
        assert!(!payload.starts_with("panic"), "as the case says");
        if payload.starts_with("busy") {
            std::thread::sleep(Duration::from_millis(20));
        }
        if payload.starts_with("block") {
            let (file, began) = (
                std::env::temp_dir().join(format!("qwerq-suite-{}-{payload}", self.broker)),
                Instant::now(),
            );
            while std::fs::remove_file(&file).is_err() {
                assert!(began.elapsed() < WAIT_TIMEOUT / 2, "nobody unblocks the handler");
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        if payload.starts_with("hold") || payload.starts_with("stubborn") {
            self.pass("finish", payload).await;
        }
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
#[error("no invoice")]
struct NoInvoice(#[source] NoCustomer);

#[derive(Debug, thiserror::Error)]
#[error("no customer")]
struct NoCustomer;

#[derive(Debug, thiserror::Error)]
#[error("cannot bill")]
struct Wrapper(#[source] Verdict);

#[qwerq::consumer("orders")]
async fn obey(Raw(payload): Raw, ctx: Ctx, State(gates): State<Gates>) -> Result<(), Failure> {
    gates.obey(&gates.repeated(&String::from_utf8_lossy(&payload))?).await?;
    if payload.starts_with(b"final") && !ctx.is_last_attempt() {
        return Err(Failure::retry("not the last attempt"));
    }
    if payload.starts_with(b"submit") {
        let receipt = ctx.client().submit("invoices", Message::new(payload.clone())).await?;
        if payload.ends_with(b"checked") {
            receipt.await.expect_err("the case refuses it");
        }
    }
    if payload.starts_with(b"snooze") {
        return Err(Failure::snooze(Duration::from_millis(1_500)));
    }
    if payload.starts_with(b"wrapped") {
        return Err(Wrapper(Failure::reject("no such customer").into_error()).into());
    }
    Ok(())
}

#[qwerq::consumer("orders", weight = 10)]
async fn obey_urgently(order: Raw, ctx: Ctx, gates: State<Gates>) -> Result<(), Failure> {
    obey(order, ctx, gates).await
}

#[qwerq::consumer("orders", batch = 3, batch_wait = "1h")]
async fn obey_batch(batch: Batch<Raw>, State(gates): State<Gates>) -> Result<(), Failure> {
    let payloads: Vec<_> = batch.iter().map(|it| String::from_utf8_lossy(&it.body.0)).collect();
    gates.obey(&gates.repeated(&payloads.join(" "))?).await?;
    Ok(())
}

#[qwerq::consumer("orders", batch = 3, batch_wait = "1h", key_runs)]
async fn obey_runs(batch: Batch<Raw>, gates: State<Gates>) -> Result<(), Failure> {
    obey_batch(batch, gates).await
}

#[qwerq::consumer("orders", dead_letters)]
async fn obey_dead_letter(
    Raw(payload): Raw,
    info: qwerq::DeadLetterInfo,
    State(gates): State<Gates>,
) -> Result<(), Failure> {
    let payload = String::from_utf8_lossy(&payload);
    gates.obey(&format!("{payload} {} {} {}", info.reason, info.attempts, info.error)).await?;
    Ok(())
}

#[qwerq::consumer("mails")]
async fn obey_mails(mail: Raw, ctx: Ctx, gates: State<Gates>) -> Result<(), Failure> {
    obey(mail, ctx, gates).await
}

#[qwerq::consumer("orders.overlap", broadcast)]
async fn obey_overlapping(order: Raw, ctx: Ctx, gates: State<Gates>) -> Result<(), Failure> {
    obey(order, ctx, gates).await
}

/// Typed messages; a `String` is `google.protobuf.StringValue`.
struct Orders;

impl Contract for Orders {
    const QUEUE: &'static str = "orders";
    const MESSAGE_TYPE: &'static str = "google.protobuf.StringValue";
    const FINGERPRINT: [u8; 32] = [0; 32];
    const VERSION: u32 = 0;
    type Message = String;
}

/// Calls whose payload is no protobuf message.
struct Prices;

impl Contract for Prices {
    const QUEUE: &'static str = "prices";
    const MESSAGE_TYPE: &'static str = "bytes";
    const FINGERPRINT: [u8; 32] = [0; 32];
    const VERSION: u32 = 0;
    type Message = Bytes;
}

impl CallContract for Prices {
    const REPLY_TYPE: &'static str = "bytes";
    type Reply = Bytes;
}

/// Stands for a message and is its payload as it came.
#[derive(Debug, Default)]
struct Bytes(Vec<u8>);

impl prost::Message for Bytes {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(&self.0);
    }

    fn merge_field(
        &mut self,
        _: u32,
        _: WireType,
        _: &mut impl Buf,
        _: DecodeContext,
    ) -> Result<(), DecodeError> {
        unreachable!("it is decoded as a whole")
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }

    fn decode(mut buf: impl Buf) -> Result<Bytes, DecodeError> {
        let length = buf.remaining();
        Ok(Bytes(buf.copy_to_bytes(length).to_vec()))
    }
}

/// How cases call an error.
fn name_of(error: Error) -> String {
    let sent = error.refusal().and_then(|refusal| refusal.detail("sent"));
    match &error {
        error if error.maybe_stored() => "maybe-stored".to_owned(),
        Error::Disconnected { .. } => "not-sent".to_owned(),
        _ if sent == Some("no") => "not-sent".to_owned(),
        Error::Connect(_) => "unreachable".to_owned(),
        Error::Closed => "closed".to_owned(),
        error => error.refusal().map_or_else(|| error.to_string(), |refusal| refusal.name.clone()),
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn milliseconds(value: &Value) -> Duration {
    Duration::from_millis(value.as_u64().unwrap())
}

fn number(what: &Value, name: &str) -> u32 {
    what.get(name).map_or(0, |value| value.as_u64().unwrap().try_into().unwrap())
}

fn queue_options(what: &Value) -> QueueOptions {
    let mut options = QueueOptions::default();
    for option in QUEUE_OPTIONS {
        let Some(value) = what.get(option.name) else { continue };
        match option.field {
            Field::Text(field) => *field(&mut options) = Some(text(value)),
            Field::U32(field) => *field(&mut options) = Some(number(what, option.name)),
            Field::U64(field) => *field(&mut options) = value.as_u64(),
        }
    }
    options
}

fn publishing(what: &Value) -> PublishOptions {
    what.as_object().unwrap().iter().fold(
        PublishOptions::new(),
        |options, (name, value)| match name.as_str() {
            "key" => options.idempotency_key(text(value)),
            "lane" => options.lane(text(value)),
            "priority" => options.priority(value.as_u64().unwrap().try_into().unwrap()),
            "delay_key" => options.delay_key(text(value)),
            "delay_ms" => options.delay(milliseconds(value)),
            "max_delay_ms" => options.max_delay(milliseconds(value)),
            "unique_key" => options.unique_key(text(value)),
            "id" => options.id(qwerq::MessageId::from_slice(text(value).as_bytes()).unwrap()),
            "parts" if what["accept_failures"] == true => {
                options.raw_parts(qwerq::proto::wire::Parts {
                    count: value.as_u64().unwrap().try_into().unwrap(),
                    ..Default::default()
                })
            }
            "parts" => options.parts(value.as_u64().unwrap().try_into().unwrap(), None),
            "part_of" => options.part_of("", &text(value), 0, None),
            _ => options,
        },
    )
}

/// Waits for a log line that contains `text`, and returns the number of such lines.
async fn logged(text: &str) -> usize {
    loop {
        let count =
            log::LINES.lock().unwrap().iter().filter(|(_, line)| line.contains(text)).count();
        if count > 0 {
            return count;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

fn reading(what: &Value) -> ConsumeOptions {
    ConsumeOptions { tail: what["tail"] == true, ..ConsumeOptions::new() }
        .concurrency(number(what, "concurrency"))
        .prefetch(number(what, "prefetch"))
}
