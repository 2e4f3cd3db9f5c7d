"""Startup and shutdown of the AWS emulator's moto process."""

from __future__ import annotations

import asyncio
from pathlib import Path

import psutil
import pytest

from fakes.awslab import make_client
from meshlab.emulate.aws.cloud import AwsCloud
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.processes.processes import ProcessTable, find_orphans
from support.aws_faults import INSTANT


def test_stop_leaves_no_process_or_temporary_file(tmp_path: Path) -> None:
    async def scenario() -> tuple[int, bool]:
        table = ProcessTable(tmp_path)
        cloud = AwsCloud(AwsSettings(timings=INSTANT), processes=table, state_dir=tmp_path / "aws")
        await cloud.start()
        child = table.get("aws-moto")
        assert child is not None and [orphan.name for orphan in find_orphans(tmp_path)] == ["aws-moto"]
        zones = await asyncio.to_thread(_list_zones, cloud)
        await cloud.stop()
        await table.close()
        return child.pid, "us-east-1c" in zones

    pid, answered = asyncio.run(scenario())
    assert answered
    assert not psutil.pid_exists(pid)
    assert find_orphans(tmp_path) == []
    assert sorted(path.name for path in (tmp_path / "aws").iterdir()) == ["aws-requests.jsonl", "moto.log"]


def _list_zones(cloud: AwsCloud) -> list[str]:
    ec2 = make_client(cloud.endpoint, "ec2", credentials=cloud.credentials)
    names = [zone["ZoneName"] for zone in ec2.describe_availability_zones()["AvailabilityZones"]]
    ec2.close()
    return names


def test_moto_startup_failure_gives_install_hint(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("meshlab.emulate.aws.moto.backend.sys.executable", "/bin/false")

    async def scenario() -> None:
        cloud = AwsCloud(state_dir=tmp_path)
        await cloud.start()

    with pytest.raises(RuntimeError, match=r"install moto\[server\]"):
        asyncio.run(scenario())
