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
from marks import Mark, mark, share, table

from meshlab.incident.advise.watched import document
from meshlab.incident.cases import NOTHING, cases_in, noted
from meshlab.incident.pipeline import of_watch
from meshlab.incident.rank.joined import explained
from meshlab.model.spec import load
from meshlab.parameters import Parameters
from support.needs import lacking

KLOG = re.compile(r"(?m)(?<=^[IWE])\d{4} \d\d:\d\d:\d\d")
UNSEEN = {NOTHING, "webhook", "overload"}
REAL = os.environ.get("MESHLAB_REAL")


def skew(logs: Path, dice: Random, most_s: float) -> None:
    """With probability 1/3, shift one control-plane node's timestamps and its reported time."""
    tables = sorted(logs.glob("clocks/talos-master-*.txt"))
    if not tables or dice.random() > 1 / 3:
        return
    clock = dice.choice(tables)
    offset = timedelta(seconds=dice.choice((-1, 1)) * 2.0 * (most_s / 2.0) ** dice.random())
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


def judged(case: Path, folder: Path) -> Mark:
    shutil.copytree(case / "logs", folder / "logs")
    shutil.copy(case / "samples.jsonl", folder)
    truths = noted(case)[0]
    kinds = {entry.kind for entry in truths}
    if kinds.isdisjoint(("clock-skew", "clock-step")):
        # Without other symptoms, 30 s of skew would itself be diagnosed as the fault.
        skew(folder / "logs", Random(case.name), 25.0 if kinds <= UNSEEN else 5000.0)
    incident = of_watch(folder, load(case / "topology.yaml"))
    explanation = explained(incident, parameters=Parameters.embedded())
    ranking = document(explanation, incident.timeline, incident.topology)
    shutil.rmtree(folder)
    return mark(case.name, truths, ranking, incident.timeline, incident.topology, explanation.candidates)


@pytest.mark.long
@pytest.mark.timeout(7200)
@pytest.mark.skipif(not REAL, reason=lacking("real incidents"))
def test_real_faults_come_first(tmp_path: Path) -> None:
    scores = [judged(case, tmp_path / case.name) for case in cases_in([Path(str(REAL))])]
    print(table(scores))
    assert share(scores, 1) >= 0.85
