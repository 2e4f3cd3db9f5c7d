"""Register and run the extension examples in docs/contributing.md."""

from __future__ import annotations

import importlib
import re
import runpy
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from meshlab.importers import table as notations
from meshlab.incident.parse.parsers.table import READERS
from meshlab.model.parsing import parse_yaml, plain
from meshlab.provision import bringup
from meshlab.provision.plan.draft import Draft
from meshlab.provision.systems import operations
from meshlab.provision.systems.kubernetes.steps import kubernetes_steps
from meshlab.review import table as rules
from meshlab.simulate.scenario import file as scenario_file
from meshlab.simulate.scenario.kinds import table as kinds

ROOT = Path(__file__).parents[3]
TEXT = (ROOT / "docs" / "contributing.md").read_text(encoding="utf-8")


def blocks(heading: str) -> list[dict[str, Any]]:
    """Execute each Python block under a heading and return the namespaces."""
    section = TEXT.split(f"### {heading}\n")[1].split("\n### ")[0]
    namespaces = []
    for text in re.findall(r"```python\n(.*?)```", section, re.DOTALL):
        namespace: dict[str, Any] = {"__name__": "example"}
        exec(compile(text, heading, "exec"), namespace)
        namespaces.append(namespace)
    return namespaces


@pytest.fixture
def isolate(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    example, example_test = blocks("Add a fault")
    monkeypatch.setitem(kinds.KINDS, "isolate", example["Isolate"]())
    # The parser reads KINDS on import. Use a copy: a reload would replace exceptions that other modules catch.
    example_test["parse_scenario"] = runpy.run_path(scenario_file.__file__)["parse_scenario"]
    return example_test


def test_a_kind_of_fault_is_its_file_and_a_line_in_the_table(isolate: dict[str, Any]) -> None:
    isolate["test_isolating_one_voter_keeps_quorum"]()


def test_a_notation_is_its_file_and_a_line_in_the_table(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    example, example_test = blocks("Add an importer")
    monkeypatch.setattr(notations, "IMPORTERS", (example["Hosts"](), *notations.IMPORTERS))
    example_test["test_a_list_of_hosts_gives_machines"](tmp_path)


def test_a_rule_is_its_file_a_line_in_the_table_and_two_examples(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(ROOT / "tests" / "review"))
    examples = importlib.import_module("examples")
    [rule] = blocks("Add a review rule")
    module = ModuleType("meshlab.review.quorum.behind_one_switch")
    vars(module).update(rule)
    monkeypatch.setattr(rules, "RULES", (*rules.RULES, module))
    [example] = parse_yaml(re.findall(r"```yaml\n(behind.*?)```", TEXT, re.DOTALL)[0], "example").values()
    findings = {key: rules.review(examples.design(plain(example[key]))) for key in ("warning", "sound")}
    assert [f.rule for f in findings["warning"] if f.severity == "warning"] == ["behind-one-switch"]
    assert [f.rule for f in findings["sound"] if f.severity == "warning"] == []


def test_a_step_is_an_operation_and_its_place_in_the_plan(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    operation, planner, example_test = blocks("Add a plan step")
    monkeypatch.setitem(operations.OPERATIONS, "kubernetes.quiet", operation["Quiet"])

    def add_steps(draft: Draft) -> None:
        kubernetes_steps(draft)
        planner["quiet"](draft)

    systems = [
        replace(system, bring_up=add_steps) if system.name == "kubernetes" else system
        for system in bringup.SYSTEMS
    ]
    monkeypatch.setattr(bringup, "SYSTEMS", tuple(systems))
    example_test["test_pending_pods_are_reported"](tmp_path)


def test_a_reader_is_its_file_and_a_line_in_the_table() -> None:
    example, example_test = blocks("Add a log parser")
    example_test["READERS"] = (example["Notes"](), *READERS)
    example_test["test_a_note_names_its_component"]()
