"""The main function of a child process in a pool. It runs one job at a time in the main thread."""

from __future__ import annotations

import asyncio
import importlib
import inspect
import os
import pickle
import signal
import sys
import threading
from contextlib import suppress
from contextvars import copy_context
from functools import cache
from typing import TYPE_CHECKING, Any

from .attempt import awaited, is_async, unwrapped
from .django_connections import with_fresh_connections
from .failure import Verdict, verdict_of
from .process_protocol import Failure, Job, Outcome
from .process_proxies import MessageProxy, Parent
from .queue import payload_of
from .signals import exit_at_once, exit_code, stop_on_signals
from .unawaited import Calls, current_calls

if TYPE_CHECKING:
    from multiprocessing.connection import Connection

__all__ = ["main"]


def main(pipe: Connection, uses_django: bool, initializer: bytes, handler: bytes) -> None:
    """Prepares the process, then runs jobs until the worker dismisses it.

    `handler` is loaded in advance, so that its imports do not count toward the first job's timeout.
    """
    _die_with_worker()
    # systemd signals every process of a service. The job must still get the worker's grace period.
    stop_on_signals(lambda: None)
    parent = Parent.current = Parent(pipe)

    try:
        if uses_django and not importlib.import_module("django.apps").apps.ready:
            importlib.import_module("django").setup()
        if (initialize := pickle.loads(initializer)) is not None:
            _completed(initialize())
        pickle.loads(handler)
    except Exception as error:
        parent.send(Outcome(failure=Failure.of(error)))
        return
    parent.send(Outcome())

    while (job := parent.jobs.get()) is not None:
        # Each job starts with the context variables that the initializer has set.
        outcome = copy_context().run(_run, parent, job)
        for stream in (sys.stdout, sys.stderr):
            with suppress(Exception):
                stream.flush()
        parent.send(outcome)


def _die_with_worker() -> None:
    """Starts a process group, which is killed when the worker exits for any reason."""
    from multiprocessing import parent_process

    worker = parent_process()
    assert worker is not None
    if sys.platform != "win32":
        os.setsid()
    if sys.platform == "linux":
        import fcntl

        # The kernel sends this signal when the worker's end of the sentinel pipe closes. Unlike the
        # thread below, that also works while native code holds the GIL.
        fcntl.fcntl(worker.sentinel, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(worker.sentinel, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(worker.sentinel, fcntl.F_SETFL, os.O_ASYNC)

    def watch(parent_id: int) -> None:
        # A fork of the worker may keep the sentinel open.
        while worker.is_alive() and os.getppid() == parent_id:
            worker.join(1)
        if sys.platform != "win32":
            os.killpg(0, signal.SIGKILL)
        os._exit(1)

    threading.Thread(target=watch, args=[os.getppid()], name="qwerq watchdog", daemon=True).start()


def _run(parent: Parent, job: Job) -> Outcome:
    process = os.getpid()
    try:
        messages = [MessageProxy(parent, *one) for one in pickle.loads(job.messages).items()]
        result = _call(job.handler, messages if job.is_batch else messages[0])
        return Outcome(pickle.dumps(_sendable(result)))
    except BaseException as error:
        if isinstance(error, SystemExit) and os.getpid() != process:
            exit_at_once(exit_code(error))  # a child that the handler has forked
        return Outcome(failure=Failure.of(error))


def _call(pickled: bytes, argument: object) -> Any:
    handler = _load(pickled)
    if is_async(handler):
        return _completed(handler(argument))

    calls = Calls()
    current_calls.set(calls)
    try:
        result = _completed(with_fresh_connections(handler, argument))
    except Exception as error:
        if verdict_of(error) is not None:
            calls.check()
        raise
    calls.check(result)
    return result


@cache
def _load(pickled: bytes) -> Any:
    """Loads a handler once, so that a callable object keeps its state between jobs."""
    handler = pickle.loads(pickled)
    return awaited(handler) if is_async(handler) else handler


def _completed(result: Any) -> Any:
    """Runs a coroutine to completion, refuses a generator, and returns other values unchanged."""
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        return _event_loop().run_until_complete(unwrapped(result))
    return result


@cache
def _event_loop() -> asyncio.AbstractEventLoop:
    """All jobs share one loop, so that they can share resources such as a connection pool."""
    return asyncio.new_event_loop()


def _sendable(result: Any) -> object:
    """Replaces a return value that cannot be a result. It may be large or impossible to pickle."""
    if result is None or hasattr(result, "SerializeToString") or isinstance(result, Verdict):
        return result
    try:
        return payload_of(result)
    except TypeError:
        return object()
