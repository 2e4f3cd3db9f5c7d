"""Plants defects in a copy of `provision/`, one at a time, and says whether the tests find them.

    python scripts/mutants.py known [NAME ...]   # failures that other tools have had; each has its one test
    python scripts/mutants.py drawn COUNT [SEED] # small changes by chance in journal, guard and executor: a score
    python scripts/mutants.py check              # does each known one still fit the code? runs no test

Exit code 1 where a known one does not fit or is not found. Nothing in the working tree is changed.
"""

from __future__ import annotations

import ast
import os
import random
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import psutil

ROOT = Path(__file__).resolve().parent.parent
ROOM = Path("src/meshlab/provision")
TESTS = Path("tests/provision")
KNOWN = ROOT / TESTS / "mutants.toml"
HANGS_S = 60
"""Tests that take longer than this with a mutant have found it: they would not end."""
_GUARD = (
    "guard/test_guard.py",
    "guard/test_gate.py",
    "guard/test_guards_words.py",
    "guard/test_guard_every_plan.py",
    "guard/test_risk.py",
    "guard/test_brute_force.py",
)
_RUN = (
    "run/test_attempt.py",
    "run/test_resolve.py",
    "run/test_executor.py",
    "guard/test_guard_every_plan.py",
    "run/test_crash.py",
)
_JOURNAL = (
    "state/test_journal.py",
    "state/test_damaged_state.py",
    "run/test_executor.py",
    "state/test_journal_chain.py",
)
SCORED = {
    "state/journal.py": _JOURNAL,
    **{f"guard/{name}.py": _GUARD for name in ("case", "course", "gate", "guard", "membership", "rule")},
    **{f"run/{name}.py": _RUN for name in ("attempt", "executor", "resolve")},
}
"""The files that are scored, each with the tests that are asked."""
_SWAPS: dict[type, type] = {
    **{ast.Eq: ast.NotEq, ast.Lt: ast.LtE, ast.Gt: ast.GtE, ast.Is: ast.IsNot, ast.In: ast.NotIn},
    **{ast.And: ast.Or, ast.Add: ast.Sub, ast.BitAnd: ast.BitOr},
}
_SWAPS |= {new: old for old, new in _SWAPS.items()}


@dataclass(frozen=True)
class Mutant:
    """One file of `provision/` with a defect, and the tests that are to find it."""

    name: str
    file: str
    text: str
    tests: tuple[str, ...]


def known() -> Iterator[Mutant]:
    """Gives the failures of the table; ends the program where one does not fit."""
    for name, row in tomllib.loads(KNOWN.read_text()).items():
        text = (ROOT / ROOM / row["file"]).read_text()
        file, _, test = row["test"].partition("::")
        if (
            text.count(row["old"]) != 1
            or f"def {test.partition('[')[0]}(" not in (ROOT / TESTS / file).read_text()
        ):
            sys.exit(f"{name} does not fit {row['file']} or {file} any more")
        yield Mutant(name, row["file"], text.replace(row["old"], row["new"]), (row["test"],))


def _changes(node: ast.AST) -> Iterator[ast.AST]:
    """Gives what may stand in a node's place: another operator, the opposite, nothing."""
    match node:
        case ast.Compare(left, [op], others) if type(op) in _SWAPS:
            yield ast.Compare(left, [_SWAPS[type(op)]()], others)
        case ast.BoolOp(op, values):
            yield ast.BoolOp(_SWAPS[type(op)](), values)
        case ast.BinOp(left, op, right) if type(op) in _SWAPS:
            yield ast.BinOp(left, _SWAPS[type(op)](), right)
        case ast.UnaryOp(ast.Not(), operand):
            yield operand
        case ast.Constant(bool(value)):
            yield ast.Constant(not value)
        case ast.Expr(ast.Call()) | ast.Raise() | ast.AugAssign():
            yield ast.Pass()


