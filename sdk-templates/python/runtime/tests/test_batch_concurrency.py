"""The concurrency that older brokers get. The shared suite has the rule for current ones."""

import pytest

from qwerq.subscription import batch_concurrency
from qwerq.wire import Consume


@pytest.mark.parametrize(
    ("version", "expected"),
    [("0.1.4", 2), ("0.1.5", 2), ("0.1.6", 200), ("0.1.10", 200), ("1.0.0", 200)],
)
def test_only_old_brokers_get_the_concurrency_in_batches(version: str, expected: int) -> None:
    assert batch_concurrency(Consume(concurrency=2, batch_size=100), version) == expected
