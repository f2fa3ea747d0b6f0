"""The application that a client reports when a launcher runs it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

import qwerq

PROGRAM = """
from qwerq.identity import program
print(program().name, program().application)
"""

PROJECT = '[project]\nname = "storefront"\n'


def identity(root: Path, files: dict[str, str], *arguments: str, **variables: str) -> list[str]:
    """Runs Python in `root/app`, and returns the client's name and application."""
    launcher = {
        "venv/bin/serve": "import serve.__main__",
        "venv/site-packages/serve/__init__.py": "",
        "venv/site-packages/serve/__main__.py": "import sys; __import__(sys.argv[1])",
    }
    for name, text in (launcher | files).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)

    paths = [root / "app", root / "venv/site-packages", Path(qwerq.__file__).parents[1]]
    environment = {"PYTHONPATH": os.pathsep.join(map(str, paths)), "OTEL_SERVICE_NAME": ""}
    output = subprocess.check_output(
        [sys.executable, *arguments],
        cwd=root / "app",
        env=os.environ | environment | variables,
        text=True,
    )
    return output.split()


@pytest.mark.parametrize("launcher", [["../venv/bin/serve"], ["-m", "serve"]])
def test_a_launched_package_is_the_application(tmp_path: Path, launcher: list[str]) -> None:
    files = {"app/shop/wsgi.py": "import helpers", "app/helpers.py": PROGRAM}
    assert identity(tmp_path, files, *launcher, "shop.wsgi") == ["serve", "shop"]


@pytest.mark.parametrize("folder", ["app", "venv/site-packages"])
def test_the_project_names_a_launched_application(tmp_path: Path, folder: str) -> None:
    files = {f"{folder}/main.py": PROGRAM, "app/pyproject.toml": PROJECT}
    assert identity(tmp_path, files, "../venv/bin/serve", "main") == ["serve", "storefront"]


def test_a_program_without_a_launcher_has_no_application(tmp_path: Path) -> None:
    files = {"app/worker.py": "import helpers", "app/helpers.py": PROGRAM}
    assert identity(tmp_path, files, "worker.py") == ["worker"]


def test_a_chosen_name_needs_no_application(tmp_path: Path) -> None:
    files = {"app/main.py": PROGRAM}
    found = identity(tmp_path, files, "-m", "serve", "main", OTEL_SERVICE_NAME="billing")
    assert found == ["billing"]
