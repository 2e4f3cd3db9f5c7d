"""A small cluster with ordinary applications, and builders for its usage series."""

from __future__ import annotations

from datetime import UTC, date, datetime
from typing import Any

import numpy as np
import pandas as pd

import meshlab

GIB = 2.0**30
DAY = date(2026, 3, 31)
DAYS = np.arange(-14 * 24, 1) / 24
TIMES = datetime(2026, 3, 31, tzinfo=UTC).timestamp() + DAYS * 86_400


def shop(**sections: Any) -> meshlab.Cluster:
    """Three workers with 15 GiB allocatable, six web pods of 3 GiB, and a database on a network volume."""
    size = {"site": "lab", "cores": 8, "memory": "16GiB", "reserved-memory": "1GiB"}
    disks = [{"name": "sda", "size": "500GB", "system": True}]
    machines = [
        {"name": f"{name}-{n}", "role": role, "address": f"10.0.0.{base + n}", "disks": disks, **size}
        for name, role, base in (("cp", "control-plane", 10), ("wk", "worker", 20))
        for n in (1, 2, 3)
    ]
    spec = {
        "name": "shop",
        "sites": [{"name": "lab", "network": "10.0.0.0/24"}],
        "machines": machines,
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1", "cp-2", "cp-3"]}],
        "applications": [
            {"name": "web", "replicas": 6, "cores": 0.5, "memory": "3GiB"},
            {"name": "db", "cores": 1, "storage": "400GB", "volume": "network"},
        ],
    }
    return meshlab.load(spec | sections)


def analyse_capacity(cluster: meshlab.Cluster | None = None, **options: Any) -> Any:
    return (cluster or shop()).capacity(on=DAY, samples=200, **options)


def days_left(result: Any) -> dict[tuple[str, str], float]:
    return result.to_frame()["runs_out_p50_days"].to_dict()


def make_frame(columns: dict[str, Any]) -> pd.DataFrame:
    return pd.DataFrame(columns, index=pd.to_datetime(TIMES, unit="s"))


def make_exporter_series(days: Any = DAYS) -> list[tuple[dict[str, str], Any]]:
    """Labels and values as kubelet, cAdvisor, node_exporter and etcd export them; see `EXPECTED_DAYS`."""
    claim = {"namespace": "default", "persistentvolumeclaim": "data-db-0"}
    node = {"instance": "10.0.0.21:9100", "pod": "node-exporter-x7k2p"}
    mount = {**node, "device": "/dev/sda6", "fstype": "xfs", "mountpoint": "/var"}
    disk = np.where(days < -5, 300e9, 480e9)
    seconds = (days - days[0]) * 86_400
    series = [
        ("kubelet_volume_stats_used_bytes", claim, 300e9 + 2e9 * days),
        ("kubelet_volume_stats_capacity_bytes", claim, np.where(days < -3, 350e9, 500e9)),
        ("node_filesystem_size_bytes", mount, disk),
        ("node_filesystem_avail_bytes", mount, disk - 180e9 - 1e9 * days),
        ("node_memory_MemTotal_bytes", node, 15 * GIB),
        ("node_memory_MemAvailable_bytes", node, (8 - 0.02 * days) * GIB),
        ("node_cpu_seconds_total", {**node, "cpu": "0", "mode": "idle"}, 0.3 * seconds),
        ("node_cpu_seconds_total", {**node, "cpu": "0", "mode": "user"}, 0.7 * seconds),
        ("etcd_mvcc_db_total_size_in_bytes", {"instance": "10.0.0.11:2381"}, 2e9 + 1e7 * days),
        ("etcd_mvcc_db_total_size_in_bytes", {"instance": "10.0.0.12:2381"}, 1e9),
        ("etcd_server_quota_backend_bytes", {}, 4e9),
    ]
    for n in range(6):
        for container in ({"container": "app"}, {}):
            pod = {"namespace": "default", "pod": f"web-5d8f7c9b6-x7k2{n}", **container}
            series.append(("container_memory_working_set_bytes", pod, (2 + 0.02 * days) * GIB))
            series.append(("container_cpu_usage_seconds_total", pod, 0.25 * seconds))
    return [({"__name__": name, **labels}, values + 0 * days) for name, labels, values in series]


EXPECTED_DAYS = {
    ("db", "volume data-db-0"): 100,
    ("wk-1", "disk space on /var"): 300,
    ("wk-1", "memory"): 400,
    ("etcd", "database quota"): 200,
}
