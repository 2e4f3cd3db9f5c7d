"""Warnings of one kind are listed a few times and then counted."""

from __future__ import annotations

from pathlib import Path

import meshlab
from meshlab.capacity.cost.price_notes import list_bill_notes
from meshlab.capacity.inputs import describe_unused_inputs
from meshlab.model.hardware.instances import instance_types
from meshlab.review import review
from meshlab.review.summary import summarise_findings


def test_a_full_price_list_gives_one_note_and_keeps_a_misspelling(tmp_path: Path) -> None:
    names = [item.name for item in instance_types("aws") if item.name != "m6i.xlarge"][:75]
    file = tmp_path / "prices.csv"
    file.write_text("item,price,unit\n" + "".join(f"{name},1,USD/h\n" for name in [*names, "workr-1"]))
    notes = list_bill_notes(meshlab.reference().with_inputs(prices=file))
    misspelling, summary = (note for note in notes if note.startswith(str(file)))
    assert misspelling.startswith(f"{file}:77: ") and "'worker-1'" in misspelling
    assert summary.startswith(f"{file}: 75 of 76 ") and f"{names[0]!r} (line 2)" in summary


def test_many_growth_rows_without_a_size_are_counted() -> None:
    cluster = meshlab.new_cluster("lab")
    for index in range(9):
        cluster = cluster.add_workload(f"app-{index}", memory="1GiB")
    rows = [{"workload": f"app-{index}", "quantity": "growth", "value": "1 GB/day"} for index in range(9)]
    notes = describe_unused_inputs(cluster.with_inputs(growth=rows))
    assert len(notes) == 3 and "6 more" in notes[-1]


def test_repeated_findings_are_counted_in_the_display_and_kept_in_the_frame() -> None:
    cluster = meshlab.new_cluster("lab", workers=12)
    for index in range(8):
        cluster = cluster.add_workload(f"app-{index}", replicas=2, machines=["worker-1", "worker-1"])
    rule = "replicas-share-failure-domain"
    shown = [finding for finding in summarise_findings(review(cluster)) if finding.rule == rule]
    assert len(shown) == 3 and "5 more" in shown[-1].message
    result = cluster.review()
    assert len(result.to_frame().loc[rule]) == 8 and list(result._split_rows().shown.index).count(rule) == 3


def test_a_finding_names_a_few_machines_and_lists_all_as_components() -> None:
    findings = review(meshlab.new_cluster("lab", workers=12))
    [finding] = [finding for finding in findings if finding.rule == "no-worker-firewall"]
    assert len(finding.components) == 12 and finding.message.count("worker-") == 8
    assert "blockchain" not in finding.fix
