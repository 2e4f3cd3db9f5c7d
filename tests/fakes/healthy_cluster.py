"""An in-memory replacement for `Connections` that imitates the reference cluster, with optional faults.

Responses are derived from the plan's own steps, so they prove nothing about real services. The fake is fast
enough to probe the whole cluster once for every possible missing component.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.aws import compute
from meshlab.live.aws.dns import PrivateZone
from meshlab.live.aws.objects import (
    ElasticIp,
    Gateway,
    GroupRule,
    KmsKey,
    LaunchTemplate,
    RouteTable,
    SecurityGroup,
    Subnet,
    Vpc,
)
from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos import pki, resources
from meshlab.live.talos.errors import TalosError
from meshlab.live.vault import Autopilot, Health, Seal, VaultError
from meshlab.model import Topology
from meshlab.provision.plan.outcome import Found
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.aws.calls import AwsOperation
from meshlab.provision.systems.aws.instances import LaunchTemplate as LaunchTemplateStep
from meshlab.provision.systems.aws.preflight import AwsPreflight
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import AccountResult
from meshlab.provision.systems.vault.keys import TokenRejected
from meshlab.provision.systems.vault.scheduled_snapshots import POLICY, ROLE_PATH

RUNNING = SimpleNamespace(state="Running", health=SimpleNamespace(healthy=True))


@cache
def get_shared_ca() -> pki.CertificateAndKey:
    return pki.create_ca("ed25519")


@dataclass
class ClusterFaults:
    """The components that are broken.

    Parameters
    ----------
    gone
        Ids of steps whose AWS resource, Kubernetes object or machine configuration (``talos/…-config``) is missing.
    dark
        Machines that are powered off.
    cut
        Pairs of machines without a tunnel.
    sealed
        Sealed Vault pods.
    revoked
        Whether Vault rejects every token.
    """

    gone: frozenset[str] = frozenset()
    dark: frozenset[str] = frozenset()
    cut: frozenset[tuple[str, str]] = frozenset()
    sealed: frozenset[str] = frozenset()
    revoked: bool = False


@dataclass
class HealthyCluster:
    """Responds to probes as a cluster that matches the plan, except for the faults in `broken`."""

    plan: Plan
    topology: Topology
    broken: ClusterFaults = field(default_factory=ClusterFaults)
    talosconfig: Any = None
    region: str = "eu-central-1"

    def __post_init__(self) -> None:
        masters = [machine.address for machine in self.topology.control_plane]
        self.talosconfig = SimpleNamespace(certificate=get_shared_ca().certificate, endpoints=masters)
        self.by_address = {machine.address: machine.name for machine in self.topology.machines}
        self.masters = [machine.name for machine in self.topology.control_plane]
        self.pods = {f"vault-{n}": name for n, name in enumerate(self.masters)}

    @contextmanager
    def probe_session(self) -> Iterator[None]:
        yield

    # -- machines

    def is_unreachable(self, machine: str) -> bool:
        """Return whether the machine cannot be reached with the cluster's credentials."""
        return machine in self.broken.dark or bool(
            {f"aws/{machine}", f"talos/{machine}-config"} & self.broken.gone
        )

    @contextmanager
    def talos(
        self, address: str, *, maintenance: bool = False, timeout_s: float | None = None
    ) -> Iterator[Any]:
        name = self.by_address[address]
        wiped = f"talos/{name}-config" in self.broken.gone and name not in self.broken.dark
        if maintenance != wiped or (not maintenance and self.is_unreachable(name)):
            raise TalosError("UNAVAILABLE", "no answer within 4 s", address, "Version", unresponsive=True)
        yield _FakeTalosClient(self, name)

    # -- AWS

    @property
    def aws(self) -> Any:
        return self

    def call(self, service: str, operation: str, **params: Any) -> dict[str, Any]:
        if operation == "describe_instance_attribute":
            return {"DisableApiTermination": {"Value": True}}
        if operation == "get_hosted_zone":
            return {"VPCs": [{"VPCId": "vpc"}]}
        if operation == "list_resource_record_sets":
            name, addresses = (self.plan["aws/endpoint"].settings[key] for key in ("name", "addresses"))
            values = [{"Value": address} for address in addresses]
            return {"ResourceRecordSets": [{"Name": name, "Type": "A", "ResourceRecords": values}]}
        assert operation == "describe_vpc_attribute"
        on = {"Value": "aws/vpc-dns" not in self.broken.gone}
        return {"EnableDnsSupport": on, "EnableDnsHostnames": on}

    def rows(self, service: str, operation: str, key: str, **params: Any) -> list[dict[str, Any]]:
        if operation != "describe_volumes":
            return []
        attached = [{"Device": "/dev/xvda", "InstanceId": f"aws/{name}"} for name in self.masters]
        return [{"VolumeId": "vol", "Size": 100, "VolumeType": "gp3", "Attachments": attached}]

    # -- Kubernetes

    through_omni = False

    readiness_error = ""

    def is_api_ready(self, master: str) -> bool:
        return bool(self.kubernetes.ready(master))

    @property
    def kubernetes(self) -> Any:
        return self

    @contextmanager
    def pod_streams(self, pod: str) -> Iterator[Any]:
        yield self

    def _require_api(self) -> None:
        if all(map(self.is_unreachable, self.masters)):
            raise KubernetesError("no API server answers")

    def ready(self, address: str) -> bool:
        return not self.is_unreachable(self.by_address[address])

    def read(self, manifest: Mapping[str, Any]) -> Mapping[str, Any] | None:
        self._require_api()
        for step in self.plan:
            if step.settings.get("manifest") == manifest:
                return None if step.id in self.broken.gone else manifest
        raise AssertionError(f"no step applies {manifest['kind']}")

    def list(self, api: str, kind: str, namespace: str | None = None) -> list[Any]:
        self._require_api()
        if kind == "Node":
            return [_make_node(m.name, not self.is_unreachable(m.name)) for m in self.topology.machines]
        if namespace == "vault":
            return [
                _make_pod(pod, machine, not self.is_unreachable(machine))
                for pod, machine in self.pods.items()
            ]
        chains = {w.name: w.machines[0] for w in self.topology.workloads if w.role != "vault"}
        return [
            _make_pod(f"{name}-0", machine, not self.is_unreachable(machine))
            for name, machine in chains.items()
        ]

    def pages(self, path: str, selectors: Any = None) -> Iterator[Any]:
        *_, namespace, resource = path.split("/")
        items = self.list("v1", {"nodes": "Node", "pods": "Pod"}[resource], namespace)
        yield {"items": items}

    # -- Vault

    @contextmanager
    def vault(self, pod: str, token: Any = None) -> Iterator[Any]:
        if self.is_unreachable(self.pods[pod]):
            raise VaultError("unreachable", "no answer", pod)
        if token is not None and self.broken.revoked:
            raise TokenRejected("permission denied; set vault_token_file")
        yield _FakeVaultClient(self, pod)


