"""Annotations are evaluated on demand, so each name in them must exist at run time."""

import inspect
import subprocess
import sys
from pathlib import Path
from typing import get_type_hints

import pytest

import qwerq
from qwerq import testing

CLASSES = [
    exported
    for module in (qwerq, testing)
    for name in module.__all__
    if isinstance(exported := getattr(module, name), type)
]


@pytest.mark.parametrize("kind", CLASSES)
def test_the_annotations_of_a_public_class_can_be_evaluated(kind: type) -> None:
    get_type_hints(kind)
    for _, method in inspect.getmembers(kind, inspect.isfunction):
        inspect.signature(method)


def test_importing_the_client_does_not_load_multiprocessing() -> None:
    program = "import sys, qwerq; assert 'multiprocessing' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], cwd=Path(__file__).parents[1], check=True)
