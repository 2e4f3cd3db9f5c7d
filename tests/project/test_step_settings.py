"""Only an operation's class knows the keys of its step's settings. Other code asks the class, or the declaration."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from dataclasses import is_dataclass
from pathlib import Path

import pytest

from meshlab.provision.systems import table, verify, workloads

SOURCES = Path(__file__).parents[2] / "src" / "meshlab"
READERS_OF_THE_STORED_FORM = {
    "provision/plan/builder.py",
    "provision/plan/step.py",
    "provision/systems/interface.py",
    # It lists the stored keys and values to the user, whatever they are.
    "views/panels/components/step_preview.py",
}
# An operation's class may handle its own stored form in these.
CLASS_METHODS_THAT_CONVERT = {"from_step", "to_settings", "compare_with"}
# Only the files with such an attribute or keyword are parsed.
MAY_USE_SETTINGS = re.compile(r"settings\b(?:(?<=[._]settings)(?! import)|\s*=)")


def iter_reads(node: ast.AST, in_provision: bool) -> Iterator[int]:
    """Yield the lines that use the stored settings. Outside `provision`, other objects have `settings` too."""
    if isinstance(node, ast.FunctionDef) and node.name in CLASS_METHODS_THAT_CONVERT:
        return
    if isinstance(node, ast.Attribute) and node.attr in ("settings", "own_settings", "to_settings"):
        owner = ast.unparse(node.value).lower()
        may_be_step = in_provision or any(word in owner for word in ("step", "plan[", "operation"))
        if may_be_step and not owner.endswith("topology"):
            yield node.lineno
    if in_provision and isinstance(node, ast.keyword) and node.arg == "settings":
        yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from iter_reads(child, in_provision)


def test_no_other_code_uses_the_stored_settings():
    reads = []
    for path in sorted(SOURCES.rglob("*.py")):
        name, text = path.relative_to(SOURCES).as_posix(), path.read_text()
        if MAY_USE_SETTINGS.search(text) and name not in READERS_OF_THE_STORED_FORM:
            reads += [f"{name}:{line}" for line in iter_reads(ast.parse(text), name.startswith("provision/"))]
    assert reads == []


@pytest.mark.parametrize(
    ("code", "in_provision", "is_read"),
    [
        ('self.settings["node"]', True, True),
        ('replace(step, settings={"node": node})', True, True),
        ('plan[name].settings.get("node")', False, True),
        ("builder.topology.settings", True, False),
        ("clients.settings", False, False),
    ],
)
def test_the_lint_tells_a_step_from_other_objects(code, in_provision, is_read):
    assert bool(list(iter_reads(ast.parse(code), in_provision))) == is_read


def test_every_operation_has_typed_fields():
    systems = (*table.SYSTEMS, verify.SYSTEM, workloads.SYSTEM)
    operations = [operation for system in systems for operation in system.operations]
    assert [operation.name for operation in operations if not is_dataclass(operation)] == []