@dataclass
class _FakeTalosClient:
    cluster: HealthyCluster
    name: str

    def talos_version(self) -> str:
        return self.cluster.topology.versions.talos

    def service_list(self) -> dict[str, Any]:
        return {"etcd": RUNNING} if self.name in self.cluster.masters else {}

    def etcd_member_list(self, *, query_local: bool = False) -> list[Any]:
        address = {name: address for address, name in self.cluster.by_address.items()}
        return [
            SimpleNamespace(id=n, hostname=m, peer_urls=[f"https://{address[m]}:2380"], is_learner=False)
            for n, m in enumerate(self.cluster.masters, start=1)
        ]

    def etcd_status(self) -> Any:
        return SimpleNamespace(leader=1)

    def etcd_alarms(self) -> list[Any]:
        return []

    def list(self, kind: Any) -> list[Any]:
        cluster = self.cluster
        if kind is resources.MACHINE_STATUS:
            return [SimpleNamespace(data={"stage": "running"})]
        if kind is resources.VOLUME_STATUS:
            names = ["STATE", *(f"u-{name}" for w in cluster.topology.workloads for name in w.volumes)]
            return [SimpleNamespace(id=name, data={"phase": "ready"}) for name in names]
        if kind is resources.BLOCK_DEVICE:
            return []
        if kind in (resources.DISK, resources.DISCOVERED_VOLUME, resources.SYSTEM_DISK):
            return [
                SimpleNamespace(spec=kind.spec_class(dev_path=f"/dev/{disk.name}", **extra_fields))
                for disk in cluster.topology.machine(self.name).disks
                for extra_fields in [
                    {"size": int(disk.size), "transport": disk.medium} if kind is resources.DISK else {}
                ]
                if disk.system or kind is not resources.SYSTEM_DISK
            ]
        others = [m.name for m in cluster.topology.machines if m.name != self.name]
        return [
            SimpleNamespace(data={"state": "up"}, spec=None)
            for other in others
            if not self._is_peer_down(other)
        ]

    def _is_peer_down(self, other: str) -> bool:
        return self.cluster.is_unreachable(other) or bool(
            {(self.name, other), (other, self.name)} & self.cluster.broken.cut
        )


