"""Test diagnosis on the two third-party systems in the Nezha data set. Set NEZHA to its folder."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path

import pytest
from nezha import LabelledFault, build_topology, load_faults, write_clock, write_incident

from meshlab.incident.cases import list_ranking_entries
from meshlab.incident.pipeline import analyse_files
from support.needs import format_skip_reason

NEZHA = os.environ.get("NEZHA")
requires_nezha = pytest.mark.skipif(not NEZHA, reason=format_skip_reason("the data of Nezha"))
CATEGORIES = {"cpu_contention": "processor", "cpu_consumed": "processor", "network_delay": "network"}


def rank_service(fault: LabelledFault, folder: Path) -> int | None:
    """Diagnose a fault, and return the rank of the affected service."""
    folder.mkdir()
    write_incident(fault, folder / "prometheus.json")
    report = analyse_files(
        [folder / "prometheus.json"], folder / "read", topology=build_topology(fault.day)
    ).summary
    entries = list_ranking_entries(report["ranking"])
    return next((n for n, entry in enumerate(entries, 1) if entry["components"] == [fault.service]), None)


def measure_offset_hours(faults: Sequence[LabelledFault], folder: Path) -> tuple[float, float]:
    write_clock(faults, folder / "clock")
    clocks = analyse_files([folder / "clock"], folder / "read").summary["clocks"]
    (clock,) = (entry for entry in clocks if entry["clock"] == "injector.log")
    return clock["offset_s"][0] / 3600, clock["offset_s"][1] / 3600


def test_nezha_layout_and_clock_are_read(tmp_path: Path) -> None:
    day = tmp_path / "rca_data/2026-01-01"
    at = 1_767_225_600
    (day / "metric").mkdir(parents=True)
    for pod, limit in (("shop-6f-abcde", 100), ("cart-7a-fghij", 30)):
        rows = (f"{at + 60 * minute},{limit if 5 <= minute < 8 else 20}" for minute in range(12))
        (day / f"metric/{pod}_metric.csv").write_text("\n".join(("TimeStamp,CpuUsageRate(%)", *rows)))
    label = {"inject_time": "2026-01-01 00:05:00", "inject_timestamp": at + 300 - 8 * 3600}
    label |= {"inject_pod": "shop-6f-abcde", "inject_type": "cpu_consumed"}
    (day / "2026-01-01-fault_list.json").write_text(json.dumps({"00": [label]}))

    (fault,) = load_faults(tmp_path)

    assert rank_service(fault, tmp_path / "incident") == 1
    low, high = measure_offset_hours([fault], tmp_path)
    assert low <= 8.0 <= high < low + 0.01


@requires_nezha
@pytest.mark.timeout(1200)
def test_cpu_and_network_faults_rank_first(tmp_path: Path) -> None:
    faults = list(load_faults(Path(str(NEZHA))))
    faults = [fault for fault in faults if fault.kind in CATEGORIES]
    ranks = [rank_service(fault, tmp_path / str(number)) for number, fault in enumerate(faults)]
    print(f"{ranks.count(1)} of {len(ranks)} first")
    assert ranks.count(1) > 0.8 * len(ranks)
