"""Fuzz each log parser by running mutated samples through the full incident pipeline.

python tests/fuzz/evidence.py                          # ten million bytes per parser
python tests/fuzz/evidence.py --reader etcd --case 7   # reproduce one case with its traceback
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

from mutators import mutate

from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser
from meshlab.incident.pipeline import analyse_files
from meshlab.model import InputError
from meshlab.model.spec import reference

TESTS = Path(__file__).parents[1]
FILE_SIZE_BYTES = 100_000
MAX_GROWTH_BYTES = 1_000
"""Limit on a mutated sample's growth, so that a token repeated 5,000 times cannot dominate the byte count."""


def _extract_samples() -> Iterator[str]:
    """Yield the string literals and module-level constants of the parser and detector tests."""
    sys.path += [str(TESTS / folder) for folder in ("", "incident")]
    for folder in ("parse/parsers", "detect"):
        for path in sorted((TESTS / "incident" / folder).rglob("test_*.py")):
            nodes = ast.walk(ast.parse(path.read_text(encoding="utf-8")))
            yield from (n.value for n in nodes if isinstance(n, ast.Constant) and isinstance(n.value, str))
            spec = importlib.util.spec_from_file_location(f"sound_{path.stem}", path)
            assert spec is not None and spec.loader is not None
            module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
            spec.loader.exec_module(module)
            for name, value in vars(module).items():
                if not name.isupper():
                    continue
                items = value if isinstance(value, (list, tuple)) else (value,)
                for sample in items:
                    if isinstance(sample, (str, dict)):
                        yield (
                            sample
                            if isinstance(sample, str)
                            else json.dumps(sample, default=str, skipkeys=True)
                        )


@cache
def collect_valid_samples() -> dict[str, list[str]]:
    """Return the samples that each parser recognizes."""
    samples: dict[str, list[str]] = defaultdict(list)
    for text in dict.fromkeys(text for text in _extract_samples() if len(text) > 20):
        pieces = FileParser(READERS).read(io.BytesIO(text.encode(errors="replace")))
        for reader in sorted({piece.reader for piece in pieces}):
            samples[reader].append(text)
    return samples


def generate_file(reader: str, case: int, size: int = FILE_SIZE_BYTES) -> bytes:
    """Return a file of one parser's samples. A third stay unmutated, so that detection rules still fire."""
    rng = random.Random(f"{reader}/{case}")
    data = bytearray()
    while len(data) < size:
        text = rng.choice(collect_valid_samples()[reader])
        sample = mutate(text, "json" if text[0] == "{" else "text", rng) if rng.random() < 2 / 3 else None
        if sample is None or len(sample) > len(text) + MAX_GROWTH_BYTES or b"\0\0" in sample:
            sample = text.encode(errors="replace")
        data += sample.replace(b"\0", b"") + b"\n"
    return bytes(data)


def ingest(data: bytes) -> bool:
    """Build an incident from a file and return whether the file was accepted."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "master-1.log").write_bytes(data)
        try:
            analyse_files([Path(folder) / "master-1.log"], Path(folder) / "incident", topology=reference())
        except InputError:
            return False
        return True


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--bytes", type=int, default=10_000_000)
    parser.add_argument("--reader", choices=[reader.name for reader in READERS])
    parser.add_argument("--case", type=int)
    options = parser.parse_args()
    if options.case is not None:
        print("read" if ingest(generate_file(options.reader, options.case)) else "refused")
        return 0
    failed = 0
    for reader in [options.reader] if options.reader else [log_parser.name for log_parser in READERS]:
        read = case = 0
        slowest = 0.0
        while read < options.bytes and case < 2 * options.bytes / FILE_SIZE_BYTES + 10:
            data = generate_file(reader, case)
            began = time.process_time()
            try:
                read += len(data) * ingest(data)
            except Exception:
                failed += 1
                print(f"--- --reader {reader!r} --case {case}\n{traceback.format_exc(-3)}", file=sys.stderr)
            case = case + 1
            slowest = max(slowest, time.process_time() - began)
        summary = (
            f"{read:,} bytes of {len(collect_valid_samples()[reader])} texts in {case} files, "
            f"the slowest in {slowest:.1f} s"
        )
        print(f"{reader}: {summary}", flush=True)
    print(f"{failed} tracebacks; at most {resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024} MiB")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
