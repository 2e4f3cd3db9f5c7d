"""Mutation testing: inject one defect at a time into a copy of `provision/` and run the tests.

    python scripts/mutants.py known [PREFIX ...] # those in tests/provision/mutants/, each with its own test
    python scripts/mutants.py drawn COUNT [SEED] # score random mutations of the journal, guard and executor
    python scripts/mutants.py check              # check that the known mutants still apply; runs no tests

Exits with 1 if a known mutant does not apply or survives. The working tree is not modified.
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
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

ROOT = Path(__file__).resolve().parent.parent
PACKAGE_DIR = Path("src/meshlab/provision")
TESTS = Path("tests/provision")
KNOWN_MUTANTS = ROOT / TESTS / "mutants"
TEST_TIMEOUT_S = 60
"""A test that times out counts as having detected the mutant."""
_GUARD_TESTS = (
    "guard/test_guard.py",
    "guard/test_gate.py",
    "guard/test_guard_messages.py",
    "guard/test_guard_every_plan.py",
    "guard/test_risk.py",
    "guard/test_brute_force.py",
)
_RUN_TESTS = (
    "run/test_attempt.py",
    "run/test_resolve.py",
    "run/test_executor.py",
    "guard/test_guard_every_plan.py",
    "run/test_crash.py",
)
_JOURNAL_TESTS = (
    "state/test_journal.py",
    "state/test_damaged_state.py",
    "run/test_executor.py",
    "state/test_journal_chain.py",
)
TESTS_BY_SOURCE = {
    "state/journal.py": _JOURNAL_TESTS,
    **{
        f"guard/{name}.py": _GUARD_TESTS
        for name in ("plan_evaluation", "gate", "guard", "membership", "rule")
    },
    **{f"run/{name}.py": _RUN_TESTS for name in ("attempt", "executor", "resolve")},
}
"""The files to mutate randomly, and the tests to run for each."""
_SWAPS: dict[type, type] = {
    **{ast.Eq: ast.NotEq, ast.Lt: ast.LtE, ast.Gt: ast.GtE, ast.Is: ast.IsNot, ast.In: ast.NotIn},
    **{ast.And: ast.Or, ast.Add: ast.Sub, ast.BitAnd: ast.BitOr},
}
_SWAPS |= {new: old for old, new in _SWAPS.items()}


@dataclass(frozen=True)
class Mutant:
    """A mutated file of `provision/`, and the tests that should detect it. Long ones count unless it `is_quick`."""

    name: str
    file: str
    text: str
    tests: tuple[str, ...]
    is_quick: bool = True


def _read_known_rows() -> Iterator[tuple[str, dict[str, str]]]:
    """Yield each known mutant's row, with a name such as ``runner/spent-token-reused``."""
    for path in sorted(KNOWN_MUTANTS.glob("*.toml")):
        for name, row in tomllib.loads(path.read_text()).items():
            yield f"{path.stem}/{name}", row


def load_known_mutants() -> Iterator[Mutant]:
    """Yield the mutants of the files in `KNOWN_MUTANTS`. Exit if one no longer applies."""
    for name, row in _read_known_rows():
        text = (ROOT / PACKAGE_DIR / row["file"]).read_text()
        file, _, test = row["test"].partition("::")
        if (
            text.count(row["old"]) != 1
            or f"def {test.partition('[')[0]}(" not in (ROOT / TESTS / file).read_text()
        ):
            sys.exit(f"{name} does not fit {row['file']} or {file} any more")
        mutated = text.replace(row["old"], row["new"])
        yield Mutant(name, row["file"], mutated, (row["test"],), is_quick=not name.startswith("runner/"))


def _mutate_node(node: ast.AST) -> Iterator[ast.AST]:
    """Yield replacements for a node: a swapped operator, a negation or ``pass``."""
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


