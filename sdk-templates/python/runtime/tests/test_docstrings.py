"""Type-checks the examples in the package's docstrings."""

import ast
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

RUNTIME = Path(__file__).parents[1]


def examples() -> Iterator[tuple[str, str]]:
    """Yields the name of each documented item and the indented code after its `Example::`."""
    for path in sorted((RUNTIME / "qwerq").glob("*.py")):
        for node in ast.walk(ast.parse(path.read_text("utf-8"))):
            if isinstance(node, (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)):
                _, _, code = (ast.get_docstring(node) or "").partition("Example::")
                if code:
                    yield f"{path.stem}_{getattr(node, 'name', 'module')}", code


def test_examples_pass_mypy(tmp_path: Path) -> None:
    found = list(examples())
    assert {"client_connect", "sync_SyncClient", "worker_Worker"} <= {name for name, _ in found}

    source = "import qwerq\nfrom qwerq import testing\n"
    for name, code in found:
        source += f"async def {name}(client: qwerq.Client) -> None:{code}\n"
    program = tmp_path / "examples.py"
    program.write_text(source, "utf-8")

    command = [sys.executable, "-m", "mypy", "--pretty", f"--cache-dir={tmp_path}", str(program)]
    checked = subprocess.run(command, cwd=RUNTIME, capture_output=True, text=True)
    assert checked.returncode == 0, checked.stdout + checked.stderr
