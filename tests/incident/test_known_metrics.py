"""Triage judges the metrics of its table against known values, and understands meshlab's own alerts."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime
from itertools import accumulate
from pathlib import Path

import pytest

from meshlab.capacity.usage import prometheus as usage_queries
from meshlab.incident.collect.collectors import prometheus as triage_queries
from meshlab.incident.graph.alerts import read_alert
from meshlab.incident.parse.kinds import KINDS
from meshlab.incident.pipeline import analyse_files
from meshlab.model.tables.metrics import find_metric, identify_metric, load_metrics
from meshlab.prometheus.clusters import SampledSeries, detect_mixed_clusters

START = 1_777_690_800
GIB = 2**30
CLAIM = {"namespace": "chains", "persistentvolumeclaim": "data-ethereum-0-0", "node": "worker-1"}
RECORDED = Path(__file__).parents[1] / "data/real-chains"


def build_series(name, values, **labels):
    """Return a range query's series with one sample a minute."""
    samples = [[START + 60 * index, str(value)] for index, value in enumerate(values)]
    return {"metric": {"__name__": name, **labels}, "values": samples}


def step(before, after):
    return [before] * 40 + [after] * 20


def build_volume(first_gib, last_gib, size_gib=None):
    free = [round(GIB * (first_gib + (last_gib - first_gib) * n / 59)) for n in range(60)]
    sizes = (
        [build_series("kubelet_volume_stats_capacity_bytes", [size_gib * GIB] * 60, **CLAIM)]
        if size_gib
        else []
    )
    return [build_series("kubelet_volume_stats_available_bytes", free, **CLAIM), *sizes]


def get_replica_labels(index):
    pod = f"ethereum-{index}-0"
    return {
        "meshlab_cluster": "main",
        "namespace": "chains",
        "workload": "ethereum",
        "replica": f"ethereum-{index}",
        "pod": pod,
        "instance": pod,
        "node": f"worker-{index + 1}",
    }


def build_alert(name, minute=45, severity="warning", **labels):
    at = datetime.fromtimestamp(START + 60 * minute, UTC).isoformat()
    return {"labels": {"alertname": name, "severity": severity, **labels}, "activeAt": at, "state": "firing"}


def read_alerts(tmp_path, *alerts):
    (tmp_path / "alerts.json").write_text(json.dumps({"status": "success", "data": {"alerts": alerts}}))
    return read_alert(tmp_path / "alerts.json")


def triage(tmp_path, all_series, alert=None):
    data = {"resultType": "matrix", "result": all_series}
    (tmp_path / "range.json").write_text(json.dumps({"status": "success", "data": data}))
    return analyse_files([tmp_path / "range.json"], tmp_path / "incident", alert=alert).to_dict()


VAULT = {"job": "meshlab-vault", "pod": "vault-0", "instance": "vault-0"}
LATENCY = "rpc_duration_eth_call_success"
CASES = {
    "chain target down": ([build_series("up", step(1, 0), pod="geth-0")], "chain-down", True),
    "target down": ([build_series("up", step(1, 0), **VAULT)], "target-down", True),
    "target back": ([build_series("up", [1] * 20 + [0] * 20 + [1] * 20, **VAULT)], "target-down", False),
    "two missed scrapes": ([build_series("up", [1] * 58 + [0] * 2, **VAULT)], None, None),
    "nearly full": (build_volume(8, 4, 2048), "volume-nearly-full", True),
    "full": (build_volume(2, 0.1, 2048), "full-disk", True),
    "soon full, size unknown": (build_volume(8, 4), "volume-nearly-full", True),
    "small volume": (build_volume(8, 4, 10), None, None),
    "growing, size unknown": (build_volume(800, 799), None, None),
    "slower calls": ([build_series(LATENCY, step(5e6, 5e8), pod="geth-0")], "service-degrades", None),
    "faster calls": ([build_series(LATENCY, step(5e8, 5e6), pod="geth-0")], None, None),
    "freezer": ([build_series("eth_db_chaindata_ancient_size", step(9e9, 1e9), pod="geth-0")], None, None),
    "unknown": ([build_series("availability", step(100, 0), pod="api-0")], "activity-changes", None),
    "unknown with a telling name": (
        [build_series("cpu_errors", step(9, 900), pod="api-0")],
        "activity-changes",
        None,
    ),
    "recorded by the alerts": ([build_series("meshlab:replica_height", step(9, 900))], None, None),
    "sealed": ([build_series("vault_core_unsealed", step(1, 0), **VAULT)], "sealed", True),
    "stale seal": (
        [
            build_series("vault_core_unsealed", [0] * 60, **VAULT),
            build_series("vault_core_unsealed", [1] * 60, cluster="vault-cluster-1", **VAULT),
        ],
        None,
        None,
    ),
}


@pytest.mark.long
@pytest.mark.parametrize(("all_series", "fault", "ongoing"), CASES.values(), ids=CASES)
def test_series_is_judged_by_its_row_of_the_table(tmp_path, all_series, fault, ongoing):
    summary = triage(tmp_path, all_series)
    causes = [cause["fault"] for cause in summary["ranking"]["causes"]]
    if fault in ("service-degrades", "activity-changes"):  # A shift is evidence, and no cause.
        assert (causes, [finding["fault"] or finding["kind"] for finding in summary["findings"]]) == (
            [],
            [fault],
        )
    else:
        assert causes == ([fault] if fault else [])
    assert bool(summary["ongoing"]) == bool(ongoing)


