"""A small emulated environment for testing `meshlab doctor` and the preflight checks."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

import meshlab
from fakes import oci_registry, talos_site
from fakes.awslab import BackgroundLoop
from meshlab.commands.cli import app
from meshlab.emulate.aws.moto.backend import MotoBackend
from meshlab.emulate.aws.settings import AwsSettings
from meshlab.emulate.omni import service
from meshlab.emulate.omni.joining import join
from meshlab.emulate.talos.api.server import TalosApi
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.live import private_file
from meshlab.live.omni import resources as omni_types
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.target import Target, TargetTimeouts
from meshlab.provision.doctor import machines
from meshlab.provision.run.attach import list_open_runs
from support.aws_faults import INSTANT, ScheduledFaultCloud
from support.clock import WAIT_TIMEOUT_S, until

SYSTEM_DISK = DiskSpec("sda", 480 * 10**9, "sata", "Boot <b>SSD</b>", serial="S4X9")
DATA_DISK = DiskSpec("nvme0n1", 4 * 10**12, serial="N77")
SPEC = """
meshlab: v1
name: shop
versions: {talos: v1.13.9, kubernetes: v1.36.3}
sites:
  - {name: dc, place: datacentre, network: RACKS.0/24}
  - {name: us-east-1, place: aws-region, region: us-east-1, network: 10.20.0.0/16, zones: [ZONE]}  # aws
machines:
  - {name: cp-1, role: control-plane, zone: us-east-1a, address: 10.20.1.11, INSTANCE}  # aws
  - name: rack-1
    role: ROLE
    site: dc
    address: RACKS.21
    disks: [{name: sda, size: 480GB, medium: ssd, system: true}, {name: nvme0n1, size: 4TB}]
links: [{between: [dc, us-east-1], latency: 4ms}]  # aws
overlay: {name: kubespan, discovery: discovery}
discovery: {name: discovery}
raft-groups:
  - {name: etcd, engine: etcd, voters: [VOTER]}
  - {name: vault, engine: hashicorp, voters: [cp-1]}  # aws
workloads:
  - {name: bao, role: vault, group: vault, machines: [cp-1], storage: 10GiB, image: "openbao/openbao:2.7.2"}  # aws
  - {name: geth, role: ethereum, machines: [rack-1], storage: 2TiB, image: "IMAGE"}
