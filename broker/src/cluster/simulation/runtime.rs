//! The simulation's executor: one thread, a clock that jumps from timer to timer, and nodes whose
//! clocks run at their own pace.
//!
//! The seed determines the order of runnable tasks, so runs are reproducible. Each task belongs to
//! a node. Pausing a node suspends its tasks, and killing it drops them. The executor's only tie to
//! Raft is openraft's runtime trait.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use openraft::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioWatch};
use tokio::sync::{Notify, oneshot};

use crate::files::rng::Rng;

/// The pseudo-node that runs the clients and the messages in transit.
pub(super) const WORLD: u64 = 0;

/// The time of a correct wall clock at the start of a run, in milliseconds since 1970.
const BEGINNING_MS: u64 = 1_800_000_000_000;

const NANOS: u64 = 1_000_000_000;
const MILLION: i128 = 1_000_000;

thread_local! {
    static EXECUTOR: RefCell<Option<Executor>> = const { RefCell::new(None) };
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) struct Executor {
    /// True time, in nanoseconds since the beginning.
    now: u64,
    /// The start of the run, for code under test that needs a `std::time::Instant`.
    origin: std::time::Instant,
    rng: Rng,
    /// How much faster each node's clock runs, in parts per million.
    drifts: BTreeMap<u64, i64>,
    /// By how many milliseconds each node's wall clock is ahead, apart from its drift.
    wall_offsets: BTreeMap<u64, i64>,
    paused: BTreeSet<u64>,
    /// All tasks by id, with `None` for those that have ended.
    tasks: Vec<Option<Task>>,
    timers: BTreeMap<(u64, u64), Waker>,
    next_timer: u64,
    ready: Ready,
    current: u64,
    /// Wakes the blocked thread of each node.
    wakeups: BTreeMap<u64, Arc<Notify>>,
}

/// The ids of the woken tasks, in ascending order. Every step reads it, and a tree is slow in an
/// unoptimised build.
type Ready = Arc<Mutex<Vec<usize>>>;

struct Task {
    node: u64,
    /// `None` while the task is being polled.
    work: Option<Work>,
    waker: Waker,
}

struct Wakeup {
    task: usize,
    ready: Ready,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        let mut ready = self.ready.lock().unwrap();
        if let Err(at) = ready.binary_search(&self.task) {
            ready.insert(at, self.task);
        }
    }
}

fn with<T>(work: impl FnOnce(&mut Executor) -> T) -> T {
    EXECUTOR.with_borrow_mut(|executor| work(executor.as_mut().expect("this runs in a simulation")))
}

/// Begins a simulation on this thread, replacing any previous one.
pub(super) fn begin(seed: u64) -> Ending {
    end();
    let executor = Executor {
        now: 0,
        origin: std::time::Instant::now(),
        rng: Rng::new(seed),
        drifts: BTreeMap::new(),
        wall_offsets: BTreeMap::new(),
        paused: BTreeSet::new(),
        tasks: Vec::new(),
        timers: BTreeMap::new(),
        next_timer: 0,
        ready: Ready::default(),
        current: WORLD,
        wakeups: BTreeMap::new(),
    };
    EXECUTOR.set(Some(executor));
    Ending
}

/// Ends the simulation when it is dropped, also by a panic.
pub(super) struct Ending;

impl Drop for Ending {
    fn drop(&mut self) {
        end();
    }
}

/// Ends the simulation, and drops its remaining tasks.
fn end() {
    // Dropping a task cancels timers and wakes other tasks, so the executor must exist but not be
    // borrowed.
    let tasks = EXECUTOR.with_borrow_mut(|executor| {
        executor.as_mut().map(|executor| std::mem::take(&mut executor.tasks))
    });
    drop(tasks);
    drop(EXECUTOR.take());
}

/// True time since the beginning.
pub(super) fn now() -> Duration {
    Duration::from_nanos(with(|executor| executor.now))
}

/// Returns the time on the current node's clock.
pub(super) fn local() -> Duration {
    Duration::from_nanos(with(|executor| executor.local(executor.current, executor.now)))
}

