"""What `scripts/real_faults.py` has kept, read anew and judged. MESHLAB_REAL names the folder; ``-s`` shows the table.

In every third incident the clock of one master is off.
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
    """Puts the clock of one master off: in all that it has stamped, and in what it says of its time."""
    tables = sorted(logs.glob("clocks/talos-master-*.txt"))
    if not tables or dice.random() > 1 / 3:
        return
    clock = dice.choice(tables)
    by = timedelta(seconds=dice.choice((-1, 1)) * 2.0 * (most_s / 2.0) ** dice.random())
    name = clock.stem.removeprefix("talos-")
    stamp = re.compile(r"\d{4}-\d\d-\d\d([T ])\d\d:\d\d:\d\d")

    def off(at: re.Match[str]) -> str:
        return (datetime.fromisoformat(at[0]) + timedelta(seconds=round(by.total_seconds()))).isoformat(at[1])

    def klog_off(at: re.Match[str]) -> str:
        said = datetime.strptime(f"2000{at[0]}", "%Y%m%d %H:%M:%S")
        return f"{said + timedelta(seconds=round(by.total_seconds())):%m%d %H:%M:%S}"

    (logs / f"machined-{name}.json").unlink(missing_ok=True)  # its times are in its ids
    clock.write_text(stamp.sub(off, clock.read_text(), count=1))
    for file in (*logs.glob(f"etcd-{name}.log"), *(one for one in (logs / name).rglob("*") if one.is_file())):
        file.write_text(KLOG.sub(klog_off, stamp.sub(off, file.read_text())))


def judged(case: Path, folder: Path) -> Mark:
    shutil.copytree(case / "logs", folder / "logs")
    shutil.copy(case / "samples.jsonl", folder)
    truths = noted(case)[0]
    kinds = {one.kind for one in truths}
    if kinds.isdisjoint(
        ("clock-skew", "clock-step")
    ):  # half a minute is a fault by itself, where no other shows
        skew(folder / "logs", Random(case.name), 25.0 if kinds <= UNSEEN else 5000.0)
    incident = of_watch(folder, load(case / "topology.yaml"))
    found = explained(incident, parameters=Parameters.embedded())
    told = document(found, incident.timeline, incident.topology)
    shutil.rmtree(folder)
    return mark(case.name, truths, told, incident.timeline, incident.topology, found.candidates)


@pytest.mark.long
@pytest.mark.timeout(7200)
@pytest.mark.skipif(not REAL, reason=lacking("real incidents"))
def test_real_faults_come_first(tmp_path: Path) -> None:
    marks = [judged(case, tmp_path / case.name) for case in cases_in([Path(str(REAL))])]
    print(table(marks))
    assert share(marks, 1) >= 0.85
