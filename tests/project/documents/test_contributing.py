"""Register and run the extension examples in contributing/guide.md."""

from __future__ import annotations

import importlib
import json
import os
import re
import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from meshlab.base.parsing import parse_yaml, strip_positions
from meshlab.importers import table as notations
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.pipeline import analyse_files
from meshlab.review import table as rules
from meshlab.simulate.scenario import file as scenario_file
from meshlab.simulate.scenario.kinds import table as kinds

ROOT = Path(__file__).parents[3]
TEXT = (ROOT / "contributing" / "guide.md").read_text(encoding="utf-8")


def execute_blocks(heading: str) -> list[dict[str, Any]]:
    """Execute each Python block under a heading and return the namespaces."""
    section = TEXT.split(f"### {heading}")[1].split("\n### ")[0]
    namespaces = []
    for text in re.findall(r"```python\n(.*?)```", section, re.DOTALL):
        namespace: dict[str, Any] = {"__name__": "example"}
        exec(compile(text, heading, "exec"), namespace)
        namespaces.append(namespace)
    return namespaces


def test_importer_example(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    example, example_test = execute_blocks("Add an importer")
    monkeypatch.setattr(notations, "IMPORTERS", (example["Hosts"](), *notations.IMPORTERS))
    example_test["test_a_list_of_hosts_gives_machines"](tmp_path)


def test_review_rule_example(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(ROOT / "tests" / "review"))
    examples = importlib.import_module("examples")
    [rule] = execute_blocks("Add a review rule")
    monkeypatch.setattr(rules, "RULES", (*rules.RULES, rule["check_shared_switch"]))
    [example] = parse_yaml(re.findall(r"```yaml\n(behind.*?)```", TEXT, re.DOTALL)[0], "example").values()
    findings = {
        key: rules.review(examples.design(strip_positions(example[key]))) for key in ("warning", "sound")
    }
    assert [f.rule for f in findings["warning"] if f.severity == "warning"] == ["behind-one-switch"]
    assert [f.rule for f in findings["sound"] if f.severity == "warning"] == []


def test_log_parser_example() -> None:
    example, example_test = execute_blocks("Add a log parser")
    example_test["READERS"] = (example["Notes"](), *READERS)
    example_test["test_a_note_names_its_component"]()


def test_diagnosis_example(tmp_path: Path) -> None:
    [entry] = re.findall(r"```yaml\n(file-table-full.*?)```", TEXT, re.DOTALL)
    (tmp_path / "rules").mkdir()
    (tmp_path / "rules" / "example.yaml").write_text(entry)
    log = tmp_path / "dmesg.log"
    log.write_text("10.40.0.11: kern: info: [2026-05-02T03:04:05.1Z]: VFS: file-max limit 800000 reached\n")
    incident = analyse_files([log], tmp_path / "incident", rules=tmp_path / "rules")
    assert incident.to_dict()["ranking"]["causes"][0]["kind"] == "file-table-full"


def test_fault_example(monkeypatch: pytest.MonkeyPatch) -> None:
    example, example_test = execute_blocks("Add a fault kind")
    monkeypatch.setitem(kinds.KINDS, "isolate", example["Isolate"]())
    example_test["parse_scenario"] = runpy.run_path(scenario_file.__file__)["parse_scenario"]
    example_test["test_isolating_two_voters_loses_quorum"]()


def follow_recipe(heading: str, folder: Path, code: str) -> str:
    """Make a recipe's edits in a copy of the source, and return what `code` prints with that copy."""
    # The copy keeps the bytecode, except what another process is writing.
    shutil.copytree(ROOT / "src", folder / "src", ignore=shutil.ignore_patterns("*.pyc.*"))
    (folder / "data").symlink_to(ROOT / "data")
    (folder / "pods").symlink_to(ROOT / "pods")
    section = TEXT.split(f"### {heading}\n")[1].split("\n### ")[0]
    for name, text in re.findall(r"Save it as `(src/.*?)`:\n\n```python\n(.*?)```", section, re.DOTALL):
        (folder / name).write_text(text)
    for name, context, added in re.findall(r"--- (src/.*)\n (.*\n)((?:\+.*\n)+)", section):
        text = (folder / name).read_text()
        assert text.count(context) == 1, f"{name} no longer has the line {context!r}"
        (folder / name).write_text(text.replace(context, context + re.sub(r"(?m)^\+", "", added)))
    environment = {**os.environ, "PYTHONPATH": str(folder / "src")}
    return subprocess.check_output([sys.executable, "-c", code], env=environment, cwd=folder, text=True)


def test_spec_field_example(tmp_path: Path) -> None:
    spec = (
        "{meshlab: v1, name: tiny, sites: [{name: dc, network: 10.40.0.0/24, contact: noc}],"
        " machines: [{name: cp, role: control-plane, site: dc, address: 10.40.0.11}]}"
    )
    code = f"from meshlab.model.spec import dump, parse; print(parse(dump(parse({spec!r}))).sites[0].contact)"
    assert follow_recipe("Add a spec field", tmp_path, code) == "noc\n"


USE_NEW_OPERATION = """
import json
from types import SimpleNamespace

import meshlab

step = meshlab.load("hardened").plan().plan["kubernetes/cluster-name"]
operation = step.read_operation()
namespace = {"metadata": {}}
api = SimpleNamespace(get=lambda *_: namespace, merge=lambda item, change: item.update(change))
context = SimpleNamespace(connections=SimpleNamespace(kubernetes=api))
before = operation.probe(context)
operation.perform(context)
print(json.dumps([step.declaration.changes, len(before.differs), len(operation.probe(context).differs)]))
"""


@pytest.mark.long
def test_operation_example(tmp_path: Path) -> None:
    output = follow_recipe("Add an operation", tmp_path, USE_NEW_OPERATION)
    assert json.loads(output) == [["annotation meshlab/cluster of kube-system"], 1, 0]
