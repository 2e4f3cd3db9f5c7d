"""Test diagnosis on the two third-party systems in the Nezha data set. Set NEZHA to its folder."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path
from statistics import fmean

import pytest
from marks import Mark, calibration_error, reliability, share
from nezha import Labelled, labelled, topology_of, write_clock, write_incident

from meshlab.incident.cases import entries_of
from meshlab.incident.pipeline import gather
from support.needs import lacking

NEZHA = os.environ.get("NEZHA")
theirs = pytest.mark.skipif(not NEZHA, reason=lacking("the data of Nezha"))
SORTS = {"cpu_contention": "processor", "cpu_consumed": "processor", "network_delay": "network"}


def marked(fault: Labelled, folder: Path) -> Mark:
    """Diagnose a fault and score the rank of the affected service."""
    folder.mkdir()
    write_incident(fault, folder / "prometheus.json")
    report = gather([folder / "prometheus.json"], folder / "read", topology=topology_of(fault.day)).known
    entries = entries_of(report["ranking"])
    rank = next((n for n, entry in enumerate(entries, 1) if entry["components"] == [fault.service]), None)
    category = SORTS.get(fault.kind, "code")
    first = entries[0]
    return Mark(
        fault.day.name, category, rank, rank == 1, first["probability"], first["name"], 1, 1, baseline=False
    )


def hours_behind(faults: Sequence[Labelled], folder: Path) -> tuple[float, float]:
    write_clock(faults, folder / "clock")
    clocks = gather([folder / "clock"], folder / "read").known["clocks"]
    (clock,) = (entry for entry in clocks if entry["clock"] == "injector.log")
    return clock["offset_s"][0] / 3600, clock["offset_s"][1] / 3600


def test_a_day_in_their_layout_is_read_with_its_clock(tmp_path: Path) -> None:
    day = tmp_path / "rca_data/2026-01-01"
    at = 1_767_225_600
    (day / "metric").mkdir(parents=True)
    for pod, limit in (("shop-6f-abcde", 100), ("cart-7a-fghij", 30)):
        rows = (f"{at + 60 * minute},{limit if 5 <= minute < 8 else 20}" for minute in range(12))
        (day / f"metric/{pod}_metric.csv").write_text("\n".join(("TimeStamp,CpuUsageRate(%)", *rows)))
    label = {"inject_time": "2026-01-01 00:05:00", "inject_timestamp": at + 300 - 8 * 3600}
    label |= {"inject_pod": "shop-6f-abcde", "inject_type": "cpu_consumed"}
    (day / "2026-01-01-fault_list.json").write_text(json.dumps({"00": [label]}))

    (fault,) = labelled(tmp_path)

    assert marked(fault, tmp_path / "incident").rank == 1
    low, high = hours_behind([fault], tmp_path)
    assert low <= 8.0 <= high < low + 0.01


@theirs
@pytest.mark.timeout(1200)
def test_faults_of_processors_and_networks_come_first(tmp_path: Path) -> None:
    faults = list(labelled(Path(str(NEZHA))))
    scores = [marked(fault, tmp_path / str(number)) for number, fault in enumerate(faults)]
    for day, category in sorted({(entry.name, entry.category) for entry in scores}):
        subset = [entry for entry in scores if (entry.name, entry.category) == (day, category)]
        first, three = (round(share(subset, limit) * len(subset)) for limit in (1, 3))
        mean_probability = fmean(entry.probability for entry in subset)
        print(f"| {day} | {category} | {len(subset)} | {first} | {three} | {mean_probability:.2f} |")
    print(
        "hours behind:", hours_behind([entry for entry in faults if entry.day.name == "2023-01-29"], tmp_path)
    )
    infrastructure_scores = [entry for entry in scores if entry.category != "code"]
    print(
        f"ECE {calibration_error(scores):.3f}, without faults in code {calibration_error(infrastructure_scores):.3f}"
    )
    print(reliability(scores))
    assert share(infrastructure_scores, 1) > 0.8
