"""A simulation on Dask gives the same results as a local run, and clear errors if the Dask cluster is unusable."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from meshlab.base.environment.extras import MissingExtra
from meshlab.model import InputError
from meshlab.model.spec import data_file, reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from support import needs
from support.clock import WAIT_TIMEOUT_S

# distributed emits warnings about its event loops and sockets at shutdown.
pytestmark = pytest.mark.filterwarnings("ignore")


@pytest.fixture(scope="module", autouse=True)
def distributed() -> None:
    needs.package("distributed", "distributed")


@pytest.fixture(scope="module")
def scheduler() -> Iterator[str]:
    """A scheduler with one worker of two threads, in this process."""
    from distributed import LocalCluster

    with LocalCluster(
        n_workers=1,
        threads_per_worker=2,
        processes=False,
        protocol="tcp",
        host="127.0.0.1",
        dashboard_address=None,
    ) as cluster:
        yield cluster.scheduler_address


def simulate_on(scheduler: str) -> dict[str, Any]:
    cluster = reference()
    scenario = load_scenario(data_file("scenarios/lose-master.yaml"), cluster)
    return simulate(cluster, scenario, replicates=6, seed=2, scheduler=scheduler).to_dict()


def test_dask_simulation_matches_local(scheduler: str) -> None:
    assert simulate_on(scheduler) == simulate_on("")


@pytest.fixture
def set_timeout(monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    return lambda seconds: monkeypatch.setattr("meshlab.simulate.run.dask_jobs._CONNECT_TIMEOUT_S", seconds)


def test_unreachable_scheduler_suggests_starting_one(
    set_timeout: Callable[[float], None],
) -> None:
    set_timeout(0.5)
    with pytest.raises(
        InputError, match=r"cannot reach a Dask scheduler at tcp://127\.0\.0\.1:1 .*dask scheduler"
    ):
        simulate_on("tcp://127.0.0.1:1")


def test_scheduler_without_workers_is_rejected(set_timeout: Callable[[float], None]) -> None:
    from distributed import LocalCluster

    set_timeout(5.0)

    with (
        LocalCluster(
            n_workers=0, processes=False, protocol="tcp", host="127.0.0.1", dashboard_address=None
        ) as cluster,
        pytest.raises(InputError, match="has no workers"),
    ):
        simulate_on(cluster.scheduler_address)


def test_workers_without_meshlab_are_rejected(set_timeout: Callable[[float], None]) -> None:
    from distributed import LocalCluster

    set_timeout(WAIT_TIMEOUT_S)

    code = "import sys; sys.modules['meshlab'] = None; from distributed.cli.dask_worker import main; main()"
    with LocalCluster(
        n_workers=0, processes=False, protocol="tcp", host="127.0.0.1", dashboard_address=None
    ) as cluster:
        command = [sys.executable, "-c", code, cluster.scheduler_address, "--no-nanny", "--no-dashboard"]
        worker = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        try:
            with pytest.raises(InputError, match=r"cannot run meshlab .*same meshlab version"):
                simulate_on(cluster.scheduler_address)
        finally:
            worker.terminate()
            worker.wait()


def test_missing_dask_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "distributed", None)
    with pytest.raises(MissingExtra, match=r"meshlab\[dask\]"):
        simulate_on("tcp://127.0.0.1:8786")