firewalls: [{name: fw, machines: [cp-1], rules: [{protocol: udp, ports: 51820, sources: [0.0.0.0/0]}]}]  # aws
"""
READ_ONLY_CALLS = {"Get", "List", "Watch", "ReadAuditLog"}


class DoctorLab:
    """One bare-metal machine, a registry and optionally AWS and Omni. `calls` lists what Talos and Omni served."""

    def __init__(
        self, folder: Path, loop: BackgroundLoop, moto: Callable[[], MotoBackend], stack: ExitStack
    ) -> None:
        self.folder = folder
        self.loop = loop
        self._moto = moto
        self._stack = stack
        self.calls: list[str] = []
        self.site = talos_site.TalosTestSite(folder / "site", talos_site.shared_bundle(), 93)
        stack.callback(lambda: loop.run(self.site.close()))
        self.registry = stack.enter_context(oci_registry.serve_registry())
        timeouts = replace(TargetTimeouts.short(), call=WAIT_TIMEOUT_S)
        self.target = Target.for_loopback(folder, timeouts=timeouts, aws_endpoint="http://127.0.0.1:1")

    def start(
        self,
        *,
        aws: dict[str, Any] | None = None,
        omni: bool = False,
        system: dict[str, Any] | None = None,
        data: dict[str, Any] | None = None,
        edit: tuple[str, str] = ("", ""),
        then: Callable[[DoctorLab], object] = lambda lab: None,
        **hardware: Any,
    ) -> Any:
        """Start the emulators, write the spec and the target, and return the bound cluster."""
        if aws is not None:
            self._start_aws(aws)
        if omni:
            hardware["kernel_arguments"] = self._start_omni()
        disks = replace(SYSTEM_DISK, **system or {}), replace(DATA_DISK, **data or {})
        self.rack = self.site.machine("rack-1", 21, **{"disks": disks, **hardware})
        self.loop.run(self.rack.power_on())
        self.loop.run(self.rack.wait_for("maintenance", WAIT_TIMEOUT_S))
        if omni:
            statuses = self.omni.store.specs
            until(lambda: any(m.connected for m in statuses(omni_types.MACHINE_STATUS).values()), "the join")
        text = "\n".join(line for line in SPEC.splitlines() if aws is not None or "# aws" not in line)
        for name, value in {
            "RACKS": self.site.network,
            "ZONE": "{name: us-east-1a, zone-id: use1-az1, subnet: 10.20.1.0/24}",
            "INSTANCE": "instance-type: m6i.xlarge, cores: 4, public-address: true, elastic-ip: true",
            "ROLE": "control-plane" if aws is None else "worker",
            "VOTER": "rack-1" if aws is None else "cp-1",
            "IMAGE": self.registry.push("client-go:v1.17.12", "amd64"),
        }.items():
            text = text.replace(name, value)
        then(self)
        (self.folder / "spec.yaml").write_text(text.replace(*edit))
        self.target.save(self.folder / "target.json")
        self.calls.clear()
        return meshlab.load(self.folder / "spec.yaml").bind(self.target)

    def _start_aws(self, settings: dict[str, Any]) -> None:
        self.loop.run(self._moto().reset())
        settings = {"timings": INSTANT, "zone_ids": {"us-east-1a": "use1-az1"}, **settings}
        self.cloud = ScheduledFaultCloud(AwsSettings(**settings), backend=self._moto())
        self.loop.run(self.cloud.start())
        self._stack.callback(lambda: self.loop.run(self.cloud.stop()))
        self.cloud.credentials.save(self.folder)
        self.target = replace(self.target, aws_endpoint=self.cloud.endpoint)

    def _start_omni(self) -> tuple[str]:
        self.account = ServiceAccount.generate("meshlab")
        self.site.site.join = join
        self.omni = service.Omni(self.site.site, [self.account])
        self.loop.run(self.omni.start())
        self._stack.callback(lambda: self.loop.run(self.omni.stop()))
        self.sign_as(self.account)
        self.target = replace(self.target, omni_endpoint=self.omni.url, mode="omni")
        return (f"siderolink.api={self.omni.url}?jointoken={self.omni.join_token.reveal()}",)

    def sign_as(self, account: ServiceAccount) -> None:
        private_file.write(self.folder / KEY_FILE, account.environment_value().reveal())

    def command(self, name: str, *options: str) -> Any:
        files = [str(self.folder / "spec.yaml"), "--target", str(self.folder / "target.json")]
        return CliRunner().invoke(app, [name, *files, *options])

    def assert_untouched(self) -> None:
        assert set(self.calls) <= READ_ONLY_CALLS
        assert not list_open_runs(self.target, "shop")
        if hasattr(self, "cloud"):
            assert not [entry.operation for entry in self.cloud.log if entry.mutating and not entry.dry_run]


@pytest.fixture
def lab(
    tmp_path: Path, loop: BackgroundLoop, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[DoctorLab]:
    with ExitStack() as stack:
        environment = DoctorLab(tmp_path, loop, lambda: request.getfixturevalue("moto"), stack)

        def record(owner: object, name: str) -> None:
            original = getattr(owner, name)

            def recording(first: Any, call: Any, *args: Any) -> Any:
                environment.calls.append(getattr(call, "path", call).rpartition("/")[2])
                return original(first, call, *args)

            monkeypatch.setattr(owner, name, recording)

        record(TalosApi, "_authorize")
        record(service, "authorize")
        monkeypatch.setattr(machines, "CONTACT_TIMEOUT_S", 0.0)
        yield environment
