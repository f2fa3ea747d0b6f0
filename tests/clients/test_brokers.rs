//! Runs the cases of sdk-templates/suite/test-brokers against `StandIn` and the real broker, and
//! compares the manual's table of differences with them.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use qwerq::testing::{self, Outbox, StandIn};
use qwerq::worker::Batch;
use qwerq::{
    App, Client, Contract, Ctx, Error, Failure, MessageId, PauseOptions, PublishOptions, Queue,
    QueueOutbox, Raw, ScheduleOptions, State,
};
use serde_json::Value;
use tokio::sync::oneshot;

use crate::real_broker::start_broker;
use crate::support::broker::binary;
use crate::support::child::Finish;
use crate::support::patience::{awaited, until_awaited};
use crate::support::root;

const HOUR: Duration = Duration::from_secs(3600);
const DRAIN_LIMIT: usize = 20;

/// The columns of the manual's table.
const LANGUAGES: [&str; 4] = ["go", "python", "rust", "typescript"];

macro_rules! text_queue {
    ($contract:ident, $queue:literal) => {
        struct $contract;

        impl Contract for $contract {
            const QUEUE: &'static str = $queue;
            const MESSAGE_TYPE: &'static str = "google.protobuf.StringValue";
            const FINGERPRINT: [u8; 32] = [0; 32];
            const VERSION: u32 = 0;
            type Message = String;
        }
    };
}

text_queue!(Jobs, "jobs");
text_queue!(Inbox, "inbox");
text_queue!(Rows, "rows");
text_queue!(DeadJobs, "jobs.dlq");

fn suite() -> PathBuf {
    root().join("sdk-templates/suite/test-brokers")
}

/// Returns the cases by file name.
fn cases() -> BTreeMap<PathBuf, Value> {
    let files = fs::read_dir(suite().join("cases")).expect("the folder exists");
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("the case can be read");
        (path, serde_json::from_str(&text).expect("the case is JSON"))
    };
    files.map(|entry| read(entry.expect("the folder can be listed").path())).collect()
}

fn lists(case: &Value, key: &str, language: &str) -> bool {
    case[key].as_array().is_some_and(|languages| languages.iter().any(|it| it == language))
}

fn text<'a>(object: &'a Value, key: &str) -> &'a str {
    object[key].as_str().unwrap_or_default()
}

