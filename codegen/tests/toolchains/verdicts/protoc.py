"""Reads inputs from the standard input, a JSON object of names and texts a line, and gives the
descriptor set that protoc makes of each.

Files land in the folder that is the first argument; more arguments are for protoc. One process
compiles all of them: protoc is a library here.
"""

import json
import os
import pathlib
import sys

from grpc_tools import protoc

folder = pathlib.Path(sys.argv[1])
well_known = pathlib.Path(protoc.__file__).parent / "_proto"
# What protoc says is of no interest, only that it says it.
os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
written = {}
for line in sys.stdin:
    for name, text in json.loads(line).items():
        # What is imported is the same each time.
        if written.get(name) != text:
            path = folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(text.encode())
            written[name] = text
    out = folder / "set.binpb"
    code = protoc.main(
        [
            "protoc",
            f"-I{folder}",
            f"-I{well_known}",
            "--include_imports",
            f"-o{out}",
            *sys.argv[2:],
            "m.proto",
        ]
    )
    print(json.dumps(list(out.read_bytes()) if code == 0 else None), flush=True)
