"""Triage compares metrics, log fields and message rates with their own past."""

from __future__ import annotations

import json
import random
from datetime import UTC, datetime
from itertools import accumulate

import pytest

import meshlab
from meshlab.incident.collect.files import responses
from meshlab.incident.pipeline import analyse_files

pytestmark = pytest.mark.long
START = 1_777_690_800
"""2026-05-02 03:00 UTC."""
PODS = """\
NAMESPACE   NAME    READY   STATUS             RESTARTS   AGE
shop        api-0   1/1     Running            0          9d
"""


def build_series(name, values, **labels):
    samples = [[START + 30 * index, str(value)] for index, value in enumerate(values)]
    return json.dumps({"metric": {"__name__": name, **labels}, "values": samples}) + "\n"


def build_log(messages):
    return "".join(
        f"{datetime.fromtimestamp(START + 30 * index, UTC):%Y-%m-%dT%H:%M:%SZ} INFO {message}\n"
        for index, message in enumerate(messages)
    )


def step(before, after):
    """Return values that change at 03:15."""
    return [before] * 30 + [after] * 30


def triage(tmp_path, files):
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    summary = analyse_files([tmp_path / name for name in files], tmp_path / "incident").to_dict()
    return summary["ongoing"], summary["ranking"]["causes"]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (
            build_series("container_memory_working_set_bytes", step(2**27, 2**31), pod="api-0"),
            "128 MiB to 2 GiB",
        ),
        (build_series("widgets", step(10, 500), pod="api-0"), "500 starting at 03:15:00Z"),
        (build_log(step("flushed in 20ms", "flushed in 4.5s")), "20 ms to 4.5 s"),
        (build_log(step("batch stored", "lease is held")), "lease is held"),
        (build_log(f"applied index={min(n, 30) * 50}" for n in range(60)), "index"),
        (build_log(["batch stored"] * 30), "batch stored"),
    ],
    ids=["memory", "unknown metric", "log field", "message stops", "counter stops", "log stops"],
)
def test_shift_of_a_ready_pod_is_evidence_and_no_cause(tmp_path, text, words):
    for name, content in {"api-0.log": text, "other.log": build_log(["tick"] * 60), "pods.txt": PODS}.items():
        (tmp_path / name).write_text(content)
    incident = meshlab.load_incident(tmp_path)
    assert incident.title.endswith("Possibly ongoing, cause unknown: no rule explains the evidence.")
    first = incident.causes().loc[1]
    assert (incident.ongoing, first["kind"]) == (None, "unknown")
    assert words in first["quote"] and words in " ".join(repr(incident).split())


def test_noise_and_finished_start_up_raise_no_alarm(tmp_path):
    rng = random.Random(0)
    served = (
        f"served number={n} pid={7 + 900 * (n > 150)} took={rng.lognormvariate(4, 1):.1f}ms"
        for n in range(200)
    )
    series = (
        build_series("cpu", [rng.lognormvariate(0, 0.7) for _ in range(300)], pod=f"p{n}") for n in range(100)
    )
    files = {
        "api-0.log": build_log([*["waiting for the database"] * 100, *served]),
        "range.json": "".join(series),
    }
    assert triage(tmp_path, files)[1] == []
    assert meshlab.load_incident(tmp_path / "incident").episodes().empty


def test_failing_object_ranks_above_a_shift(tmp_path):
    files = {
        "pods.txt": PODS + "shop        db-0    0/1     CrashLoopBackOff   9          9d\n",
        "range.json": build_series("container_cpu_of_limit", step(0.1, 1.0), pod="api-0"),
    }
    assert "db-0" in triage(tmp_path, files)[1][0]["object"]


@pytest.mark.parametrize(
    ("metric", "values", "faults"),
    [
        ("solana_node_slot_height", list(accumulate(step(75, 30))), ["chain-lags"]),
        ("solana_node_slot_height", list(accumulate(step(75, 0))), ["chain-stands"]),
        ("solana_node_slot_height", list(accumulate(step(400, 70))), []),
        ("solana_node_num_slots_behind", step(0, 1239), ["chain-lags"]),
        ("p2p_peers", step(50, 0), ["chain-no-peers"]),
        ("p2p_peers", [0] * 4 + [50] * 56, []),
    ],
)
def test_chain_metrics_show_chain_faults(tmp_path, metric, values, faults):
    ongoing, causes = triage(tmp_path, {"range.json": build_series(metric, values, instance="worker-1:9090")})
    assert (bool(ongoing), [cause["fault"] for cause in causes]) == (bool(faults), faults)


def test_chain_fault_names_the_replica_and_its_values(tmp_path):
    series = (build_series("p2p_peers", step(25, 25 * index), pod=f"ethereum-{index}") for index in (0, 1))
    _, (cause,) = triage(tmp_path, {"range.json": "".join(series)})
    assert cause["name"].startswith("ethereum-0:") and "from 25 to 0" in cause["quote"]["text"]


def test_notebook_and_report_plot_the_series(tmp_path):
    (tmp_path / "range.json").write_text(
        build_series("http_request_duration_seconds:mean", step(0.05, 9), pod="api-0", path="<u>$\\x$")
    )
    incident = meshlab.load_incident(tmp_path / "range.json")
    for page in (incident._repr_html_(), incident.report(tmp_path / "report.html").read_text()):
        assert "data:image/png" in page and "from 50 ms to 9 s" in page and "<u>" not in page


def test_large_response_is_split_without_losing_series(monkeypatch):
    monkeypatch.setattr(responses, "LINE_BYTES", 2000)
    series = [json.loads(build_series("a", step(1, n), path=']]},{"metric":')) for n in range(20)]
    data = json.dumps({"status": "success", "data": {"resultType": "matrix", "result": series}}).encode()
    chunks = [data[start : start + 500] for start in range(0, len(data), 500)]
    lines = b"".join(responses.split_response(chunks, chunks[0])).splitlines()
    assert len(lines) > 5
    assert [one for line in lines for one in json.loads(line)["data"]["result"]] == series


def test_series_at_a_known_limit_is_a_cause(tmp_path):
    files = {
        "pods.txt": PODS,
        "range.json": build_series("container_cpu_of_limit", step(0.1, 1.0), pod="api-0"),
    }
    assert [cause["fault"] for cause in triage(tmp_path, files)[1]] == ["throttled"]
