"""What holds for all tests: the order of their files, and no deadline for an example on a busy machine.

What takes minutes runs first, so that files side by side end together.
"""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Iterator
from dataclasses import replace
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from hypothesis import Phase, settings

from meshlab.gc_tuning import look_seldom
from support.isolation import Isolation
from support.needs import counted

if TYPE_CHECKING:
    from fakes.awslab import Loop
    from meshlab.emulate.aws.moto.backend import MotoBackend

# What is imported is compiled once and kept, not by each of the thousand processes that tests start.
sys.dont_write_bytecode = False
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
look_seldom()
# Before any test imports gRPC: its fork handlers crash or hang the child processes of in-process emulators.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
# Tests run side by side already; threads of linear algebra would only spin beside them.
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
# pytest-xdist sets it for its workers; what is piped goes to a file, not to a terminal of some width.
os.environ.pop("COLUMNS", None)
# Before any test module is imported: some libraries read the home directory at import.
ISOLATION = Isolation(Path(__file__).parent.parent)
# The reference runs the newest Talos that is known, and an upgrade needs a later one.
os.environ["MESHLAB_PUBLISHED"] = "ghcr.io/siderolabs/installer:v1.13.10"
# Databases of chains grow: what is computed of them is that of one day (1 December 2026), whenever the tests run.
os.environ["SOURCE_DATE_EPOCH"] = "1796083200"
# Explaining a failure traces every line of every example, which makes parsing a spec twenty times slower.
settings.register_profile(
    "meshlab",
    deadline=None,
    derandomize=True,
    phases=[phase for phase in Phase if phase is not Phase.explain],
)
settings.load_profile("meshlab")

ROOT = Path(__file__).parent
SLOW = {ROOT / line for line in (ROOT / "slow.txt").read_text().splitlines() if not line.startswith("#")}
LONGEST_FIRST = (
    "notebooks/test_embedded.py",
    "provision/e2e/test_bring_up_and_destroy.py",
    "provision/systems/aws/test_steps_aws.py",
    "provision/run/test_crash.py",
    "live/aws/test_aws_client.py",
    "commands/test_cli.py",
    "project/documents/test_documents.py",
    "planning/test_explore.py",
    "emulate/kubernetes/test_faults.py",
    "emulate/pods/test_vault.py",
    "emulate/test_etcd.py",
    "incident/rank/test_joined.py",
    "project/test_scripts.py",
    # Not beside the first cluster: a cluster uses CPU while it waits, so two that slow each other down cost more.
    "provision/e2e/test_through_omni.py",
)


def pytest_configure(config: pytest.Config) -> None:
    """Fail the run if tests write outside their own folders."""
    config.pluginmanager.register(ISOLATION, "isolation")


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark the tests of slow files as long."""
    if item.path in SLOW:
        item.add_marker(pytest.mark.long)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Puts the longest files first; all others stay in their order."""
    place = {name: number for number, name in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: place.get(item.path.relative_to(ROOT).as_posix(), len(place)))


def pytest_collection_finish() -> None:
    """Leaves what is there by now, modules and tests, out of every later look for garbage: it takes long, and stays."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def ctrl_c_interrupts() -> None:
    """Gives SIGINT back to Python: a start in the background, or a library in an earlier test, may have taken it."""
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session")
def loop() -> Iterator[Loop]:
    from fakes.awslab import Loop

    loop = Loop()
    yield loop
    loop.close()


@pytest.fixture(scope="session")
def moto(loop: Loop) -> Iterator[MotoBackend]:
    """One moto for all tests: it takes seconds to start, and a fixture that files import is another one in each."""
    from meshlab.emulate.aws.moto.backend import MotoBackend

    backend = MotoBackend()
    loop.run(backend.start())
    yield backend
    loop.run(backend.stop())


@pytest.fixture(scope="session")
def simulations() -> list[tuple[object, dict]]:
    return []


@pytest.fixture(scope="module")
def shared_simulations(simulations: list[tuple[object, dict]]) -> Iterator[None]:
    """Let `explain` reuse its simulations for an equal topology and parameters. Not for tests of reproducibility."""
    explain = import_module("meshlab.incident.rank.simulation.explain")
    staged = explain.staged

    def shared(*arguments: object) -> object:
        stage = staged(*arguments)
        inputs = (stage.topology, stage.parameters)
        if all(inputs != known for known, _ in simulations):
            simulations.append((inputs, {}))
        return replace(stage, memory=next(memory for known, memory in simulations if known == inputs))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(explain, "staged", shared)
        yield


@pytest.hookimpl(trylast=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Says what the skipped tests lack, in one line before pytest's own last one."""
    reports = terminalreporter.stats.get("skipped", [])
    told = [report.longrepr[2] for report in reports if isinstance(report.longrepr, tuple)]
    terminalreporter.write_line(counted(told))
