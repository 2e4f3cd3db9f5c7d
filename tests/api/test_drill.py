"""A drill's recording has its requests and a statement of its fault."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

import meshlab
from fakes.fake_operations import make_fast_target
from fakes.probe_samples import END_S, FAULT_START_S, record_sparsely, write_recording
from meshlab.api.incidents.drill import Drill, drill
from meshlab.emulate.traffic import METRIC
from meshlab.incident.pipeline import analyse_recording
from meshlab.views.panels.components.fault_options import list_fault_options

pytestmark = pytest.mark.usefixtures("few_replicates")

EPOCH = 1_797_238_800
SILENT = ("silent", {}, 2.0)


def count_requests(*_):
    """Return the counters of ten requests a second, all of which fail from the fault on."""
    totals = {"200": lambda s: 10 * min(s, FAULT_START_S), "504": lambda s: 10 * max(s - FAULT_START_S, 0)}
    result = [
        {
            "metric": {"__name__": METRIC, "workload": "tron", "code": code},
            "values": [[EPOCH + second, str(get(second))] for second in range(int(END_S) + 1)],
        }
        for code, get in totals.items()
    ]
    return {"status": "success", "data": {"resultType": "matrix", "result": result}}


def test_a_drill_states_its_fault_and_its_end_is_no_recovery(tmp_path, monkeypatch):
    def watch(topology, target, folder, *, progress, on_end, **_):
        samples = record_sparsely({("machine", "worker-3"): SILENT, ("chain", "tron"): SILENT})
        folder.mkdir()
        write_recording(replace(samples, epoch=EPOCH), folder)
        progress(FAULT_START_S, END_S, "")
        on_end(EPOCH, EPOCH + END_S)
        analyse_recording(folder, topology, about={"profile": "embedded"})

    monkeypatch.setattr("meshlab.incident.watch.watch", watch)
    clock = SimpleNamespace(time=lambda: EPOCH + FAULT_START_S)
    monkeypatch.setattr("meshlab.views.panels.fault_injection.time", clock)
    monkeypatch.setattr(Drill, "_post_fault", lambda *_: "")
    monkeypatch.setattr(Drill, "_replace_traffic", count_requests)
    cluster = meshlab.reference().update("tron", connections="pooled")

    incident = drill(cluster, make_fast_target(tmp_path), machine="worker-3", folder=tmp_path / "drill").run()

    assert incident.statement().faults == [{"at": "2026-12-14T09:00:20+00:00", "fail": "worker-3"}]
    assert incident.topology.workload("tron").connections == "new"
    row = incident.outages().to_frame().loc["tron"]
    assert (row["failed_requests"], row["ongoing"]) == (700, True)
    assert incident.replay().conclusion == (
        "Over 1 min 30 s, meshlab predicted that 78 % of the requests to tron would fail, and 78 % did."
    )


def test_each_fault_of_a_drill_can_be_stated():
    cluster = meshlab.reference()
    incident = meshlab.load_incident([], cluster).with_period("2026-12-14 09:00", "2026-12-14 09:02")
    for option in list_fault_options(cluster, "worker-3"):
        [fault] = incident.with_faults([{"at": "09:01", **option.entry}]).scenario.faults
        assert fault.kind == option.body["fault"]
