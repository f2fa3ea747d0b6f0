"""The worker's handle on one child process of a pool.

Two threads do the blocking work, including the start of the process, so that a slow or dead child
never stalls the event loop.
"""

import asyncio
import os
import pickle
import signal
import sys
import threading
from asyncio import Future
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any

from .event_loop import call_soon
from .failure import ChildTraceback
from .process_host import Host
from .process_main import main
from .process_pickle import CannotStartError, Code
from .process_protocol import (
    UNGUARDED,
    UNGUARDED_STATUS,
    Call,
    Failure,
    Job,
    Load,
    Outcome,
    Reply,
    Report,
    Setup,
)
from .process_sqlite import STATEMENT, StatementRunner

__all__ = ["PROCESS_NAME", "Child"]

PROCESS_NAME = "qwerq-pool"

EXIT_TIMEOUT = 5.0
"""Seconds that a dismissed child has to exit before it is killed."""

POLL_INTERVAL = 0.5
"""Seconds between checks that the child is alive. Its own children may keep the pipe open."""


class Child:
    """A child process. It belongs to the event loop that created it."""

    def __init__(self) -> None:
        """Starts the process in the background."""
        # Imported late, because most programs have no pool.
        from multiprocessing import current_process, get_context, util

        if current_process().daemon:
            raise CannotStartError("a daemonic process cannot have a process pool")

        self.loop = asyncio.get_running_loop()
        self.jobs = 0
        # The handlers that the child has loaded.
        self.handlers: set[Code] = set()
        self._is_dismissed = False
        # Completes with a description of how the process ended.
        self.exited: Future[str] = self.loop.create_future()
        self._outcome: Future[Outcome] = self.loop.create_future()
        self._host: Host | None = None
        self._statements: StatementRunner | None = None
        self._calls: set[Future[Any]] = set()
        self._outgoing: SimpleQueue[bytes | None] = SimpleQueue()

        # A fork would inherit the worker's sockets, and locks that its threads hold.
        context = get_context("spawn")
        self._pipe, theirs = context.Pipe()
        # Large arguments would block `start` until the child has finished its imports.
        self._process = context.Process(target=main, name=PROCESS_NAME, args=(theirs,))
        # Runs once, at the latest at exit, where `multiprocessing` would wait for the child.
        self._kill = util.Finalize(None, self._kill_group, exitpriority=0)

        try:
            for work in (self._write, partial(self._start_and_read, theirs)):
                threading.Thread(target=work, name="qwerq pool", daemon=True).start()
        except RuntimeError:  # the system has no more threads
            self._kill()
            self._outgoing.put(None)
            theirs.close()
            raise

    async def prepare(self, request: Setup | Load) -> None:
        """Runs a step of the child's startup. If that fails, the child exits.

        Raises `CannotStartError` if a retry cannot succeed, and `ChildProcessError` otherwise.
        """
        try:
            failure = (await self._ask(request)).failure
        except ChildProcessError as error:
            if self._process.exitcode == UNGUARDED_STATUS:
                raise CannotStartError(UNGUARDED) from None
            if self._process.pid is None:
                raise
            raise ChildProcessError(f"{error} during startup; see its standard error") from None

        if failure is not None:
            self.dismiss()
            if isinstance(permanent := failure.exception(), CannotStartError):
                raise permanent
            cause = ChildTraceback(failure.trace, failure.action)
            raise ChildProcessError(failure.action.reason) from cause

    async def run(self, job: Job, host: Host) -> Any:
        """Runs a job, and returns its result or raises its exception."""
        self.jobs += 1
        self._host = host
        try:
            outcome = await self._ask(job)
        finally:
            self._host = None
            host.close()
            for call in self._calls:
                call.cancel()

        if outcome.failure is not None:
            raise outcome.failure.exception() from outcome.failure.cause()
        return pickle.loads(outcome.result)

    @property
    def is_usable(self) -> bool:
        """Whether the process is running and has not been dismissed or killed."""
        return not self._is_dismissed and self._kill.still_active() and self._process.is_alive()

    def dismiss(self) -> None:
        """Asks the child to exit, and kills it if it takes too long."""
        self._is_dismissed = True
        self._send(None)
        timer = self.loop.call_later(EXIT_TIMEOUT, self._kill)
        self.exited.add_done_callback(lambda _: timer.cancel())

    async def _ask(self, request: Setup | Load | Job) -> Outcome:
        """Sends a request and waits for its outcome. Cancelling the wait kills the child."""
        self._outcome = self.loop.create_future()
        statements = self._statements = StatementRunner()
        self._send(request)
        events: list[Future[Any]] = [self._outcome, self.exited]
        try:
            await asyncio.wait(events, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            self._kill()
            await asyncio.wait([self.exited])
            raise
        finally:
            self._statements = None
            await statements.close()
        if not self._outcome.done():
            raise ChildProcessError(f"the handler's process {self.exited.result()}")
        return self._outcome.result()

    def _kill_group(self) -> None:
        """Kills the child and the processes that it has started."""
        if self._process.pid is None:
            return
        self._process.kill()
        if sys.platform != "win32":
            with suppress(OSError):  # the group is gone, or does not exist yet
                os.killpg(self._process.pid, signal.SIGKILL)

    def _send(self, item: object) -> None:
        self._outgoing.put(pickle.dumps(item))

    def _received(self, item: Outcome | Call) -> None:
        if isinstance(item, Outcome):
            self._outcome.set_result(item)
        elif item.method == STATEMENT and self._statements is not None:
            self._statements.run(*item.arguments).add_done_callback(partial(self._answer, item))
        elif item.method == STATEMENT or self._host is None:
            self._send(_no_job(item))
        else:
            call = getattr(self._host, item.method)(*item.arguments)
            task = self._host.context.run(self.loop.create_task, call)
            self._calls.add(task)
            task.add_done_callback(partial(self._answer, item))

    def _answer(self, call: Call, task: Future[Any]) -> None:
        self._calls.discard(task)
        try:
            self._send(_no_job(call) if task.cancelled() else Reply(call.number, task.result()))
        except Exception as error:
            self._send(Reply(call.number, failure=Failure.of(error)))

    # The following methods run in the threads.

    def _write(self) -> None:
        with self._pipe:
            while (data := self._outgoing.get()) is not None:
                with suppress(OSError):  # `_read` reports that the child has died
                    self._pipe.send_bytes(data)

    def _start_and_read(self, theirs: Any) -> None:
        try:
            with theirs:
                self._process.start()
        except Exception as error:
            self._kill()
            self._outgoing.put(None)
            call_soon(self.loop, self.exited.set_result, f"was not created: {error}")
            return

        if not self._kill.still_active():  # it was killed before it had a process ID
            self._kill_group()
        self._read()

    def _read(self) -> None:
        try:
            while self._process.is_alive() or self._pipe.poll():
                while self._pipe.poll(POLL_INTERVAL):
                    item = self._pipe.recv()
                    if not isinstance(item, Report):
                        call_soon(self.loop, self._received, item)
                    elif (host := self._host) is not None:
                        host.report(item)
        except EOFError, OSError:
            # An exiting interpreter closes the pipe before it has finished.
            self._process.join(POLL_INTERVAL)
        finally:
            self._kill()
            self._process.join()
            self._outgoing.put(None)
            call_soon(self.loop, self.exited.set_result, _describe_exit(self._process.exitcode))


def _no_job(call: Call) -> Reply:
    error = RuntimeError("a process in a pool can use the worker only while its handler runs")
    return Reply(call.number, failure=Failure.of(error))


def _describe_exit(code: int | None) -> str:
    if code is None:
        return "has exited"
    if code >= 0:
        return f"exited with status {code}"
    return f"was ended by signal {-code} ({signal.strsignal(-code)})"