def generate_mutants() -> Iterator[Mutant]:
    """Yield every single-node mutation of the function bodies in `TESTS_BY_SOURCE`."""
    for file, tests in TESTS_BY_SOURCE.items():
        text = (ROOT / PACKAGE_DIR / file).read_bytes()
        line_offsets = [0]
        for line in text.splitlines(keepends=True):
            line_offsets.append(line_offsets[-1] + len(line))
        functions = (
            function for function in ast.walk(ast.parse(text)) if isinstance(function, ast.FunctionDef)
        )
        nodes = {
            id(node): node
            for function in functions
            for statement in function.body
            for node in ast.walk(statement)
        }
        for node in nodes.values():
            for change in _mutate_node(node):
                assert isinstance(node, (ast.expr, ast.stmt)) and node.end_lineno and node.end_col_offset
                begin = line_offsets[node.lineno - 1] + node.col_offset
                end = line_offsets[node.end_lineno - 1] + node.end_col_offset
                new = ast.unparse(change) if isinstance(change, ast.stmt) else f"({ast.unparse(change)})"
                name = f"{file}:{node.lineno}: {ast.unparse(node)[:70]} -> {new[:70]}"
                yield Mutant(name, file, (text[:begin] + new.encode() + text[end:]).decode(), tests)


def run_tests(mutant: Mutant, copy: Path) -> str:
    """Test a mutant. Return "found" on a failure, "hangs" on a timeout, or "" if it survives."""
    file = copy / PACKAGE_DIR / mutant.file
    original = file.read_text()
    file.write_text(mutant.text)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-qx",
        "-p",
        "no:cacheprovider",
        f"--timeout={TEST_TIMEOUT_S}",
        f"--basetemp={copy / 'state'}",
        *(("-m", "not long") if mutant.is_quick else ()),
    ]
    env = os.environ | {"PYTHONPATH": str(copy / "src"), "PYTHONDONTWRITEBYTECODE": ""}
    try:
        shutil.rmtree(file.with_name("__pycache__"), ignore_errors=True)
        tests = [str(TESTS / test) for test in mutant.tests]
        result = subprocess.run(
            [*command, *tests], cwd=ROOT, env=env, capture_output=True, text=True, check=False
        )
    finally:
        _kill_runners(copy)
        file.write_text(original)
        shutil.rmtree(file.with_name("__pycache__"), ignore_errors=True)
    if result.returncode not in (0, 1):
        sys.exit(f"{mutant.name}: the tests did not run\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
    if result.returncode == 0:
        return ""
    return "hangs" if "+ Timeout +" in result.stdout else "found"


def _kill_runners(copy: Path) -> None:
    """Kill leftover runners. They outlive their parent, and a mutated one may never exit."""
    for process in psutil.process_iter(["cmdline"]):
        if any(word.startswith(str(copy / "state")) for word in process.info["cmdline"] or ()):
            with suppress(psutil.NoSuchProcess):
                process.kill()


def _require_passing_tests(mutants: list[Mutant], copy: Path) -> None:
    """Exit if a test fails without any defect, because it would then seem to find each one."""
    tests = tuple(dict.fromkeys(test for mutant in mutants for test in mutant.tests))
    file = mutants[0].file
    is_quick = all(mutant.is_quick for mutant in mutants)
    if run_tests(Mutant("no defect", file, (copy / PACKAGE_DIR / file).read_text(), tests, is_quick), copy):
        sys.exit(f"one of these tests fails without any defect: {' '.join(tests)}")


def main(command: str = "check", *arguments: str) -> int:
    if command == "drawn":
        all_mutants = list(generate_mutants())
        chosen = random.Random(int(arguments[1]) if arguments[1:] else 1).sample(
            all_mutants, min(int(arguments[0]), len(all_mutants))
        )
        print(f"{len(chosen)} of {len(all_mutants)} changes")
    else:
        chosen = [mutant for mutant in load_known_mutants() if mutant.name.startswith(arguments or "")]
    if command == "check":
        print(f"{len(chosen)} known failures fit, {len(list(generate_mutants()))} changes can be drawn")
        return 0
    caught = 0
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(ROOT / "src", Path(folder, "src"))
        for name in ("data", "pods"):
            Path(folder, name).symlink_to(ROOT / name)
        _require_passing_tests(chosen, Path(folder))
        for mutant in chosen:
            outcome = run_tests(mutant, Path(folder))
            caught += bool(outcome)
            print(f"{outcome or 'NOT FOUND':9} {mutant.name}", flush=True)
    print(f"{caught} of {len(chosen)} found")
    return int(command == "known" and caught < len(chosen))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