@pytest.mark.long
@pytest.mark.parametrize("index", [0, 1])
def test_alert_selects_its_replica_among_failing_ones(tmp_path, index):
    gains = ([5] * 20 + [0] * 40, step(5, 0), [5] * 60)
    heights = [
        build_series("chain_head_block", accumulate(gain, initial=25_000_000), **get_replica_labels(n))
        for n, gain in enumerate(gains)
    ]
    alert = read_alerts(tmp_path, build_alert("MeshlabReplicaBehind", **get_replica_labels(index)))
    summary = triage(tmp_path, heights, alert)
    assert set(re.findall(r"ethereum-\d-0", summary["headline"])) == {f"ethereum-{index}-0"}
    assert f"ethereum-{index}-0" in summary["ranking"]["causes"][0]["quote"]["text"]


@pytest.mark.long
def test_a_saved_alert_selects_its_stall_after_the_replica_has_caught_up(tmp_path):
    gains = [5] * 10 + [0] * 35 + [180] + [5] * 14
    heights = build_series("chain_head_block", accumulate(gains, initial=25_000_000), **get_replica_labels(0))
    alert = read_alerts(tmp_path, build_alert("MeshlabReplicaBehind", **get_replica_labels(0)))
    summary = triage(tmp_path, [heights], alert)
    assert (summary["ongoing"], summary["alert"]["firing"]) == (False, False)
    assert summary["ranking"]["causes"][0]["resolved"]


@pytest.mark.long
def test_forecast_is_no_ongoing_fault(tmp_path):
    alert = read_alerts(tmp_path, build_alert("MeshlabDiskFilling", **get_replica_labels(0)))
    heights = build_series("chain_head_block", range(25_000_000, 25_000_300, 5), **get_replica_labels(0))
    assert triage(tmp_path, [heights], alert)["ongoing"] is False


def test_alert_of_a_replica_precedes_forecasts_and_that_of_its_chain(tmp_path):
    alert = read_alerts(
        tmp_path,
        build_alert("MeshlabDiskFilling", 0, **get_replica_labels(0)),
        build_alert("MeshlabChainOneReplica", 1, workload="ethereum", namespace="chains"),
        build_alert("MeshlabReplicaBehind", 2, **get_replica_labels(1)),
    )
    assert (alert["replica"], alert["subjects"][0]) == ("ethereum-1-0", "chains/ethereum-1-0")


@pytest.mark.parametrize(
    ("name", "labels", "subjects"),
    [
        ("MeshlabDiskAlmostFull", get_replica_labels(0) | CLAIM, ["chains/ethereum-0-0"]),
        ("MeshlabChainDown", {"workload": "tron", "namespace": "chains"}, ["chains/tron"]),
        ("MeshlabVaultSealed", {"namespace": "vault", **VAULT}, ["vault/vault-0"]),
        ("MeshlabTargetDown", {"job": "meshlab-etcd", "node": "master-1"}, ["node/master-1"]),
        ("MeshlabEtcdNoLeader", {"job": "meshlab-etcd", "node": "master-1"}, []),
    ],
)
def test_subject_of_an_own_alert(tmp_path, name, labels, subjects):
    assert read_alerts(tmp_path, build_alert(name, **labels))["subjects"][:1] == subjects


def test_rows_are_complete():
    rows = load_metrics()
    assert len({(row.name, row.program) for row in rows}) == len(rows)
    for row in rows:
        # Programs can share a name. Triage reads and fetches it by its first row.
        first = identify_metric(row.name)
        if first.name == row.name and first != row:
            assert (row.quantity, row.unit, row.selector) == (first.quantity, first.unit, ""), row.name
        assert row.system and row.program and row.quantity and row.unit and row.meaning, row.name
        assert row.worse in ("higher", "lower", ""), row.name
        assert not row.condition or (row.event in KINDS and row.level and row.symptom), row.name


def test_queries_of_triage_and_capacity_planning_use_only_the_table():
    queries = " ".join([*triage_queries.QUERIES.values(), *usage_queries.QUERIES.values()])
    names = {re.sub("_(bucket|sum|count)$", "", name) for name in re.findall(r"([\w:]+)\{", queries)}
    unknown = {name for name in names if not identify_metric(name).quantity}
    assert {name for name in unknown if not name.startswith(("istio_", "traces_"))} == {"ALERTS"}


@pytest.mark.parametrize(
    ("file", "program", "quantity", "low", "high"),
    [
        ("ethereum/geth-metrics.txt", "geth", "height", 1, 1000),
        ("ethereum/geth-metrics.txt", "geth", "peers", 1, 2),
        ("tron/metrics.txt", "java-tron", "height", 1, 1000),
        ("tron/metrics.txt", "java-tron", "head-time", START, START + 10 * 365 * 86_400),
    ],
)
def test_name_and_unit_match_a_real_client(file, program, quantity, low, high):
    metric = find_metric(program, quantity)
    (text,) = re.findall(rf"^{metric.name} (\S+)$", (RECORDED / file).read_text(), re.MULTILINE)
    assert low <= float(text) * metric.scale <= high


@pytest.mark.parametrize(("other", "is_mixed"), [({"meshlab_cluster": "test"}, True), ({}, False)])
def test_exported_scrape_jobs_of_two_clusters_are_not_combined(other, is_mixed):
    series = [
        SampledSeries("etcd_server_has_leader", labels, [0])
        for labels in ({"meshlab_cluster": "main"}, other)
    ]
    assert (detect_mixed_clusters(series) is not None) == is_mixed
