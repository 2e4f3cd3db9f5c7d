"""End-to-end tests of `simulate`: reproducibility, JSON output, interrupts and steady states."""

from __future__ import annotations

import itertools
import json
import os
import random
import signal
import subprocess
import sys
import time
from functools import cache
from hashlib import blake2b

import pytest
from numpy.random import Generator, Philox

from meshlab.model import SERVICES, InputError, Link, State, Topology
from meshlab.model.spec import data_file, reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams
from support.clock import WAIT_TIMEOUT_S


@cache
def load_cluster() -> Topology:
    return reference()


def load_leader_loss() -> Scenario:
    return load_scenario(data_file("scenarios/lose-master.yaml"), load_cluster())


def test_results_are_independent_of_worker_count() -> None:
    serial = simulate(load_cluster(), load_leader_loss(), replicates=9, seed=3)
    parallel = simulate(load_cluster(), load_leader_loss(), replicates=9, seed=3, workers=2)
    assert serial.timelines == parallel.timelines
    assert serial.to_dict() == parallel.to_dict()


def test_replicate_is_independent_of_replicate_count() -> None:
    few = simulate(load_cluster(), load_leader_loss(), replicates=3, seed=3)
    more = simulate(load_cluster(), load_leader_loss(), replicates=6, seed=3)
    assert few.timelines == more.timelines[:3]


def test_different_seeds_give_different_timelines() -> None:
    a, b = (simulate(load_cluster(), load_leader_loss(), replicates=1, seed=s).timelines[0] for s in (1, 2))
    assert a.get_intervals("etcd") != b.get_intervals("etcd")


def test_streams_are_independent() -> None:
    alone = RandomStreams(1, 2)
    interleaved = RandomStreams(1, 2)
    interleaved.get("other").random(7)
    assert alone.get("etcd").random(5).tolist() == interleaved.get("etcd").random(5).tolist()
    assert RandomStreams(1, 3).get("etcd").random() != RandomStreams(1, 2).get("etcd").random()


def test_stream_is_philox_keyed_by_name_hash() -> None:
    key = blake2b(b"1/2/etcd", digest_size=16).digest()
    expected = Generator(Philox(key=int.from_bytes(key, "little")))
    assert RandomStreams(1, 2).get("etcd").random(5).tolist() == expected.random(5).tolist()


def test_json_document_has_expected_keys() -> None:
    document = json.loads(json.dumps(simulate(load_cluster(), load_leader_loss(), replicates=2).to_dict()))
    assert set(document) == {"horizon_s", "seed", "replicates", "intervals", "services"}
    assert set(document["intervals"][0]) == {"replicate", "component", "state", "start_s", "end_s", "cause"}
    assert {row["state"] for row in document["intervals"]} <= {str(state) for state in State}
    assert set(document["services"]) == set(SERVICES)
    assert set(document["services"]["etcd"]) == {
        "downtime_s", "availability", "degraded_p50_s", "recovered", "truncated", "still_degraded",
    }  # fmt: skip
    assert set(document["services"]["etcd"]["downtime_s"]) == {"mean", "p05", "p50", "p95"}


def test_typical_replicate_is_near_medians() -> None:
    prediction = simulate(load_cluster(), load_leader_loss(), replicates=30, seed=5)
    typical = prediction.typical()
    etcd = prediction.services["etcd"]
    vault = prediction.services["vault"]
    assert typical in prediction.timelines
    assert etcd.p05 <= typical.downtime("etcd") <= etcd.p95
    assert vault.p05 <= typical.downtime("vault") <= vault.p95


def test_progress_counts_up_to_the_total() -> None:
    updates: list[tuple[int, int]] = []
    simulate(
        load_cluster(),
        load_leader_loss(),
        replicates=4,
        progress=lambda done, total: updates.append((done, total)),
    )
    assert updates == [(1, 4), (2, 4), (3, 4), (4, 4)]


def test_zero_replicates_are_rejected() -> None:
    with pytest.raises(InputError, match="must be >= 1"):
        simulate(load_cluster(), load_leader_loss(), replicates=0)


def test_no_faults_mean_no_downtime() -> None:
    prediction = simulate(load_cluster(), Scenario("quiet", 31_557_600.0), replicates=1)
    assert all(prediction.timelines[0].downtime(service) == 0 for service in SERVICES)
    assert all(
        len(prediction.timelines[0].get_intervals(name)) == 1 for name in prediction.timelines[0].components
    )