/// Returns the current node's time as a `std::time::Instant`.
pub(super) fn instant() -> std::time::Instant {
    instant_here().expect("this runs in a simulation")
}

/// Like [`instant`], but returns `None` outside a simulation.
pub(crate) fn instant_here() -> Option<std::time::Instant> {
    let show = |executor: &Executor| {
        executor.origin + Duration::from_nanos(executor.local(executor.current, executor.now))
    };
    EXECUTOR.with_borrow(|executor| executor.as_ref().map(show))
}

/// Returns the time on the current node's clock, or `None` outside a simulation.
pub(crate) fn shown() -> Option<Duration> {
    is_here().then(local)
}

/// The current node's wall clock, if this is a simulation.
pub(crate) fn shown_wall() -> Option<Duration> {
    let elapsed = shown()?;
    let offset_ms = wall_offset(with(|executor| executor.current));
    Some(Duration::from_millis(BEGINNING_MS.saturating_add_signed(offset_ms)) + elapsed)
}

/// Returns by how many milliseconds a node's wall clock was set ahead.
pub(super) fn wall_offset(node: u64) -> i64 {
    with(|executor| executor.wall_offsets.get(&node).copied().unwrap_or(0))
}

/// Sets a node's wall clock forward, or back if `ms` is negative.
pub(super) fn step_wall_clock(node: u64, ms: i64) {
    with(|executor| *executor.wall_offsets.entry(node).or_default() += ms);
}

/// Returns a seeded random number, or `None` outside a simulation.
pub(crate) fn random() -> Option<u64> {
    is_here().then(|| dice(Rng::next))
}

fn is_here() -> bool {
    EXECUTOR.with_borrow(Option::is_some)
}

/// Takes the executor out of this thread, to pass it to another one.
pub(super) fn hand_over() -> Executor {
    EXECUTOR.take().expect("this runs in a simulation")
}

/// Continues the simulation on this thread.
pub(super) fn take_over(executor: Executor) {
    EXECUTOR.set(Some(executor));
}

/// The current node's wake-up.
pub(super) fn bell() -> Arc<Notify> {
    with(|executor| Arc::clone(executor.wakeups.entry(executor.current).or_default()))
}

/// Wakes a node's thread now, or at its next wait.
pub(super) fn ring(node: u64) {
    let bell = with(|executor| Arc::clone(executor.wakeups.entry(node).or_default()));
    bell.notify_one();
}

/// Wakes the current node's thread. It does nothing outside a simulation.
pub(crate) fn ring_here() {
    if is_here() {
        ring(with(|executor| executor.current));
    }
}

/// Draws from the seeded random generator.
pub(super) fn dice<T>(throw: impl FnOnce(&mut Rng) -> T) -> T {
    with(|executor| throw(&mut executor.rng))
}

/// Returns a random duration from `from_ms` to `to_ms` milliseconds.
pub(super) fn up_to(from_ms: usize, to_ms: usize) -> Duration {
    let micros = dice(|rng| from_ms * 1_000 + rng.below((to_ms - from_ms) * 1_000 + 1));
    Duration::from_micros(u64::try_from(micros).expect("a usize fits"))
}

/// Makes a node's clock run faster by `millionths` parts per million.
pub(super) fn drift(node: u64, millionths: i64) {
    with(|executor| executor.drifts.insert(node, millionths));
}

/// Pauses or resumes a node's tasks.
pub(super) fn pause(node: u64, stop: bool) {
    with(
        |executor| if stop { executor.paused.insert(node) } else { executor.paused.remove(&node) },
    );
}

/// Ends all of a node's tasks.
pub(super) fn kill(node: u64) {
    let gone: Vec<Task> = with(|executor| {
        let slots = executor.tasks.iter_mut();
        slots.filter_map(|slot| slot.take_if(|task| task.node == node)).collect()
    });
    drop(gone);
}

