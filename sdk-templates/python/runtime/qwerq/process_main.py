"""The main function of a child process in a pool. It runs one job at a time in the main thread."""

import asyncio
import importlib.machinery
import importlib.util
import inspect
import os
import pickle
import signal
import sys
import threading
from contextlib import suppress
from contextvars import copy_context
from functools import cache
from typing import Any
lazy from multiprocessing.connection import Connection

from .attempt import awaited, is_async, unwrapped
from .django_connections import with_fresh_connections
from .failure import is_verdict, verdict_of
from .process_databases import ChildDatabases
from .process_pickle import Code, dumps, load_code
from .process_protocol import Failure, Job, Load, Outcome, Setup
from .process_proxies import MessageProxy, Parent
from .queue import payload_of
from .signals import exit_at_once, exit_code, stop_on_signals
from .trace_context import continue_trace
from .unawaited import Calls, current_calls

__all__ = ["main"]


def main(pipe: Connection) -> None:
    """Answers the worker's requests until it is dismissed."""
    _die_with_worker()
    # systemd signals every process of a service. The job must still get the worker's grace period.
    stop_on_signals(lambda: None)
    parent = Parent.current = Parent(pipe)

    while (request := parent.jobs.get()) is not None:
        if isinstance(request, Job):
            # Each job starts with the context variables that the initializer has set.
            outcome = copy_context().run(_run, parent, request)
        else:
            outcome = _prepare(parent, request)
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


def _prepare(parent: Parent, request: Setup | Load) -> Outcome:
    try:
        if isinstance(request, Setup):
            _set_up(parent, request)
        else:
            _load(request.handler)
    except BaseException as error:
        return Outcome(failure=Failure.of(error))
    return Outcome()


def _set_up(parent: Parent, setup: Setup) -> None:
    if setup.main is not None:
        _import_main(setup.main)
    databases = ChildDatabases(setup.databases, parent.call) if setup.databases else None
    if setup.uses_django and not importlib.import_module("django.apps").apps.ready:
        importlib.import_module("django").setup()
    if (initialize := load_code(setup.initializer)) is not None:
        _completed(initialize())
    if databases is not None:
        databases.end_setup()


@cache
def _import_main(name: str) -> None:
    """Imports a `__main__.py` under the name that `multiprocessing` uses for other main modules."""
    if name == "__main__":  # the program is a directory or a zip file
        spec: Any = importlib.machinery.PathFinder.find_spec(name)
    else:
        spec = importlib.util.find_spec(name)
    if spec is None:
        raise ModuleNotFoundError(f"cannot find the main module, {name}")

    module = importlib.util.module_from_spec(spec)
    module.__name__ = "__mp_main__"
    sys.modules["__main__"] = sys.modules["__mp_main__"] = module
    exec(spec.loader.get_code(name), vars(module))


def _run(parent: Parent, job: Job) -> Outcome:
    process = os.getpid()
    continue_trace(job.trace)
    try:
        messages = [MessageProxy(parent, *one) for one in pickle.loads(job.messages).items()]
        result = _call(job.handler, messages if job.is_batch else messages[0])
        return Outcome(dumps(_sendable(result)))
    except BaseException as error:
        if isinstance(error, SystemExit) and os.getpid() != process:
            exit_at_once(exit_code(error))  # a child that the handler has forked
        return Outcome(failure=Failure.of(error))


def _call(code: Code, argument: object) -> Any:
    handler = _load(code)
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
def _load(code: Code) -> Any:
    """Loads a handler once, so that a callable object keeps its state between jobs."""
    if code.main is not None:
        _import_main(code.main)
    handler, _message_type = load_code(code)
    return awaited(handler) if is_async(handler) else handler


def _completed(result: Any) -> Any:
    """Runs a coroutine to completion, refuses a generator, and returns other values unchanged."""
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        errors: list[BaseException] = []
        result = _event_loop().run_until_complete(_collecting_error(result, errors))
        if errors:
            raise errors.pop()
    return result


async def _collecting_error(result: Any, errors: list[BaseException]) -> Any:
    """Keeps an exception out of the task, where it would form a cycle with the handler's frames."""
    try:
        return await unwrapped(result)
    except Exception as error:
        errors.append(error)


@cache
def _event_loop() -> asyncio.AbstractEventLoop:
    """All jobs share one loop, so that they can share resources such as a connection pool."""
    return asyncio.new_event_loop()


def _sendable(result: Any) -> object:
    """Replaces a return value that cannot be a result. It may be large or impossible to pickle."""
    if result is None or hasattr(result, "SerializeToString") or is_verdict(result):
        return result
    try:
        return payload_of(result)
    except TypeError:
        return object()
