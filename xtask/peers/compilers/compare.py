"""Times `qwer-q gen` and buf on the same .proto files, and prints a Markdown table.

`cargo xtask peers` runs this script. It also works alone, with npm and Go on the PATH:

    python3 xtask/peers/compilers/compare.py target/release/qwer-q
"""

import argparse
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

BUF = "1.76.0"
NPM_PACKAGES = [
    f"@bufbuild/buf@{BUF}",
    "@bufbuild/protoc-gen-es@2.17.0",
    "google-proto-files@5.0.3",
]
PROTOC_GEN_GO = "google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.12"

DIALOGFLOW = "google/cloud/dialogflow/v2"


@dataclass
class Load:
    """One row of the table."""

    name: str
    protos: Path
    gen_flags: list[str]
    buf_arguments: list[str]


def run(command: list[str], folder: Path) -> float:
    """Runs a command in `folder`, and returns its duration in seconds. Exits if it fails."""
    started = time.perf_counter()
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"{command[0]} failed:\n{result.stdout}{result.stderr}")
    return time.perf_counter() - started


def install(tools: Path) -> None:
    """Installs buf, its plugins and Google's schemas, unless these versions are there."""
    versions = "\n".join([*NPM_PACKAGES, PROTOC_GEN_GO])
    marker = tools / "complete"
    if marker.exists() and marker.read_text() == versions:
        return

    tools.mkdir(parents=True, exist_ok=True)
    run(["npm", "install", "--prefix", ".", "--ignore-scripts", *NPM_PACKAGES], tools)
    os.environ["GOBIN"] = str(tools)
    run(["go", "install", PROTOC_GEN_GO], tools)
    marker.write_text(versions)


def write_dialogflow(corpus: Path, folder: Path, copies: int) -> Path:
    """Writes copies of Dialogflow in separate packages, its imports, and a queue for each rpc."""
    texts: dict[str, str] = {}
    pending = [f"{DIALOGFLOW}/{file.name}" for file in (corpus / DIALOGFLOW).glob("*.proto")]
    while pending:
        name = pending.pop()
        if name not in texts and not name.startswith("google/protobuf/"):
            texts[name] = (corpus / name).read_text(encoding="utf-8")
            pending += re.findall(r'^import "(.+)";', texts[name], re.MULTILINE)

    config = ""
    for copy in range(copies):
        package = f"dialogflow{copy or ''}"
        for name, text in sorted(texts.items()):
            path = folder / name.replace("dialogflow", package)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text.replace("dialogflow", package), encoding="utf-8")
            if name.startswith(DIALOGFLOW):
                for service in re.findall(r"^service (\w+)", text, re.MULTILINE):
                    config += f'[[queue]]\nname = "{service.lower()}{copy or ""}"\n'
                    config += f'service = "google.cloud.{package}.v2.{service}"\n'
    (folder / "qwerq.toml").write_text(config)
    return folder


def write_messages(folder: Path, count: int) -> Path:
    """Writes one file of messages with ten fields. Each field has a custom option."""
    lines = [
        'syntax = "proto3";',
        "package large.v1;",
        'import "google/protobuf/descriptor.proto";',
        "extend google.protobuf.FieldOptions { string label = 50000; }",
    ]
    for message in range(count):
        lines.append(f"message Message{message} {{")
        for number, kind in enumerate(["string", "int64", "bool", "double", "bytes"] * 2, 1):
            lines.append(f'  {kind} field_{message}_{number} = {number} [(label) = "a label"];')
        lines.append("}")

    folder.mkdir()
    (folder / "large.proto").write_text("\n".join(lines))
    config = '[[queue]]\nname = "large"\nmessage = "large.v1.Message0"\n'
    (folder / "qwerq.toml").write_text(config)
    return folder


def buf_generate(plugin: Path, options: list[str]) -> list[str]:
    """Returns the arguments with which buf runs a local plugin."""
    # One process for all directories is faster than buf's default of one for each.
    entry = {"local": str(plugin), "out": "out", "opt": options, "strategy": "all"}
    return ["generate", "--template", json.dumps({"version": "v2", "plugins": [entry]})]


def write_loads(tools: Path, work: Path) -> list[Load]:
    """Writes the schemas into `work`, and returns the loads."""
    corpus = tools / "node_modules/google-proto-files"
    dialogflow = write_dialogflow(corpus, work / "dialogflow", 1)
    tenfold = write_dialogflow(corpus, work / "tenfold", 10)
    messages = write_messages(work / "messages", 3500)

    gen_go = ["--lang", "go", "--go-module", "example.com/queues"]
    buf_go = buf_generate(tools / "protoc-gen-go", [])
    buf_typescript = buf_generate(tools / "node_modules/.bin/protoc-gen-es", ["target=ts"])
    return [
        Load("Dialogflow to Go", dialogflow, gen_go, buf_go),
        Load("ten copies of Dialogflow to Go", tenfold, gen_go, buf_go),
        Load("Dialogflow to TypeScript", dialogflow, ["--lang", "typescript"], buf_typescript),
        Load("3,500 messages to Rust; buf only parses", messages, ["--lang", "rust"], ["build"]),
    ]


def measure(commands: list[list[str]], work: Path, rounds: int) -> list[float]:
    """Runs the commands in turns, each without earlier output, and returns their median times."""
    seconds: list[list[float]] = [[] for _ in commands]
    for _ in range(rounds):
        for index, command in enumerate(commands):
            shutil.rmtree(work / "out", ignore_errors=True)
            seconds[index].append(run(command, work))
    return [statistics.median(times) for times in seconds]


def main() -> None:
    """Prints the table."""
    default_tools = Path(__file__).resolve().parents[3] / "target/peers/compilers"
    parser = argparse.ArgumentParser(description="Times `qwer-q gen` and buf.")
    parser.add_argument("binary", type=Path, help="the qwer-q to measure")
    parser.add_argument("--rounds", type=int, default=3, help="how often each load runs")
    parser.add_argument("--tools", type=Path, default=default_tools, help="where to install buf")
    args = parser.parse_args()
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")

    tools = args.tools.resolve()
    install(tools)
    # The launcher in node_modules/.bin would add Node's startup to buf's time.
    buf = next(tools.glob("node_modules/@bufbuild/buf-*/bin/buf"))
    gen = [str(args.binary.resolve()), "gen", "--out", "out"]

    print(f"| from `.proto` files | `qwer-q gen` | buf {BUF} | ratio |\n|---|--:|--:|--:|")
    with tempfile.TemporaryDirectory() as work:
        for load in write_loads(tools, Path(work)):
            commands = [
                [*gen, *load.gen_flags, "--from", str(load.protos)],
                [str(buf), *load.buf_arguments, str(load.protos)],
            ]
            ours, theirs = measure(commands, Path(work), args.rounds)
            print(f"| {load.name} | {ours:.2f} s | {theirs:.2f} s | {ours / theirs:.2f} |")


if __name__ == "__main__":
    main()