#[tokio::test]
async fn the_stand_in_and_the_real_broker_pass_the_same_cases() {
    let mut wrong = Vec::new();
    for (path, case) in cases() {
        let name = path.display();
        let config = case["config"].as_str().unwrap_or("default");
        let config = suite().join(format!("configs/{config}.toml"));

        if case["test_only"] != true {
            let data = tempfile::tempdir().expect("a temporary directory");
            let (_broker, address) =
                start_broker(binary(), &config, data.path()).expect("the broker starts");
            let client = Client::connect(&address).await.expect("the broker is ready");
            let player = Player::new(&case, client, Target::Real(address), Log::default());
            wrong.extend(player.play().await.err().map(|step| format!("{name}, real: {step}")));
        }
        let mut stand_in = StandIn::new().binary(binary());
        if case["config"].is_string() {
            stand_in = stand_in.config(config);
        }
        let played = on_stand_in(&case, stand_in).await;
        wrong.extend(played.err().map(|step| format!("{name}, stand-in: {step}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_manual_lists_exactly_the_differences_that_the_cases_show() {
    let mut expected = Vec::new();
    for case in cases().into_values().filter(|case| case["test_only"] != true) {
        let cells = LANGUAGES.map(|it| if lists(&case, "differs", it) { "no" } else { "yes" });
        if cells != ["yes"; 4] {
            let cells = cells.join(" | ");
            expected.push(format!(
                "| {} | {cells} | {} |",
                text(&case, "about"),
                text(&case, "instead")
            ));
        }
    }

    let page = fs::read_to_string(root().join("docs/guides/testing.md")).expect("the page exists");
    let table = page.lines().skip_while(|line| !line.starts_with("| On a real broker |")).skip(2);
    let mut rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).collect();
    rows.sort_unstable();
    expected.sort_unstable();
    assert!(rows == expected, "the table needs these rows:\n{}", expected.join("\n"));
}

#[test]
fn a_job_type_gets_the_options_of_its_router_unless_it_has_its_own() {
    const PROTO: &str = "syntax = 'proto3'; package p; message M {} \
        service Photos { rpc Resize(M) returns (M); rpc Erase(M) returns (M); }";
    const CONFIG: &str = "[[queue]]\njobs = 'p.Photos'\nmax_deliveries = 10\n\
        [[queue]]\nname = 'photos.erase'\nmax_deliveries = 1\n";
    let folder = tempfile::tempdir().expect("a temporary directory");
    fs::write(folder.path().join("photos.proto"), PROTO).expect("the folder is writable");
    fs::write(folder.path().join("qwerq.toml"), CONFIG).expect("the folder is writable");

    let mut command = Command::new(binary());
    let printed = command.args(["apply", "--print-options"]).current_dir(folder.path()).finish();
    let stdout = String::from_utf8_lossy(&printed.stdout);
    let mut lines: Vec<&str> = stdout.lines().collect();
    lines.sort_unstable();
    let expected = ["photos.erase max_deliveries 1", "photos.resize max_deliveries 10"];
    assert_eq!(lines, expected, "{printed:?}");
}

async fn on_stand_in(case: &Value, stand_in: StandIn) -> Result<(), String> {
    let log = Log::default();
    let mut stand_in = stand_in.worker(testing::worker(handle).state(log.clone()));
    if case["audit"] == true {
        stand_in = stand_in.worker(testing::worker(audit).state(log.clone()));
    }
    match text(case, "batches") {
        "plain" => stand_in = stand_in.worker(testing::worker(insert).state(log.clone())),
        "key_runs" => stand_in = stand_in.worker(testing::worker(insert_runs).state(log.clone())),
        _ => {}
    }
    let (client, outbox) = stand_in.on_demand().drain_limit(DRAIN_LIMIT).connect().await;
    Player::new(case, client, Target::StandIn(outbox), log).play().await
}

/// The deliveries during a drain: to `handle` and the batch handler, and to `audit`.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<[Vec<String>; 2]>>);

impl Log {
    fn entries(&self) -> std::sync::MutexGuard<'_, [Vec<String>; 2]> {
        self.0.lock().expect("no handler panics")
    }

    fn text(&self) -> String {
        let [handled, audited] = self.entries().clone().map(|entries| entries.join(" "));
        if audited.is_empty() { handled } else { format!("{handled}; audit {audited}") }
    }
}

fn decode(payload: &[u8]) -> String {
    prost::Message::decode(payload).expect("every payload is a StringValue")
}

#[qwerq::consumer("jobs")]
async fn handle(Raw(payload): Raw, ctx: Ctx, State(log): State<Log>) -> Result<Raw, Failure> {
    let value = decode(&payload);
    let counts =
        ctx.parts().map(|it| format!("({}/{}/{})", it.acknowledged, it.failed, it.missing));
    log.entries()[0].push(format!("{value}#{}{}", ctx.attempt(), counts.unwrap_or_default()));

    let jobs = ctx.client().queue::<Jobs>();
    match value.as_str() {
        "fail" => return Err(Failure::retry("no invoice")),
        "final" if !ctx.is_last_attempt() => return Err(Failure::retry("no invoice")),
        "seventh" if ctx.attempt() < 7 => return Err(Failure::retry("no invoice")),
        "reject" => return Err(Failure::reject("no customer")),
        "snooze" => return Err(Failure::snooze(HOUR)),
        "tomorrow" => {
            jobs.publish_with(&value, PublishOptions::new().delay(HOUR).delay_key(&value)).await?;
        }
        "import" => {
            for row in ["a", "b"] {
                let options = PublishOptions::new().ordering_key("import");
                ctx.client().queue::<Rows>().publish_with(&row.to_owned(), options).await?;
            }
        }
        _ if value == "loop" || value.starts_with("then-") => {
            jobs.publish(&value.replacen("then-", "", 1)).await?;
        }
        _ => {}
    }
    Ok(Raw(prost::Message::encode_to_vec(&format!("did {value}")).into()))
}

#[qwerq::consumer("jobs", group = "audit")]
async fn audit(Raw(payload): Raw, State(log): State<Log>) -> Result<(), Failure> {
    let value = decode(&payload);
    log.entries()[1].push(value.clone());
    if value == "fail" { Err(Failure::retry("no invoice")) } else { Ok(()) }
}

#[qwerq::consumer("rows", batch = 3, batch_wait = "1h")]
async fn insert(rows: Batch<Raw>, State(log): State<Log>) -> Result<(), Failure> {
    handle_rows(&rows, &log)
}

#[qwerq::consumer("rows", batch = 3, batch_wait = "1h", key_runs)]
async fn insert_runs(rows: Batch<Raw>, State(log): State<Log>) -> Result<(), Failure> {
    handle_rows(&rows, &log)
}

fn handle_rows(rows: &Batch<Raw>, log: &Log) -> Result<(), Failure> {
    let mut entries = Vec::new();
    let mut result = Ok(());
    for row in rows {
        let value = decode(&row.body.0);
        entries.push(format!("{value}#{}", row.ctx().attempt()));
        match value.as_str() {
            "fail" => result = Err(Failure::retry("no invoice")),
            "reject" => row.fail(Failure::reject("no customer")),
            "snooze" => row.fail(Failure::snooze(HOUR)),
            _ => {}
        }
    }
    log.entries()[0].push(format!("[{}]", entries.join(" ")));
    result
}

enum Target {
    /// The real broker at this address.
    Real(String),
    StandIn(Outbox),
}

/// Plays one case on one broker.
struct Player<'a> {
    case: &'a Value,
    client: Client,
    target: Target,
    log: Log,
    ids: BTreeMap<String, MessageId>,
}

impl<'a> Player<'a> {
    fn new(case: &'a Value, client: Client, target: Target, log: Log) -> Player<'a> {
        Player { case, client, target, log, ids: BTreeMap::new() }
    }

    /// Fails with the first step that does not give what the case expects.
    async fn play(mut self) -> Result<(), String> {
        let case = self.case;
        let differs = matches!(self.target, Target::StandIn(_)) && lists(case, "differs", "rust");
        for step in case["steps"].as_array().expect("a case has steps") {
            let instead = step["instead"].as_str().filter(|_| differs);
            let expected = instead.unwrap_or(text(step, "gives"));
            for _ in 0..step["times"].as_u64().unwrap_or(1) {
                let actual =
                    awaited("the step ends", self.step(step)).await.unwrap_or_else(|error| {
                        error
                            .code()
                            .map_or_else(|| error.to_string(), |code| code.name().to_owned())
                    });
                if actual != expected {
                    return Err(format!("{step} gives {actual:?}"));
                }
            }
        }
        Ok(())
    }

    fn outbox(&self) -> &Outbox {
        let Target::StandIn(outbox) = &self.target else { panic!("the case is not `test_only`") };
        outbox
    }

    async fn step(&mut self, step: &Value) -> Result<String, Error> {
        let queue: Queue<String> = match text(step, "queue") {
            "inbox" => self.client.queue::<Inbox>(),
            "rows" => self.client.queue::<Rows>(),
            "jobs.dlq" => self.client.queue::<DeadJobs>(),
            _ => self.client.queue::<Jobs>(),
        };
        let body = text(step, "payload").to_owned();
        let group = PauseOptions::new().group(text(step, "group"));
        let removal = |removed| if removed { "removed" } else { "absent" }.to_owned();
        match text(step, "do") {
            "publish" => return self.publish(&queue, body, options(step)).await,
            "publish_atomic" => {
                let items = step["messages"].as_array().expect("the step has messages");
                let messages = items.iter().map(|item| {
                    let payload = prost::Message::encode_to_vec(&text(item, "payload").to_owned());
                    qwerq::Message::new(payload).with(options(item))
                });
                queue.publisher().publish_atomic(messages).await?;
            }
            "cancel" => return queue.cancel(text(step, "delay_key")).await.map(removal),
            "status" => return status(&queue, self.ids[&body]).await,
            "wait" => {
                let result = queue.wait(self.ids[&body], HOUR, None).await?;
                return Ok(decode(&result.unwrap_or_default()));
            }
            "drain" => return Ok(self.drain(step).await),
            "pause" => queue.pause_with(group).await?,
            "resume" => queue.resume_with(group).await?,
            "counts" => {
                let it = queue.counts().await?;
                return Ok(format!(
                    "ready={} delayed={} in_flight={} backing_off={} dead={} paused={}",
                    it.ready, it.delayed, it.in_flight, it.backing_off, it.dead, it.paused
                ));
            }
            "upsert_schedule" => {
                let cron = ScheduleOptions::cron(text(step, "cron"));
                queue.upsert_schedule(text(step, "name"), &body, cron).await?;
            }
            "schedules" => {
                let schedules = queue.schedules().await?;
                let entries = schedules.iter().map(|it| format!("{}={}", it.name, it.body));
                return Ok(entries.collect::<Vec<_>>().join(" "));
            }
            "delete_schedule" => {
                return queue.delete_schedule(text(step, "name")).await.map(removal);
            }
            "make_due" => return Ok(self.outbox().make_due("jobs").to_string()),
            "recorded" => {
                let published = self.outbox().published();
                let bodies = published.iter().map(|it| decode(&it.message.payload));
                return Ok(bodies.collect::<Vec<_>>().join(" "));
            }
            "outbox" => {
                let row = QueueOutbox::<Jobs>::new().row_with(&body, options(step))?;
                self.ids.insert(body, row.ids()[0]);
                if step["rollback"] != true {
                    self.outbox().relay(&row)?;
                }
            }
            unknown => panic!("unknown step {unknown}"),
        }
        Ok("done".to_owned())
    }

    async fn publish(
        &mut self,
        queue: &Queue<String>,
        body: String,
        options: PublishOptions,
    ) -> Result<String, Error> {
        let published = queue.publish_with(&body, options).await?;
        let original = self.ids.iter().find(|(_, id)| published.duplicate && **id == published.id);
        if let Some((name, _)) = original {
            return Ok(format!("duplicate of {name}"));
        }
        self.ids.insert(body, published.id);
        Ok(if published.replaced { "replaced" } else { "published" }.to_owned())
    }

    async fn drain(&self, step: &Value) -> String {
        *self.log.entries() = Default::default();
        match &self.target {
            Target::Real(address) => self.drain_real_broker(address, text(step, "gives")).await,
            Target::StandIn(outbox) => {
                let error = outbox.drain().await.err().map(|error| error.to_string());
                let is_expected = match (&error, step["fails"].as_str()) {
                    (Some(error), Some(part)) => error.contains(part),
                    (error, part) => error.is_none() && part.is_none(),
                };
                if !is_expected {
                    return format!("the error {error:?}");
                }
            }
        }
        if step["gives"].is_null() { String::new() } else { self.log.text() }
    }

    async fn drain_real_broker(&self, address: &str, expected: &str) {
        let app = App::connect(address).await.expect("the broker is ready");
        let mut app = app.state(self.log.clone()).worker(handle);
        if self.case["audit"] == true {
            app = app.worker(audit);
        }
        match text(self.case, "batches") {
            "plain" => app = app.worker(insert),
            "key_runs" => app = app.worker(insert_runs),
            _ => {}
        }
        let (ready, is_ready) = oneshot::channel();
        let app = app.on_ready(move || ready.send(()).expect("the test waits"));
        let idle = async {
            is_ready.await.expect("the app starts");
            let jobs = self.client.queue::<Jobs>();
            until_awaited("the jobs have run", async || {
                self.log.text().len() >= expected.len()
                    && jobs.counts().await.expect("the queue exists").in_flight == 0
            })
            .await;
        };
        app.run_until(idle).await.expect("the app stops gracefully");
    }
}

async fn status(queue: &Queue<String>, id: MessageId) -> Result<String, Error> {
    let status = queue.status(id, None).await?;
    let word = |variant: String| variant.replace("Dead", "dead-").to_lowercase();
    let mut words = vec![word(format!("{:?}", status.state))];
    if let Some(outcome) = status.outcome {
        words.push(word(format!("{outcome:?}")));
        words.extend(status.reason);
        words.push(format!("#{}", status.attempt));
    }
    Ok(words.join(" "))
}

fn options(step: &Value) -> PublishOptions {
    let mut options = PublishOptions::new();
    for (key, value) in step.as_object().expect("a step is an object") {
        let text = value.as_str().unwrap_or_default();
        let number =
            |value: &Value| u32::try_from(value.as_u64().unwrap_or(0)).expect("it is small");
        let duration = Duration::from_millis(number(value).into());
        options = match key.as_str() {
            "key" => options.idempotency_key(text),
            "unique_key" => options.unique_key(text),
            "delay_key" => options.delay_key(text),
            "ordering_key" => options.ordering_key(text),
            "lane" => options.lane(text),
            "priority" => options.priority(u8::try_from(number(value)).expect("it is a digit")),
            "delay_ms" => options.delay(duration),
            "max_delay_ms" => options.max_delay(duration),
            "parts" if step["accept_failures"] == true => {
                options.raw_parts(qwerq::proto::wire::Parts {
                    count: number(value),
                    ..Default::default()
                })
            }
            "parts" => options.parts(number(value), None),
            "part_of" => options.part_of("jobs", text, number(&step["index"]), None),
            _ => options,
        };
    }
    options
}
