"""The machines under test: plans go through the public API, faults and observations through the Talos API."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import grpc
import yaml

import meshlab
from meshlab.api.provisioning.plans import ClusterPlan
from meshlab.base.errors import MeshlabError
from meshlab.live.talos import pki
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.disks import BlockDevice, read_disks
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import VOLUME_STATUS
from meshlab.live.target import Target
from meshlab.model import Machine
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos import layout
from meshlab.provision.systems.talos.disks import OccupiedDisk, check_disks


class Lab:
    """A spec's machines. Raises `MeshlabError` unless all are in maintenance mode with usable disks."""

    def __init__(self, spec: Path, target: Target, output: Path, full: bool) -> None:
        self.spec = spec
        self.output = output
        self.full = full
        self.target_file = output / "target.json"
        self._bind(target)
        self.machines, self.control_plane = self.live.topology.machines, self.live.topology.control_plane
        self.needs = {
            m.name: layout.build_disk_settings(PlanBuilder(self.live.topology, target), m)
            for m in self.machines
        }
        self.disks: dict[str, tuple[BlockDevice, ...]] = {}
        self.occupied: list[str] = []
        self.configured = False
        self.snapshot = ""
        self.faults: dict[str, tuple[str, set[str]]] = {}
        """For each bundle, when its fault began and the components that it affected."""
        if not any(needs.user_volumes for needs in self.needs.values()):
            raise MeshlabError(f"{spec}: needs a workload with local storage, as in tests/talos/cluster.yaml")
        for machine in self.machines:
            self._inspect(machine)

    def _bind(self, target: Target) -> None:
        self.target, self.live = target, meshlab.load(self.spec).bind(target)
        target.save(self.target_file)

    def _inspect(self, machine: Machine) -> None:
        if not machine.address:
            raise MeshlabError(f"{self.spec}: {machine.name} needs an `address`")
        try:
            self.disks[machine.name] = disks = self.read_maintenance_disks(machine)
        except TalosError as error:
            raise MeshlabError(f"{machine.name} does not respond in maintenance mode: {error}") from None
        for result in check_disks(self.needs[machine.name], disks):
            if isinstance(result, OccupiedDisk):
                self.occupied.append(result.disk)
            elif result.status == "fail":
                raise MeshlabError(f"{machine.name}: {result}")

    def _predict_installed_disks(self, name: str) -> list[BlockDevice]:
        """Return a machine's disks as they will be once Talos is installed."""
        disks = self.disks[name]
        path = self.needs[name].install_disk
        if any(disk.system for disk in disks):
            return list(disks)
        return [
            layout.predict_installed_disk(device) if path in (device.path, *device.symlinks) else device
            for device in disks
        ]

    def describe_disks(self) -> str:
        """Describe every disk, its contents and what the scenarios do to it."""
        lines = []
        for machine in self.machines:
            lines.append(f"{machine.name} at {machine.address}")
            selectors = [
                layout.SELECTORS[volume.disk_match][1] for volume in self.needs[machine.name].user_volumes
            ]
            for disk, installed in zip(
                self.disks[machine.name], self._predict_installed_disks(machine.name), strict=True
            ):
                reused = any(label.startswith("u-") for label in disk.contents)
                used = reused or any(matches(installed) for matches in selectors)
                if installed.system:
                    effect = "WIPED"
                else:
                    effect = "may get volumes" if used else "not used"
                contents = "unknown contents" if disk.signature is None else ", ".join(disk.contents)
                lines.append(f"  {effect}: {disk}: {contents or 'empty'}")
        return "\n".join(lines)

    def find_spare_volume(self) -> tuple[Machine, str] | None:
        """Return a control-plane node and one of its disk selectors that has space for the encrypted volume."""
        for machine in self.control_plane:
            needs = self.needs[machine.name]
            volumes = needs.user_volumes
            if volumes and all(volume.max_size for volume in volumes):
                extra = replace(volumes[0], name="test-encrypted", min_size="512MiB", max_size="512MiB")
                needs = replace(needs, user_volumes=(*volumes, extra))
                if all(layout.allocate(needs, self._predict_installed_disks(machine.name)).values()):
                    return machine, extra.disk_match
        return None

    def apply(self, plan: ClusterPlan) -> None:
        """Run a plan; without `full`, a bring-up or recovery stops before its first Kubernetes step."""
        until = None
        if not self.full and plan.plan.purpose in ("bring-up", "recovery"):
            steps = plan.plan.steps
            until = steps[[step.system for step in steps].index("kubernetes") - 1].id
        approval = " ".join([plan.approval, *(f"wipe {disk}" for disk in self.occupied)])
        self.configured = True
        self.occupied = []
        try:
            assert plan.apply(approval, until=until, replace=True).state == ("paused" if until else "done")
        finally:
            if run := plan.run:
                run.abort()
            # A maintenance certificate lasts for one boot.
            self._bind(replace(self.target, fingerprints={}))

    def wait(self, condition: Callable[[], Any], description: str) -> Any:
        """Return the first true result. Machines may be unreachable meanwhile."""
        deadline = time.monotonic() + self.target.timeouts.machine_running
        last = ""
        while time.monotonic() < deadline:
            try:
                if result := condition():
                    return result
            except (TalosError, grpc.RpcError) as error:
                last = f"; last error: {error}"
            time.sleep(self.target.timeouts.poll)
        raise TimeoutError(f"timed out waiting for {description}{last}")

    @contextmanager
    def talos(self, machine: Machine, maintenance: bool = False) -> Iterator[TalosClient]:
        pin = self.target.fingerprints.get(machine.address, "") if maintenance else ""
        with (
            open_context(self.target, self.live.topology.name) as context,
            context.connections.talos(machine.address, maintenance=maintenance, fingerprint=pin) as client,
        ):
            yield client

    def read_maintenance_disks(self, machine: Machine) -> tuple[BlockDevice, ...]:
        with self.talos(machine, maintenance=True) as client:
            return read_disks(client)

    def poll(self, machine: Machine, read: Callable[[TalosClient], Any], description: str) -> Any:
        """Repeat a read on a configured machine until its result is true."""

        def attempt() -> Any:
            with self.talos(machine) as client:
                return read(client)

        return self.wait(attempt, f"{description} on {machine.name}")

    def check_voters(self) -> dict[str, int]:
        """Return etcd's member ids by host name, checking that all three nodes vote and list the same members."""
        views = []
        for machine in self.control_plane:
            members = self.poll(machine, lambda client: client.etcd_member_list(query_local=True), "etcd")
            assert sorted(member.hostname for member in members) == sorted(m.name for m in self.control_plane)
            assert not any(member.is_learner for member in members)
            views.append({member.hostname: member.id for member in members})
        assert views[0] == views[1] == views[2]
        return views[0]

    def wait_for_volume(self, machine: Machine, name: str, phase: str = "ready") -> dict[str, Any]:
        """Wait for a user volume to reach a phase, or to be ``absent``, and return its status."""

        def status(client: TalosClient) -> Any:
            statuses = {resource.id: resource.data for resource in client.list(VOLUME_STATUS)}
            volume_status = statuses.get(f"u-{name}", {"phase": "absent"})
            return volume_status["phase"] == phase and volume_status

        return dict(self.poll(machine, status, f"volume {name} to be {phase}"))

    def read_volume_ids(self) -> dict[tuple[str, str], tuple[str, str | None]]:
        """Return the partition and file system UUID of each volume in the spec."""
        statuses = {
            (machine.name, volume.name): self.wait_for_volume(machine, volume.name)
            for machine in self.machines
            for volume in self.needs[machine.name].user_volumes
        }
        return {key: (status["location"], status.get("uuid")) for key, status in statuses.items()}

    @contextmanager
    def extra_volume(
        self, machine: Machine, name: str, match: str, size: str, **fields: Any
    ) -> Iterator[None]:
        """Add a user volume to a machine's configuration for the duration of the block."""
        provisioning = {"diskSelector": {"match": match}, "minSize": size, "maxSize": size}
        document = {"apiVersion": "v1alpha1", "kind": "UserVolumeConfig", "name": name}
        text = yaml.safe_dump(document | {"provisioning": provisioning} | fields)
        with self.talos(machine) as client:
            original = client.machine_configuration()
            client.apply_configuration(f"{original.reveal()}\n---\n{text}", mode="no-reboot")
        yield
        with self.talos(machine) as client:
            client.apply_configuration(original, mode="no-reboot")
        self.wait_for_volume(machine, name, "absent")

    def put_key(self, machine: Machine, key: str) -> None:
        self._call_etcd(machine, "Put", key)

    def has_key(self, machine: Machine, key: str) -> bool:
        return key.encode() in self._call_etcd(machine, "Range", key)

    def _call_etcd(self, machine: Machine, method: str, key: str) -> bytes:
        with open_context(self.target, self.live.topology.name) as context:
            ca = context.connections.talos_secrets.etcd
        client_pair = pki.issue(ca, usage="client", common_name="meshlab-test", lifetime=timedelta(hours=1))
        credentials = grpc.ssl_channel_credentials(
            ca.certificate.encode(),
            pki.standard_key_pem(client_pair.key).reveal_bytes(),
            client_pair.certificate.encode(),
        )
        options = [("grpc.ssl_target_name_override", machine.address), ("grpc.enable_http_proxy", 0)]
        # The key is field 1 of both PutRequest and RangeRequest.
        request = bytes([0x0A, len(key)]) + key.encode()
        with grpc.secure_channel(
            f"{self.target.dial(machine.address)}:2379", credentials, options
        ) as channel:
            call = channel.unary_unary(f"/etcdserverpb.KV/{method}")
            timeout = self.target.timeouts.call
            return bytes(self.wait(lambda: call(request, timeout=timeout), f"port 2379 of {machine.name}"))

    def begin_fault(self, name: str, *components: str) -> Callable[[], object]:
        """Record the start of a fault, and return a function that collects its bundle."""
        since = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
        self.faults[name] = since, set(components)
        arguments = self.spec, "--target", self.target_file, "-o", self.output / name
        return lambda: _run_cli("incident", "collect", *arguments)

    def triage(self, name: str) -> list[dict[str, Any]]:
        """Return the ranked causes for a bundle, leaving out the faults of earlier scenarios."""
        text = _run_cli("triage", self.output / name, "--since", self.faults[name][0], "--json")
        (self.output / f"{name}.triage.json").write_text(text)
        return list(json.loads(text)["causes"])


def _run_cli(*arguments: object) -> str:
    process = subprocess.run(
        [sys.executable, "-m", "meshlab", *map(str, arguments)], capture_output=True, text=True, check=False
    )
    assert process.returncode == 0, process.stderr or process.stdout
    return process.stdout