/// Spawns a task on a node.
pub(super) fn spawn_on(node: u64, work: impl Future<Output = ()> + Send + 'static) {
    with(|executor| {
        let id = executor.tasks.len();
        let waker = Waker::from(Arc::new(Wakeup { task: id, ready: Arc::clone(&executor.ready) }));
        executor.tasks.push(Some(Task { node, work: Some(Box::pin(work)), waker }));
        executor.ready.lock().unwrap().push(id);
    });
}

/// Calls `read` with a node's clock.
pub(super) fn on_node<T>(node: u64, read: impl FnOnce() -> T) -> T {
    let outer = with(|executor| std::mem::replace(&mut executor.current, node));
    let value = read();
    with(|executor| executor.current = outer);
    value
}

/// Polls one runnable task. Returns false if there is none.
pub(super) fn step() -> bool {
    let picked = with(|executor| {
        let id = executor.pick()?;
        let task = executor.tasks[id].as_mut()?;
        executor.current = task.node;
        Some((id, task.work.take().expect("a task does not poll itself"), task.waker.clone()))
    });
    let Some((id, mut work, waker)) = picked else { return false };
    let polled = work.as_mut().poll(&mut Context::from_waker(&waker));
    let gone = with(|executor| {
        executor.current = WORLD;
        match (polled, &mut executor.tasks[id]) {
            (Poll::Pending, Some(task)) => {
                task.work = Some(work);
                None
            }
            // It has finished, or has killed its own node.
            (_, slot) => Some((slot.take(), work)),
        }
    });
    drop(gone);
    true
}

/// Advances time to the next timer, but not beyond `until`. Returns whether a timer fired.
pub(super) fn advance(until: Duration) -> bool {
    let until = u64::try_from(until.as_nanos()).expect("centuries");
    let due = with(|executor| match executor.timers.first_key_value() {
        Some(((at, _), _)) if *at <= until => {
            executor.now = executor.now.max(*at);
            executor.timers.pop_first().map(|(_, waker)| waker)
        }
        _ => {
            executor.now = until;
            None
        }
    });
    due.map(Waker::wake).is_some()
}

impl Executor {
    /// Picks a random runnable task.
    fn pick(&mut self) -> Option<usize> {
        let mut ready = self.ready.lock().unwrap();
        ready.retain(|id| self.tasks[*id].is_some());
        let is_runnable = |at: &usize| {
            self.tasks[ready[*at]].as_ref().is_some_and(|task| !self.paused.contains(&task.node))
        };
        let runnable = || (0..ready.len()).filter(is_runnable);
        let at = match runnable().count() {
            0 => return None,
            count => runnable().nth(self.rng.below(count)).expect("one of them"),
        };
        Some(ready.remove(at))
    }

    fn rate(&self, node: u64) -> i128 {
        MILLION + i128::from(self.drifts.get(&node).copied().unwrap_or(0))
    }

    fn local(&self, node: u64, at: u64) -> u64 {
        u64::try_from(i128::from(at) * self.rate(node) / MILLION).expect("time runs forward")
    }

    /// The first true time at which a node's clock shows this.
    fn shows(&self, node: u64, local: u64) -> u64 {
        let rate = self.rate(node);
        u64::try_from((i128::from(local) * MILLION + rate - 1) / rate).unwrap_or(u64::MAX)
    }
}

/// A node's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Instant(u64);

impl openraft::Instant for Instant {
    fn now() -> Instant {
        // openraft's storage test suite also reads the clock, outside any simulation.
        Instant(shown().map_or(0, nanos))
    }

