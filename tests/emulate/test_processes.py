"""Starting, signalling and cleaning up child processes, and cancelling background tasks."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest

from meshlab.emulate.processes import tasks
from meshlab.emulate.processes.processes import ProcessTable, clean, find_orphans
from support.clock import WAIT_TIMEOUT_S
from support.needs import format_skip_reason

SLEEPER = [sys.executable, "-c", "import time; print('up', flush=True); time.sleep(600)"]
IGNORES_SIGTERM = [
    sys.executable,
    "-c",
    "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('up', flush=True); time.sleep(600)",
]


def wait_until(condition, deadline_s: float = WAIT_TIMEOUT_S) -> None:
    end = time.monotonic() + deadline_s
    while not condition():
        assert time.monotonic() < end, "did not happen in time"
        time.sleep(0.01)


async def wait_for_startup(log: Path) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        while "up" not in log.read_text():  # noqa: ASYNC110 (another process writes it)
            await asyncio.sleep(0.01)


def has_exited(pid: int) -> bool:
    return not psutil.pid_exists(pid) or psutil.Process(pid).status() == psutil.STATUS_ZOMBIE


def test_killed_process_is_unregistered(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        child = await table.spawn("sleeper", SLEEPER, log=tmp_path / "log")
        assert [leftover.pid for leftover in find_orphans(tmp_path)] == [child.pid]
        await table.kill("sleeper")
        assert child.returncode == -signal.SIGKILL
        assert find_orphans(tmp_path) == []
        assert table.running() == []

    asyncio.run(scenario())


def test_terminate_escalates_to_sigkill(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        child = await table.spawn("stubborn", IGNORES_SIGTERM, log=tmp_path / "log")
        await wait_for_startup(tmp_path / "log")
        await table.terminate("stubborn", grace_s=0.2)
        assert child.returncode == -signal.SIGKILL

    asyncio.run(scenario())


def test_pause_and_resume(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        child = await table.spawn("sleeper", SLEEPER, log=tmp_path / "log")
        await table.pause("sleeper")
        wait_until(lambda: psutil.Process(child.pid).status() == psutil.STATUS_STOPPED)
        assert child.running
        await table.resume("sleeper")
        wait_until(lambda: psutil.Process(child.pid).status() != psutil.STATUS_STOPPED)
        await table.close()

    asyncio.run(scenario())


def test_paused_process_terminates_gracefully(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        child = await table.spawn("sleeper", SLEEPER, log=tmp_path / "log")
        await table.pause("sleeper")
        await table.terminate("sleeper")
        assert child.returncode == -signal.SIGTERM

    asyncio.run(scenario())


def test_duplicate_process_name_is_rejected(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        await table.spawn("sleeper", SLEEPER, log=tmp_path / "log")
        with pytest.raises(RuntimeError, match="sleeper is already running"):
            await table.spawn("sleeper", SLEEPER, log=tmp_path / "log")
        await table.close()

    asyncio.run(scenario())


def test_cancelled_spawn_still_registers_process(tmp_path: Path) -> None:
    async def scenario() -> None:
        table = ProcessTable(tmp_path)
        starting = asyncio.create_task(table.spawn("sleeper", SLEEPER, log=tmp_path / "log"))
        await asyncio.sleep(0)
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        async with asyncio.timeout(WAIT_TIMEOUT_S):
            while not table.running():  # noqa: ASYNC110 (the spawn continues in the background)
                await asyncio.sleep(0.01)
        await table.close()
        assert find_orphans(tmp_path) == []

    asyncio.run(scenario())


def test_ownership_is_updated_on_start_and_exit(tmp_path: Path) -> None:
    class Owners:
        def __init__(self) -> None:
            self.owned: dict[int, str] = {}

        def register_process(self, pid: int, machine: str) -> None:
            self.owned[pid] = machine

        def unregister_process(self, pid: int) -> None:
            self.owned.pop(pid)

    async def scenario() -> None:
        owners = Owners()
        table = ProcessTable(tmp_path, owners)
        child = await table.spawn("sleeper", SLEEPER, log=tmp_path / "log", machine="master-1")
        assert owners.owned == {child.pid: "master-1"}
        assert table.running("master-2") == []
        await table.close()
        assert owners.owned == {}

    asyncio.run(scenario())


SUPERVISOR = """
import asyncio, sys
from pathlib import Path
from meshlab.emulate.processes.processes import ProcessTable
async def main():
    table = ProcessTable(Path(sys.argv[1]))
    sleeper = [sys.executable, "-c", "import time; time.sleep(600)"]
    child = await table.spawn("sleeper", sleeper, log=Path(sys.argv[1]) / "log")
    print(child.pid, flush=True)
    await asyncio.sleep(600)
