"""Spoils so many bytes of what each reader of evidence knows, and makes incidents of them, up to their causes.

python tests/fuzz/evidence.py                          # ten million bytes for each reader
python tests/fuzz/evidence.py --reader etcd --case 7   # one file again, with what it raises
"""

from __future__ import annotations

import argparse
import ast
import importlib.util
import io
import json
import random
import resource
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from spoiling import spoiled

from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import Pieces
from meshlab.incident.pipeline import gather
from meshlab.model import InputError
from meshlab.model.spec import reference

TESTS = Path(__file__).parents[1]
FILE = 100_000
"""Bytes of one spoiled file."""
LONGER = 1_000
"""Bytes by which a spoiled text may be longer: a token that stands 5,000 times would be most of what is counted."""


def _texts() -> Iterator[str]:
    """Gives every text that the tests of readers and of findings spell out, and the objects at their heads."""
    sys.path += [str(TESTS / folder) for folder in ("", "incident")]
    for folder in ("parse/parsers",):
        for path in sorted((TESTS / "incident" / folder).rglob("test_*.py")):
            nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
            yield from (n.value for n in nodes if isinstance(n, ast.Constant) and isinstance(n.value, str))
            spec = importlib.util.spec_from_file_location(f"sound_{path.stem}", path)
            assert spec is not None and spec.loader is not None
            module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
            spec.loader.exec_module(module)
            for name, value in vars(module).items():
                for one in (
                    (value if isinstance(value, (list, tuple)) else (value,)) if name.isupper() else ()
                ):
                    if isinstance(one, (str, dict)):
                        yield one if isinstance(one, str) else json.dumps(one, default=str, skipkeys=True)


@cache
def sound() -> dict[str, list[str]]:
    """Gives the texts that each reader takes."""
    found: dict[str, list[str]] = defaultdict(list)
    for text in dict.fromkeys(text for text in _texts() if len(text) > 20):
        pieces = Pieces(READERS).read(io.BytesIO(text.encode(errors="replace")))
        for reader in sorted({piece.reader for piece in pieces}):
            found[reader].append(text)
    return found


def file_of(reader: str, case: int, size: int = FILE) -> bytes:
    """Gives a file of one reader's texts, of which two in three are spoiled: rules need some that are not."""
    dice = random.Random(f"{reader}/{case}")
    data = bytearray()
    while len(data) < size:
        text = dice.choice(sound()[reader])
        one = spoiled(text, "json" if text[0] == "{" else "text", dice) if dice.random() < 2 / 3 else None
        if one is None or len(one) > len(text) + LONGER or b"\0\0" in one:
            one = text.encode(errors="replace")
        data += one.replace(b"\0", b"") + b"\n"
    return bytes(data)


def take(data: bytes) -> bool:
    """Makes an incident of a file; gives whether it was read."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "master-1.log").write_bytes(data)
        try:
            gather([Path(folder) / "master-1.log"], Path(folder) / "incident", topology=reference())
        except InputError:
            return False
        return True


def main() -> int:
    asked = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    asked.add_argument("--bytes", type=int, default=10_000_000)
    asked.add_argument("--reader", choices=[reader.name for reader in READERS])
    asked.add_argument("--case", type=int)
    given = asked.parse_args()
    if given.case is not None:
        print("read" if take(file_of(given.reader, given.case)) else "refused")
        return 0
    failed = 0
    for reader in [given.reader] if given.reader else [one.name for one in READERS]:
        read = case = 0
        slowest = 0.0
        while read < given.bytes and case < 2 * given.bytes / FILE + 10:
            data = file_of(reader, case)
            began = time.process_time()
            try:
                read += len(data) * take(data)
            except Exception:
                failed += 1
                print(f"--- --reader {reader!r} --case {case}\n{traceback.format_exc(-3)}", file=sys.stderr)
            case = case + 1
            slowest = max(slowest, time.process_time() - began)
        told = (
            f"{read:,} bytes of {len(sound()[reader])} texts in {case} files, the slowest in {slowest:.1f} s"
        )
        print(f"{reader}: {told}", flush=True)
    print(f"{failed} tracebacks; at most {resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024} MiB")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