def possible() -> Iterator[Mutant]:
    """Gives every small change in the bodies of the functions that are scored."""
    for file, tests in SCORED.items():
        text = (ROOT / ROOM / file).read_bytes()
        starts = [0]
        for line in text.splitlines(keepends=True):
            starts.append(starts[-1] + len(line))
        functions = (one for one in ast.walk(ast.parse(text)) if isinstance(one, ast.FunctionDef))
        nodes = {id(node): node for one in functions for part in one.body for node in ast.walk(part)}
        for node in nodes.values():
            for change in _changes(node):
                assert isinstance(node, (ast.expr, ast.stmt)) and node.end_lineno and node.end_col_offset
                begin = starts[node.lineno - 1] + node.col_offset
                end = starts[node.end_lineno - 1] + node.end_col_offset
                new = ast.unparse(change) if isinstance(change, ast.stmt) else f"({ast.unparse(change)})"
                name = f"{file}:{node.lineno}: {ast.unparse(node)[:70]} -> {new[:70]}"
                yield Mutant(name, file, (text[:begin] + new.encode() + text[end:]).decode(), tests)


def found(mutant: Mutant, copy: Path, marks: Sequence[str] = ()) -> str:
    """Says how the tests find it: one fails, or hangs. Nothing where they pass."""
    file = copy / ROOM / mutant.file
    before = file.read_text()
    file.write_text(mutant.text)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-qx",
        "-p",
        "no:cacheprovider",
        f"--timeout={HANGS_S}",
        f"--basetemp={copy / 'state'}",
        *marks,
    ]
    env = os.environ | {"PYTHONPATH": str(copy / "src"), "PYTHONDONTWRITEBYTECODE": ""}
    try:
        shutil.rmtree(file.with_name("__pycache__"), ignore_errors=True)
        tests = [str(TESTS / one) for one in mutant.tests]
        done = subprocess.run(
            [*command, *tests], cwd=ROOT, env=env, capture_output=True, text=True, check=False
        )
    finally:
        _end_runners(copy)
        file.write_text(before)
        shutil.rmtree(file.with_name("__pycache__"), ignore_errors=True)
    if done.returncode not in (0, 1):
        sys.exit(f"{mutant.name}: the tests did not run\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return "" if done.returncode == 0 else "hangs" if "+ Timeout +" in done.stdout else "found"


def _end_runners(copy: Path) -> None:
    """A runner outlives who started it, and with a defect it may spin for ever."""
    for process in psutil.process_iter(["cmdline"]):
        if any(word.startswith(str(copy / "state")) for word in process.info["cmdline"] or ()):
            with suppress(psutil.NoSuchProcess):
                process.kill()


def main(what: str = "check", *more: str) -> int:
    """Runs one of the three commands."""
    if what == "drawn":
        every = list(possible())
        chosen = random.Random(int(more[1]) if more[1:] else 1).sample(every, min(int(more[0]), len(every)))
        print(f"{len(chosen)} of {len(every)} changes")
    else:
        chosen = [one for one in known() if not more or one.name in more]
    if what == "check":
        print(f"{len(chosen)} known failures fit, {len(list(possible()))} changes can be drawn")
        return 0
    caught = 0
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(ROOT / "src", Path(folder, "src"))
        Path(folder, "data").symlink_to(ROOT / "data")
        marks = ("-m", "not long") if what == "drawn" else ()
        for one in {mutant.tests: mutant for mutant in chosen}.values():
            if found(replace(one, text=(ROOT / ROOM / one.file).read_text()), Path(folder), marks):
                sys.exit(f"{', '.join(one.tests)}: red without any defect")
        for mutant in chosen:
            caught += bool(seen := found(mutant, Path(folder), marks))
            print(f"{seen or 'NOT FOUND':9} {mutant.name}", flush=True)
    print(f"{caught} of {len(chosen)} found")
    return int(what == "known" and caught < len(chosen))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
