"""Tests of the wrapper that stalls a real program's fsync calls without root."""

from __future__ import annotations

import asyncio
import json
import select
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.emulate.etcd.client import EtcdClient, EtcdUnavailable
from meshlab.validation.etcd import disk_stall
from meshlab.validation.etcd.group import EtcdProcesses
from meshlab.validation.experiment import Experiment
from support.clock import WAIT_TIMEOUT_S
from support.needs import format_skip_reason

pytestmark = pytest.mark.skipif(
    not disk_stall.is_supported(), reason=format_skip_reason("Linux", "5.5 on x86_64 or aarch64")
)
WRITER = """
import os, sys
file = os.open(sys.argv[1], os.O_CREAT | os.O_WRONLY)
while True:
    sys.stdin.readline()
    os.write(file, b"x")
    os.fdatasync(file)
    print("written", flush=True)
"""


def has_output_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    assert process.stdout is not None
    return bool(select.select([process.stdout], [], [], seconds)[0])


def test_writes_block_until_released(tmp_path: Path) -> None:
    command = disk_stall.build_command([sys.executable, "-c", WRITER, str(tmp_path / "file")])
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdin is not None and process.stdout is not None

    def write() -> None:
        assert process.stdin is not None
        process.stdin.write(b"\n")
        process.stdin.flush()

    try:
        write()
        assert has_output_within(process, WAIT_TIMEOUT_S) and process.stdout.readline() == b"written\n"
        process.send_signal(signal.SIGUSR1)
        write()
        assert not has_output_within(process, 0.5)
        process.send_signal(signal.SIGUSR2)
        assert has_output_within(process, WAIT_TIMEOUT_S)
    finally:
        process.kill()
        process.communicate()


def test_wrapper_propagates_exit_status() -> None:
    command = disk_stall.build_command([sys.executable, "-c", "raise SystemExit(7)"])
    assert subprocess.run(command, check=False, timeout=WAIT_TIMEOUT_S).returncode == 7


def test_the_program_dies_with_its_wrapper() -> None:
    sleeper = "import time; print(flush=True); time.sleep(600)"
    process = subprocess.Popen(
        disk_stall.build_command([sys.executable, "-c", sleeper]),
        stdout=subprocess.PIPE,
        start_new_session=True,
    )
    assert process.stdout is not None
    process.stdout.readline()
    (child,) = psutil.Process(process.pid).children()
    process.kill()
    process.wait()
    process.stdout.close()
    assert psutil.wait_procs([child], timeout=WAIT_TIMEOUT_S)[1] == []


def test_stalled_etcd_leader_is_replaced() -> None:
    options = ["validate", "etcd", "--fault", "disk-stall", "--repeats", "2", "--simulations", "100"]
    result = CliRunner().invoke(app, [*options, "--heartbeat", "50ms", "--election", "500ms", "--json"])
    assert result.exit_code == 0, result.output
    real = json.loads(result.stdout)["real"]
    assert len(real["leader_after_ms"]) == 2 and all(terms >= 1 for terms in real["terms"])


def test_stalled_member_cannot_list_alarms(tmp_path: Path) -> None:
    """Listing alarms goes through Raft. The quorum guard relies on this to detect a stalled member."""

    async def scenario() -> None:
        group = EtcdProcesses(Experiment(fault="disk-stall"), tmp_path)
        try:
            await group.start()
            host, port = group.client_address(0)
            async with EtcdClient(f"http://{host}:{port}", timeout_s=1.0) as client:
                group.stall_disk(0)
                with pytest.raises(EtcdUnavailable):
                    async with asyncio.timeout(WAIT_TIMEOUT_S):
                        while True:
                            await client.alarms()
            group.release_disk(0)
        finally:
            await group.close()

    asyncio.run(scenario())