asyncio.run(main())
"""


@pytest.mark.skipif(
    not sys.platform.startswith("linux"),
    reason=format_skip_reason("Linux", "only it tells a child of its parent's death"),
)
def test_children_die_with_killed_supervisor(tmp_path: Path) -> None:
    with subprocess.Popen(
        [sys.executable, "-c", SUPERVISOR, str(tmp_path)], stdout=subprocess.PIPE, text=True
    ) as supervisor:
        assert supervisor.stdout is not None
        pid = int(supervisor.stdout.readline())
        assert not has_exited(pid)
        supervisor.kill()
    wait_until(lambda: has_exited(pid))
    assert find_orphans(tmp_path) == []


def test_clean_kills_orphans(tmp_path: Path) -> None:
    with subprocess.Popen(SLEEPER, process_group=0, stdout=subprocess.DEVNULL) as orphan:
        registry = tmp_path / "processes"
        registry.mkdir()
        started = psutil.Process(orphan.pid).create_time()
        record = {"name": "etcd-master-1", "pid": orphan.pid, "started": started, "machine": "master-1"}
        (registry / "etcd-master-1.json").write_text(json.dumps(record))
        assert [leftover.name for leftover in clean(tmp_path)] == ["etcd-master-1"]
        assert has_exited(orphan.pid)
    assert list(registry.iterdir()) == []


def test_clean_ignores_reused_pid(tmp_path: Path) -> None:
    registry = tmp_path / "processes"
    registry.mkdir()
    record = {"name": "etcd", "pid": os.getpid(), "started": 1.0, "machine": None}
    (registry / "etcd.json").write_text(json.dumps(record))
    assert clean(tmp_path) == []


def test_lost_cancellation_is_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    """`asyncio.wait_for` can swallow a cancellation, which would hang the emulator's shutdown."""
    monkeypatch.setattr(tasks, "CANCEL_RETRY_S", 0.01)

    async def scenario() -> int:
        lost = []
        started = asyncio.Event()

        async def work() -> None:
            started.set()
            while True:
                try:
                    await asyncio.Event().wait()
                except asyncio.CancelledError:
                    if lost:
                        raise
                    lost.append("the first")

        task = asyncio.create_task(work())
        await started.wait()
        await tasks.cancel_and_wait(task)
        return len(lost)

    assert asyncio.run(scenario()) == 1


@pytest.mark.skipif(sys.platform != "linux", reason=format_skip_reason("Linux"))
def test_child_hostname_does_not_affect_host(
    tmp_path: Path,
) -> None:
    host_name = os.uname().nodename

    async def read_child_hostname() -> str:
        table = ProcessTable(tmp_path)
        child = await table.spawn("uname", ["uname", "-n"], log=tmp_path / "log", hostname="master-7")
        await child.wait()
        await table.close()
        return child.log.read_text().strip()

    flags = ("-u", "-Uu") if shutil.which("unshare") else ()
    granted = any(
        subprocess.run(["unshare", flag, "true"], capture_output=True).returncode == 0 for flag in flags
    )
    assert asyncio.run(read_child_hostname()) in (["master-7"] if granted else ["master-7", host_name])
    assert os.uname().nodename == host_name
