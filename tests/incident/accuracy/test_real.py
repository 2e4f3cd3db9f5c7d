"""Score diagnoses of the incidents recorded by `scripts/real_faults.py`.

Set MESHLAB_REAL to their folder and pass ``-s`` to print the table. A third of the incidents get one skewed
control-plane clock.
"""

from __future__ import annotations

import os
import re
import shutil
from datetime import datetime, timedelta
from pathlib import Path
from random import Random

import pytest
from diagnosis_scores import DiagnosisScore, compute_top_k_accuracy, format_accuracy_table, score_ranking

from meshlab.incident.advise.recorded_causes import serialize_explanation
from meshlab.incident.cases import NO_FAULT, find_cases, load_case
from meshlab.incident.pipeline import analyse_recording
from meshlab.incident.rank.combined import explain_incident
from meshlab.model.spec import load
from meshlab.simulate.parameters import Parameters
from support.needs import format_skip_reason

KLOG = re.compile(r"(?m)(?<=^[IWE])\d{4} \d\d:\d\d:\d\d")
KINDS_WITHOUT_SYMPTOMS = {NO_FAULT, "webhook", "overload"}
REAL = os.environ.get("MESHLAB_REAL")


def skew_random_clock(logs: Path, rng: Random, max_skew_s: float) -> None:
    """With probability 1/3, shift one control-plane node's timestamps and its reported time."""
    tables = sorted(logs.glob("clocks/talos-master-*.txt"))
    if not tables or rng.random() > 1 / 3:
        return
    clock = rng.choice(tables)
    offset = timedelta(seconds=rng.choice((-1, 1)) * 2.0 * (max_skew_s / 2.0) ** rng.random())
    name = clock.stem.removeprefix("talos-")
    pattern = re.compile(r"\d{4}-\d\d-\d\d([T ])\d\d:\d\d:\d\d")

    def shift_iso_timestamp(at: re.Match[str]) -> str:
        return (datetime.fromisoformat(at[0]) + timedelta(seconds=round(offset.total_seconds()))).isoformat(
            at[1]
        )

    def shift_klog_timestamp(at: re.Match[str]) -> str:
        timestamp = datetime.strptime(f"2000{at[0]}", "%Y%m%d %H:%M:%S")
        return f"{timestamp + timedelta(seconds=round(offset.total_seconds())):%m%d %H:%M:%S}"

    (logs / f"machined-{name}.json").unlink(missing_ok=True)  # event IDs encode unshifted times
    clock.write_text(pattern.sub(shift_iso_timestamp, clock.read_text(), count=1))
    for file in (
        *logs.glob(f"etcd-{name}.log"),
        *(entry for entry in (logs / name).rglob("*") if entry.is_file()),
    ):
        file.write_text(KLOG.sub(shift_klog_timestamp, pattern.sub(shift_iso_timestamp, file.read_text())))


def score_case(case: Path, folder: Path) -> DiagnosisScore:
    shutil.copytree(case / "logs", folder / "logs")
    shutil.copy(case / "samples.jsonl", folder)
    truths = load_case(case)[0]
    kinds = {entry.kind for entry in truths}
    if kinds.isdisjoint(("clock-skew", "clock-step")):
        # Without other symptoms, 30 s of skew would itself be diagnosed as the fault.
        skew_random_clock(
            folder / "logs", Random(case.name), 25.0 if kinds <= KINDS_WITHOUT_SYMPTOMS else 5000.0
        )
    incident = analyse_recording(folder, load(case / "topology.yaml"))
    explanation = explain_incident(incident, parameters=Parameters.embedded())
    ranking = serialize_explanation(explanation, incident.timeline, incident.topology)
    shutil.rmtree(folder)
    return score_ranking(
        case.name, truths, ranking, incident.timeline, incident.topology, explanation.candidates
    )


@pytest.mark.long
@pytest.mark.timeout(7200)
@pytest.mark.skipif(not REAL, reason=format_skip_reason("real incidents"))
def test_real_faults_rank_first(tmp_path: Path) -> None:
    scores = [score_case(case, tmp_path / case.name) for case in find_cases([Path(str(REAL))])]
    print(format_accuracy_table(scores))
    assert compute_top_k_accuracy(scores, 1) >= 0.85
