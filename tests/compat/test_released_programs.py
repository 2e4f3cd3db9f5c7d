"""Programs that were written for a release return what they returned on it. Comparing names cannot show that.

To record a release: TREE/.venv/bin/python tests/compat/test_released_programs.py COMMIT > programs.json
"""

from __future__ import annotations

import json
import sys
from datetime import UTC, date, datetime
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pytest

import meshlab

DATA = Path(__file__).parent / "data"
DAY = date(2027, 1, 1)


@cache
def load_shop() -> Any:
    """Return a measured design whose database volume fills in 100 days, and whose N+1 capacity ends in 150."""
    size = {"site": "lab", "cores": 8, "memory": "16GiB", "reserved-memory": "1GiB"}
    spec = {
        "name": "shop",
        "sites": [{"name": "lab", "network": "10.0.0.0/24"}],
        "machines": [
            {"name": f"{name}-{n}", "role": role, "address": f"10.0.0.{base + n}", **size}
            for name, role, base in (("cp", "control-plane", 10), ("wk", "worker", 20))
            for n in (1, 2, 3)
        ],
        "raft-groups": [{"name": "etcd", "engine": "etcd", "voters": ["cp-1", "cp-2", "cp-3"]}],
        "applications": [
            {"name": "web", "replicas": 6, "cores": 0.5, "memory": "3GiB"},
            {"name": "db", "cores": 1, "storage": "500GB", "volume": "network"},
        ],
    }
    days = np.arange(-14 * 24, 1) / 24
    times = datetime(2027, 1, 1, tzinfo=UTC).timestamp() + days * 86_400
    series = [("kubelet_volume_stats_used_bytes", {"persistentvolumeclaim": "data-db-0"}, 300e9 + 2e9 * days)]
    series += [
        ("container_memory_working_set_bytes", {"pod": f"web-5d8f7c9b6-x7k2{n}"}, (2 + 0.02 * days) * 2**30)
        for n in range(6)
    ]
    result = [
        {
            "metric": {"__name__": name, "namespace": "default", **labels},
            "values": list(zip(times, map(str, values), strict=True)),
        }
        for name, labels, values in series
    ]
    with TemporaryDirectory() as folder:
        (file := Path(folder) / "usage.json").write_text(json.dumps(result))
        return meshlab.load(spec).with_inputs(usage=file)


def forecast_shop() -> Any:
    return load_shop().capacity(on=DAY, samples=100)


def look_up_the_pool() -> list[Any]:
    capacity = forecast_shop()
    headroom, document = capacity.headroom, capacity.to_dict()["headroom"]
    pool = {pool.name: pool for pool in headroom.pools}[headroom.pool]
    return [
        *(
            pool.machines,
            str(pool.date),
            headroom.status,
            str(headroom.date),
            headroom.days,
            headroom.resource,
        ),
        {key: document[key] for key in ("pool", "date", "days", "latest", "limited_by", "domain")},
    ]


def read_the_first_limit() -> list[Any]:
    limit = forecast_shop().headroom.first_limit
    return [limit.status, str(limit.date), limit.days, limit.pool, limit.resource, limit.limited_by]


def lose_chain_replicas() -> dict[str, str]:
    cluster = meshlab.load(DATA / "22683f96" / "hardened.yaml")
    cluster = cluster.update(
        "tron", image="tronprotocol/java-tron:GreatVoyage-v4.8.3"
    )  # Its own lacks a fork.
    return dict(cluster.fail(*cluster["solana"].machines, cluster["tron"].machines[0]).to_frame()["state"])


PROGRAMS = {
    "2e8c3655": (look_up_the_pool, read_the_first_limit, lose_chain_replicas),
}
ANNOUNCED = {lose_chain_replicas: {"tron": "up"}}
"""The values that the changelog says have changed: a chain that fails no requests is up."""


@pytest.mark.long
@pytest.mark.parametrize(
    ("release", "program"),
    [(release, program) for release, programs in PROGRAMS.items() for program in programs],
    ids=lambda value: getattr(value, "__name__", value),
)
def test_a_released_program_returns_the_same(release: str, program: Any) -> None:
    recorded = json.loads((DATA / release / "programs.json").read_text())
    expected = recorded[program.__name__]
    if program in ANNOUNCED:
        expected |= ANNOUNCED[program]
    assert json.loads(json.dumps(program())) == expected


if __name__ == "__main__":
    print(json.dumps({program.__name__: program() for program in PROGRAMS[sys.argv[1]]}, indent=1))
