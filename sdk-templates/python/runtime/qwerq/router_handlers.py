"""The options and checks of `Worker.implement`, which needs a handler for every rpc."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any, NamedTuple

from .attempt import checked_handler
from .contract import AnyContract, CallContract
from .durations import Duration
from .errors import invalid
from .handling import HandlerOptions
from .router import RouterContract
from .shared_limit import SharedLimit, limit_for

__all__ = ["JobOptions", "JobResult", "Route", "methods", "routes"]


type JobResult[R] = R | Awaitable[R | None] | None
"""The return type of a job's handler, which may be an `async def` or a plain `def`."""


class JobOptions(HandlerOptions, total=False):
    """Options for one job type, which override those of `Worker.implement` key by key."""

    timeout: Duration | None
    """How long one call of the handler may take, or None for no limit."""
    group: str | None
    """The consumer group."""


class Route(NamedTuple):
    """The arguments for registering one job type with a worker."""

    contract: AnyContract
    handler: Callable[[Any], Any]
    options: JobOptions


def routes(
    router: RouterContract[Any, Any],
    handlers: object,
    common: JobOptions,
    overrides: Mapping[AnyContract, JobOptions],
    worker_limit: SharedLimit | None,
) -> list[Route]:
    """Pairs each job type with its handler and options. Raises if a handler or a job is missing."""
    jobs = router._jobs
    _require_handlers("jobs", jobs, handlers)
    if unknown := [repr(key) for key in overrides if key not in jobs.values()]:
        raise invalid(
            f"the keys of `jobs` must be contracts of the router's jobs, not {', '.join(unknown)}"
        )

    common = common.copy()
    limit = common.get("limit")
    if limit is None:
        size = common.pop("concurrency", None)
        if size is None:
            limit = worker_limit or limit_for("router", 1)
        else:
            limit = limit_for("router", size)

    found: list[Route] = []
    for name, contract in jobs.items():
        options: JobOptions = {**common, **overrides.get(contract, {})}
        options["limit"] = options.get("limit") or limit
        found.append(Route(contract, checked_handler(getattr(handlers, name)), options))
    return found


def methods(
    service: RouterContract[Any, Any], handlers: object
) -> list[tuple[CallContract[Any, Any], Callable[[Any], Any]]]:
    """Pairs each method of a service with its handler. A router of jobs has no methods."""
    contracts: dict[str, Any] = {
        name: contract for name, contract in service._jobs.items() if hasattr(contract, "reply")
    }
    _require_handlers("methods", contracts, handlers)
    return [(contract, getattr(handlers, name)) for name, contract in contracts.items()]


def _require_handlers(kind: str, names: Iterable[str], handlers: object) -> None:
    if isinstance(handlers, type):
        raise TypeError(f"pass an instance of {handlers.__name__}, not the class")
    if missing := [name for name in names if not callable(getattr(handlers, name, None))]:
        raise TypeError(f"these {kind} have no handler: {', '.join(missing)}")
