"""Tests that skip reasons come from `NEEDS`, are summarized after a run, and are limited in CI."""

from __future__ import annotations

import ast
import shutil
from pathlib import Path

import pytest

from support.needs import (
    IN_CI,
    MISSING_IN_CI,
    NEEDS,
    STRICT,
    find_forbidden_skips,
    format_skip_reason,
    summarize_skips,
)

TESTS = Path(__file__).parents[1]
SKIP_FUNCTIONS = {"pytest.skip", "pytest.importorskip", "pytest.mark.skip", "pytest.mark.skipif"}
pytest_plugins = ["pytester"]


def find_calls(tree: ast.AST) -> list[tuple[str, ast.Call]]:
    return [(ast.unparse(node.func), node) for node in ast.walk(tree) if isinstance(node, ast.Call)]


def find_unregistered_skips(tree: ast.AST) -> list[str]:
    """Return the skip calls whose reason does not come from `NEEDS`."""
    violations = []
    for name, call in find_calls(tree):
        reason = next((argument.value for argument in call.keywords if argument.arg == "reason"), None)
        is_registered = isinstance(reason, ast.Call) and ast.unparse(reason.func) in (
            "format_skip_reason",
            "needs.format_skip_reason",
        )
        if name in SKIP_FUNCTIONS and not (name == "pytest.mark.skipif" and is_registered):
            violations.append(f"line {call.lineno}: {ast.unparse(call)}")
    return violations


def find_required_dependencies(tree: ast.AST) -> set[str]:
    argument_index = {
        "format_skip_reason": 0,
        "needs.format_skip_reason": 0,
        "needs.skip": 0,
        "needs.package": 1,
    }
    arguments = [call.args[argument_index[name]] for name, call in find_calls(tree) if name in argument_index]
    return {str(argument.value) for argument in arguments if isinstance(argument, ast.Constant)}


@pytest.mark.long
def test_skip_reasons_match_registry() -> None:
    used = set(IN_CI.values())  # `require_program` skips for these
    for path in sorted(TESTS.rglob("*.py")):
        if path.name in ("needs.py", Path(__file__).name):
            continue
        tree = ast.parse(path.read_text(encoding="utf-8"))
        assert find_unregistered_skips(tree) == [], path
        used |= find_required_dependencies(tree)
    assert used == NEEDS.keys()


def test_unregistered_skip_is_detected() -> None:
    tree = ast.parse("pytest.skip('no talosctl')\n@pytest.mark.skipif(True, reason='none')\ndef test(): ...")
    assert len(find_unregistered_skips(tree)) == 2
    assert (
        find_unregistered_skips(ast.parse("pytest.mark.skipif(True, reason=format_skip_reason('Go'))")) == []
    )


def test_only_explained_skips_are_allowed_in_ci(monkeypatch) -> None:
    assert MISSING_IN_CI.keys() <= NEEDS.keys()
    forbidden = [format_skip_reason("a test cluster", "not root"), "odd"]
    reasons = [format_skip_reason("a real Omni"), *forbidden]
    monkeypatch.setenv(STRICT, "1")
    assert find_forbidden_skips(reasons) == forbidden
    monkeypatch.delenv(STRICT)
    assert find_forbidden_skips(reasons) == []


def test_skips_are_counted_by_dependency() -> None:
    reasons = [
        f"Skipped: {format_skip_reason('Go')}",
        *[f"Skipped: {format_skip_reason('SCRAM', 'none')}"] * 2,
        "Skipped: odd",
    ]
    assert summarize_skips(reasons) == (
        "4 skipped: 2 for want of SCRAM (apt install scram), 1 for want of ? (with reasons of their own), "
        "1 for want of Go (conda install -c conda-forge go)"
    )
    assert summarize_skips([]) == "nothing was skipped"


@pytest.mark.long
@pytest.mark.parametrize(("options", "strict"), [((), ""), (("-n", "2"), "1")], ids=["serial", "strict"])
def test_skip_is_summarized_and_fails_a_strict_run(pytester, monkeypatch, options, strict) -> None:
    monkeypatch.setenv(STRICT, strict)
    pytester.maketxtfile(slow="# none")
    pytester.makeconftest((TESTS / "conftest.py").read_text(encoding="utf-8"))
    shutil.copytree(TESTS / "support", pytester.path / "support")
    pytester.makepyfile(
        "from support import needs\ndef test_one(): needs.skip('SCRAM')\ndef test_two(): pass\n"
    )
    result = pytester.runpytest_subprocess("-q", "-p", "no:cacheprovider", *options)
    lines = result.outlines
    assert lines[-1].startswith("1 passed, 1 skipped"), lines
    assert "1 skipped: 1 for want of SCRAM (apt install scram)" in lines[-3:], lines
    assert result.ret == (pytest.ExitCode.TESTS_FAILED if strict else pytest.ExitCode.OK)