    fn checked_add(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_add(nanos(duration)).map(Instant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Instant> {
        self.0.checked_sub(nanos(duration)).map(Instant)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Instant {
    type Output = Instant;
    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(nanos(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;
    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(nanos(duration)))
    }
}

impl Sub<Instant> for Instant {
    type Output = Duration;
    fn sub(self, other: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(other.0))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// A future that waits for a deadline on its node's clock.
pub(crate) struct Sleep {
    node: u64,
    deadline: u64,
    timer: Option<(u64, u64)>,
}

impl Sleep {
    fn until(deadline: u64) -> Sleep {
        Sleep { node: with(|executor| executor.current), deadline, timer: None }
    }
}

pub(super) fn sleep(duration: Duration) -> Sleep {
    Sleep::until(nanos(local()).saturating_add(nanos(duration)))
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.deadline == 0 {
            return Poll::Ready(());
        }
        with(|executor| {
            if executor.local(self.node, executor.now) >= self.deadline {
                return Poll::Ready(());
            }
            let timer = match self.timer {
                Some(timer) => timer,
                None => {
                    executor.next_timer += 1;
                    (executor.shows(self.node, self.deadline), executor.next_timer)
                }
            };
            self.timer = Some(timer);
            executor.timers.insert(timer, context.waker().clone());
            Poll::Pending
        })
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let Some(timer) = self.timer else { return };
        // An exiting thread may have dropped its executor, and the timers with it.
        let _ = EXECUTOR.try_with(|executor| {
            executor.borrow_mut().as_mut().and_then(|executor| executor.timers.remove(&timer))
        });
    }
}

/// The error for a task that was dropped before it finished.
#[derive(Debug)]
pub(crate) struct Gone;

impl fmt::Display for Gone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the task has gone")
    }
}

/// A task's outcome.
pub(crate) struct Outcome<T>(oneshot::Receiver<T>);

impl<T> Future for Outcome<T> {
    type Output = Result<T, Gone>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T, Gone>> {
        Pin::new(&mut self.0).poll(context).map(|outcome| outcome.map_err(|_| Gone))
    }
}

/// A timeout has elapsed.
#[derive(Debug)]
pub(crate) struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("time is up")
    }
}

/// A future with a timeout.
pub(crate) struct Timeout<F> {
    work: Pin<Box<F>>,
    sleep: Sleep,
}

pub(super) fn timeout<F: Future>(duration: Duration, work: F) -> Timeout<F> {
    Timeout { work: Box::pin(work), sleep: sleep(duration) }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Result<F::Output, Elapsed>> {
        if let Poll::Ready(output) = self.work.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep).poll(context).map(|()| Err(Elapsed))
    }
}

/// Returns a seeded random fraction of `most`.
pub(crate) fn random_duration(most: Duration) -> Duration {
    most * dice(|rng| u32::try_from(rng.next() % 1_000).expect("below a thousand")) / 1_000
}

/// The seeded random generator, for openraft.
pub(crate) struct Dice;

impl rand::TryRng for Dice {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::try_from(self.try_next_u64()? >> 32).expect("32 bits"))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        // openraft's storage test suite runs outside any simulation.
        Ok(random().unwrap_or(4))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for byte in bytes {
            *byte = self.try_next_u64()?.to_le_bytes()[0];
        }
        Ok(())
    }
}

/// The simulation's runtime for openraft.
#[derive(Debug)]
pub(crate) struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = Gone;
    type JoinHandle<T: OptionalSend + 'static> = Outcome<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = Dice;
    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn new(_: usize) -> Runtime {
        Runtime
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, _: F) -> T {
        unreachable!("the world runs the executor")
    }

    fn spawn<T>(future: T) -> Outcome<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let node = with(|executor| executor.current);
        // The caller may have dropped the handle.
        spawn_on(node, async move { drop(sender.send(future.await)) });
        Outcome(receiver)
    }

    fn sleep(duration: Duration) -> Sleep {
        // openraft's storage test suite runs outside any simulation. It sleeps for stores that work
        // in the background, which ours does not.
        if is_here() { sleep(duration) } else { Sleep { node: WORLD, deadline: 0, timer: None } }
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        Sleep::until(deadline.0)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Timeout<F> {
        timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Instant,
        future: F,
    ) -> Timeout<F> {
        Timeout { work: Box::pin(future), sleep: Sleep::until(deadline.0) }
    }

    fn is_panic(_: &Gone) -> bool {
        false
    }

    fn thread_rng() -> Dice {
        Dice
    }
}

/// Seconds with six digits, for traces.
pub(super) fn stamp() -> String {
    let now = nanos(now());
    format!("{:>3}.{:06}", now / NANOS, now % NANOS / 1_000)
}