@dataclass
class _FakeVaultClient:
    cluster: HealthyCluster
    pod: str

    def _is_serving(self, pod: str) -> bool:
        return pod not in self.cluster.broken.sealed and not self.cluster.is_unreachable(
            self.cluster.pods[pod]
        )

    def health(self) -> Health:
        serving = [pod for pod in self.cluster.pods if self._is_serving(pod)]
        leads = len(serving) > len(self.cluster.pods) // 2 and serving[0] == self.pod
        return Health(200, True, self.pod in self.cluster.broken.sealed, not leads)

    def has_valid_token(self) -> bool:
        return not self.cluster.broken.revoked

    def read_seal(self) -> Seal:
        return Seal("shamir", self.pod in self.cluster.broken.sealed, migrating=False)

    def autopilot(self) -> Autopilot:
        healthy = all(map(self._is_serving, self.cluster.pods))
        return Autopilot(healthy, int(healthy), self.pod, tuple(self.cluster.pods), ())

    def read(self, path: str) -> dict[str, Any]:
        if path.startswith("sys/policy/"):
            chains = self.cluster.plan["vault/policy"].settings["policy"]
            return {"rules": chains if path.endswith("chains") else POLICY}
        if path == ROLE_PATH:
            return {"certificate": get_shared_ca().certificate}
        return {"min_quorum": len(self.cluster.pods), "cleanup_dead_servers": False}

    def find(self, path: str) -> dict[str, Any]:
        return {} if path == ROLE_PATH and "vault/may-save" in self.cluster.broken.gone else self.read(path)

    def policies(self) -> tuple[str, ...]:
        return ("snapshots", *(() if "vault/policy" in self.cluster.broken.gone else ("chains",)))

    def engines(self) -> tuple[str, ...]:
        return () if "vault/kv" in self.cluster.broken.gone else ("kv/",)

    def auth_methods(self) -> tuple[str, ...]:
        return ("keeper/", *(() if "vault/kubernetes-auth" in self.cluster.broken.gone else ("kubernetes/",)))

    def audit_devices(self) -> tuple[str, ...]:
        return () if "vault/audit" in self.cluster.broken.gone else ("file/", "stdout/")


def _make_node(name: str, ready: bool) -> dict[str, Any]:
    status = "True" if ready else "Unknown"
    return {"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": status}]}}


def _make_pod(name: str, machine: str, ready: bool) -> dict[str, Any]:
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": str(ready)}]}
    return {"metadata": {"name": name}, "spec": {"nodeName": machine}, "status": status}


def patch_aws(cluster: HealthyCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the AWS steps find the fake cluster's resources without an account."""

    def find(operation: AwsOperation, context: OperationContext) -> Any:
        step = operation.step
        return None if step.id in cluster.broken.gone else _make_aws_resource(step)

    def instance(aws: object, step: str) -> Any:
        return SimpleNamespace(id=step, state="running", private_ip="", public_ip="", zone="")

    monkeypatch.setattr(AwsOperation, "find", find)
    monkeypatch.setattr(AwsPreflight, "check", lambda *_: Found(AccountResult(image="ami")))
    monkeypatch.setattr(compute, "get_instance", instance)
    monkeypatch.setattr("meshlab.provision.systems.aws.instances.get_instance", instance)
    monkeypatch.setattr(LaunchTemplateStep, "find_differences", lambda *_: ())


def _make_aws_resource(step: Step) -> Any:
    settings = step.settings
    if step.operation == "aws.vpc":
        return Vpc("vpc", settings["cidr"], "available")
    if step.operation == "aws.subnet":
        return Subnet(step.id, "vpc", settings["zone"], settings["cidr"], settings["public"])
    if step.operation == "aws.gateway":
        return Gateway("gateway", "vpc")
    if step.operation == "aws.route-table":
        pairs = tuple((name, name) for name in settings["subnets"])
        return RouteTable("table", "vpc", (("0.0.0.0/0", "gateway"),), pairs, False)
    if step.operation == "aws.security-group":
        rules = (
            GroupRule(r["protocol"], r["first"], r["last"], tuple(r["peers"])) for r in settings["rules"]
        )
        return SecurityGroup(
            "group", "vpc", "group", tuple(rules), (GroupRule("-1", -1, -1, ("0.0.0.0/0",)),)
        )
    if step.operation == "aws.launch-template":
        return LaunchTemplate("template", "template", 1)
    if step.operation == "aws.disk-key":
        return KmsKey("key", "arn", "Enabled", (settings["alias"],))
    if step.operation == "aws.address":
        return ElasticIp(step.id, "198.51.100.1", "association", f"aws/{settings['machine']}")
    if step.operation == "aws.endpoint":
        return PrivateZone("zone", settings["name"], "")
    address = settings["address"]
    kind = settings["instance_type"]
    return SimpleNamespace(
        id=step.id, state="running", zone="", private_ip=address, public_ip="", type=kind, description={}
    )