def test_importing_the_simulator_loads_no_heavy_package() -> None:
    code = (
        "import sys, meshlab.simulate; "
        "print(sorted({'numpy', 'scipy', 'pandas', 'numba', 'networkx', 'pydantic'} & sys.modules.keys()))"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout.strip() == "[]"


@pytest.mark.long
def test_ctrl_c_stops_all_workers(tmp_path: object) -> None:
    code = """
import sys
from meshlab.model.spec import data_file, reference
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.run.run import simulate
if __name__ == "__main__":
    cluster = reference()
    scenario = load_scenario(data_file("scenarios/rolling-reboot-masters.yaml"), cluster)
    def progress(done, total):
        print(done, flush=True)
    try:
        simulate(cluster, scenario, replicates=100_000, workers=2, progress=progress)
    except KeyboardInterrupt:
        print("interrupted", flush=True)
        sys.exit(130)
"""
    from pathlib import Path

    script = Path(str(tmp_path)) / "run.py"
    script.write_text(code, encoding="utf-8")
    process = subprocess.Popen(
        [sys.executable, str(script)], stdout=subprocess.PIPE, text=True, start_new_session=True
    )
    assert process.stdout
    process.stdout.readline()  # wait for the first results
    os.killpg(process.pid, signal.SIGINT)
    rest, _ = process.communicate(timeout=WAIT_TIMEOUT_S)
    assert rest.splitlines()[-1] == "interrupted"
    assert process.returncode == 130
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while time.monotonic() < deadline:
        try:
            os.killpg(process.pid, 0)
        except ProcessLookupError:
            return
        time.sleep(0.05)
    raise AssertionError("a worker is left running")


COMPONENTS = (
    "master-1", "master-2", "master-3", "worker-1", "us-east-1b", "us-east-1", "dc-1", "us-east-1--dc-1",
    "us-east-1a--us-east-1b", "us-east-1a--us-east-1c", "dc-1--dc-1", "kubespan", "discovery", "omni", "etcd",
    "vault", "vault-server", "solana", "kubernetes-api", "control-plane", "mesh", "management",
)  # fmt: skip


def sample_failure_sets() -> list[tuple[str, ...]]:
    rng = random.Random(3)
    pairs = list(itertools.combinations(COMPONENTS, 2))
    triples = [tuple(rng.sample(COMPONENTS, 3)) for _ in range(25)]
    return [*((part,) for part in COMPONENTS), *rng.sample(pairs, 45), *triples]


@pytest.mark.parametrize("down", sample_failure_sets(), ids="+".join)
def test_simulation_converges_to_steady_state(down: tuple[str, ...]) -> None:
    """The steady state assumes the worst leader, so compare it with the worst of the three."""
    steady = compute_steady_state(load_cluster(), set(down))
    faults = tuple(Fault.fail(name, 10.0 + i) for i, name in enumerate(sorted(down)))
    settled: dict[str, State] = {}
    for leader in ("master-1", "master-2", "master-3"):
        scenario = Scenario("x", 2500.0, faults, {"etcd": leader, "vault": leader})
        timeline = simulate(load_cluster(), scenario, replicates=1, seed=5).timelines[0]
        for name in steady:
            state = timeline.state_at(name, 2499.0)
            assert state is not None
            settled[name] = max(settled.get(name, state), state, key=lambda s: s.severity)
    assert settled == steady


def test_partition_converges_to_steady_state() -> None:
    steady = compute_steady_state(load_cluster(), set(), [("us-east-1", "dc-1")])
    scenario = Scenario("x", 2500.0, (Fault.partition(("us-east-1",), ("dc-1",), at=10.0),))
    timeline = simulate(load_cluster(), scenario, replicates=1).timelines[0]
    assert {name: timeline.state_at(name, 2499.0) for name in steady} == steady
    link = next(c for c in load_cluster().get_components(Link) if c.name == "us-east-1--dc-1")
    # The link is also the data centre's uplink.
    offline = dict.fromkeys(("solana", "ethereum", "tron"), State.DOWN) | {"management": State.DEGRADED}
    assert compute_steady_state(load_cluster(), set(), [link.name]) == steady | offline
