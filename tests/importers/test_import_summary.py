"""The import summary groups repeated gaps, and gap wording from earlier releases is still recognised."""

import json
from pathlib import Path

import pytest

from meshlab.importers import import_design
from meshlab.importers.condensed import dump_condensed_spec
from meshlab.importers.summary import summarize_import
from meshlab.model.spec import parse, reference
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.review.interface import is_specified

DRAWING = """flowchart TD
    subgraph dc["Data centre Lyon 10.40.0.0/16"]
        {}
    end
    backup["Tape robot"]
"""


def summarize_workers(folder: Path, machines: int) -> list[str]:
    file = folder / "design.mmd"
    file.write_text(DRAWING.format("\n        ".join(f'w{i}["worker-{i}"]' for i in range(machines))))
    return list(summarize_import(import_design(file)))


def test_summary_lists_each_assumption_once(tmp_path: Path) -> None:
    few = summarize_workers(tmp_path, 2)
    many = summarize_workers(tmp_path, 60)
    assert len(few) == len(many)
    assert "found in lyon: 60 workers (worker-0, worker-1, worker-2 and 57 more)" in many
    assert any(line.startswith("left out: design.mmd:") and "Tape robot" in line for line in many)
    assert any("worker-0, worker-1, worker-2 and 57 more, address: not specified" in line for line in many)


@pytest.mark.parametrize(
    ("gap", "fields"),
    [
        ("nat: not specified; assuming the machine is behind NAT", ("nat",)),
        ("role: the design does not say; a worker is assumed", ("role",)),
        ("zone: the design names none; us-east-1a is assumed", ("zone",)),
        (
            "cores: the design gives no cores or memory; assumed as in meshlab's reference cluster",
            ("cores", "memory"),
        ),
    ],
)
def test_current_and_legacy_gap_wording_is_parsed(gap: str, fields: tuple[str, ...]) -> None:
    spec = to_spec_dict(reference())
    spec["machines"][0] |= {"gaps": [gap], "nat": True, "public-address": False, "elastic-ip": False}
    machine = parse(json.dumps(spec))["master-1"]
    assert not any(is_specified(machine, field) for field in fields)
    assert is_specified(machine, "disks")
    assert parse(dump_condensed_spec(reference().with_component(machine), "x"))["master-1"].gaps == fields
