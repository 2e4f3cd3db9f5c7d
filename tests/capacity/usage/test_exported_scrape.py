"""Triage and capacity planning read a real Prometheus whose series have the labels of the exported scrape jobs."""

from __future__ import annotations

import time

import pytest
from prometheus_servers import real_prometheus, remote_write

from meshlab.api.live.triage import fetch_metrics
from meshlab.api.live.usage import read_usage
from meshlab.capacity.usage.measure import measure
from meshlab.importers.snapshot import Snapshot
from meshlab.incident.pipeline import analyse_files
from meshlab.model.spec import reference
from meshlab.prometheus.client import Prometheus

pytestmark = pytest.mark.vendor
SCRAPES = range(120)
FAULT_AT = 80


def list_series(times):
    """Yield half an hour of series. ethereum-0 stops importing blocks, and Tron's volume is nearly full."""

    def label(name, role, instance, **labels):
        return {
            "__name__": name,
            "meshlab_cluster": "main",
            "job": f"meshlab-{role}",
            "instance": instance,
            **labels,
        }

    for role, index in (("ethereum", 0), ("ethereum", 1), ("tron", 0)):
        pod = f"{role}-{index}-0"
        labels = {
            "namespace": "chains",
            "pod": pod,
            "workload": role,
            "replica": pod[:-2],
            "network": "mainnet",
        }
        yield label("up", role, pod, **labels), [1] * len(times)
        if role == "tron":
            yield label("tron:header_height", role, pod, **labels), [8e7 + 5 * n for n in SCRAPES]
            yield label("tron:header_time", role, pod, **labels), [1000 * (at - 1) for at in times]
        else:
            heights = [25e6 + 15 * (n if index else min(n, FAULT_AT)) // 12 for n in SCRAPES]
            yield label("chain_head_block", role, pod, **labels), heights
            yield label("system_cpu_procload_total", role, pod, **labels), [30 * n for n in SCRAPES]
            yield label("eth_db_chaindata_disk_size", role, pod, **labels), [3e11] * len(times)
            yield label("eth_db_chaindata_ancient_size", role, pod, **labels), [9e11] * len(times)
    yield label("vault_core_unsealed", "vault", "vault-0"), [0] * len(times)
    yield label("vault_core_unsealed", "vault", "vault-0", cluster="vault-cluster-1"), [1] * len(times)
    for name, value in (("etcd_server_has_leader", 1), ("etcd_mvcc_db_total_size_in_bytes", 5e7)):
        yield label(name, "etcd", "master-1", node="master-1"), [value] * len(times)
    claim = {"namespace": "chains", "persistentvolumeclaim": "data-tron-0-0", "job": "kubelet"}
    for name, value in (("available", 2e10), ("used", 198e10), ("capacity", 2e12)):
        yield {"__name__": f"kubelet_volume_stats_{name}_bytes", **claim}, [value] * len(times)


def test_no_query_is_needed(tmp_path):
    start = time.time() - 15 * len(SCRAPES)
    times = [start + 15 * n for n in SCRAPES]
    with real_prometheus(tmp_path) as url:
        remote_write(url, list_series(times), times)
        responses = dict(fetch_metrics(Snapshot(), None, Prometheus(url), 60.0))
        usage = read_usage(Snapshot(), None, url, within_s=120.0)

    measurements, unused = measure(reference(), usage.series)
    latest = {(one.subject, one.resource): one.values[-1] for one in measurements}
    assert not unused
    assert latest.pop(("ethereum", "cores")) > 0
    assert latest == {("etcd", "storage"): 5e7, ("ethereum", "storage"): 12e11, ("tron", "storage"): 198e10}

    (tmp_path / "metrics.json").write_bytes(b"".join(responses.values()))
    findings = analyse_files([tmp_path / "metrics.json"], tmp_path / "incident").findings
    stall, volume = sorted(findings, key=lambda finding: finding.start)
    assert (stall.details["replica"], stall.details["replica_state"]) == ("ethereum-0-0", "stalled")
    assert stall.start[0] == pytest.approx(times[FAULT_AT], abs=30)
    assert (volume.fault, volume.component) == ("volume-nearly-full", "data-tron-0-0")
