"""Hooks for today's tests and for those of the last release, which bring their own `tests/`."""

import gc


def pytest_collection_finish() -> None:
    """Exempts pytest's own objects from the garbage collection that follows most tests."""
    gc.freeze()
