"""Read all bound systems in parallel, within one deadline. Nothing here writes to a system or to disk."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from meshlab.live import permission
from meshlab.live.clients import SYSTEMS, Clients, client_raised, not_bound, without_userinfo
from meshlab.live.target import Target
from meshlab.model import LiveError, Machine, Topology, Workload, extras
from meshlab.model.errors import MeshlabError
from meshlab.model.plain_text import plain
from meshlab.model.review.interface import stated
from meshlab.provision.cluster.connections import Connections

TIMEOUT_S = 15.0
APP_LABEL = "app.kubernetes.io/name"
VAULT_APPS = ("vault", "openbao")
LEASES = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
"""The leader election Lease in kube-system, by service name."""
_FILTER_VALUES = 200
"""EC2's limit for one request."""

Key = tuple[str, ...]
"""A read: the system, what was read, and optionally the machine, pod or region."""


class Reads:
    """Runs reads in daemon threads, so that a client that hangs blocks neither the caller nor Ctrl-C."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._deadline = time.monotonic() + timeout_s
        self._changed = threading.Condition()
        self._pending: set[Key] = set()
        self._answers: dict[Key, Any] = {}
        self._errors: dict[Key, str] = {}
        self._abandoned = False

    def start(self, key: Key, read: Callable[[], object]) -> None:
        """Start a read. It may start further reads."""
        with self._changed:
            self._pending.add(key)
        threading.Thread(target=self._run, args=(key, read), name=f"read-{key[0]}", daemon=True).start()

    def finish(self) -> tuple[dict[Key, Any], dict[Key, str]]:
        """Wait for all reads or for the deadline, and return the answers and the error messages."""
        with self._changed:
            try:
                self._changed.wait_for(lambda: not self._pending, self._deadline - time.monotonic())
            finally:
                self._abandoned = True
            late = dict.fromkeys(self._pending, f"no response within {self._timeout_s:g} s")
            return dict(self._answers), dict(sorted((self._errors | late).items()))

    def _permit(self) -> None:
        if self._abandoned:
            raise LiveError("the status query was abandoned after a timeout or interrupt")

    def _run(self, key: Key, read: Callable[[], object]) -> None:
        answer, message = None, None
        try:
            with permission.given_by(self._permit):
                answer = read()
        except Exception as error:
            message = _message(key[0], error)
        with self._changed:
            if message is None:
                self._answers[key] = answer
            else:
                self._errors[key] = message
            self._pending.discard(key)
            self._changed.notify_all()


def _message(system: str, error: Exception) -> str:
    if isinstance(error, ModuleNotFoundError):
        try:
            return str(extras.missing(error))
        except ModuleNotFoundError:
            return f"the package {error.name} is not installed"
    if isinstance(error, MeshlabError):
        return plain(without_userinfo(str(error)), line=True).removeprefix(f"{SYSTEMS.get(system)}: ")[:400]
    return client_raised(system, error) if system in SYSTEMS else type(error).__name__


@dataclass(frozen=True, repr=False)
class Survey:
    """The raw answers of the live systems. They may hold pod specs, so results never keep a survey."""

    topology: Topology
    answers: dict[Key, Any]
    errors: dict[Key, str] = field(default_factory=dict)
    """Why a read has no answer. A key with only a system means that the system was not contacted."""
    remarks: tuple[str, ...] = ()

    def get(self, *key: str) -> Any:
        """Return the answer of a read, or None."""
        return self.answers.get(key)

    def why(self, *key: str) -> str:
        """Return why a read has no answer."""
        if key in self.errors:
            return f"{SYSTEMS[key[0]]}: {self.errors[key]}"
        return self.errors.get(key[:1], "")

    @property
    def notes(self) -> tuple[str, ...]:
        """One line for each system with failed reads, then the systems that were not contacted."""
        lines = []
        for system, name in SYSTEMS.items():
            if failed := [key for key in self.errors if key[0] == system and key[1:]]:
                what = ", ".join(dict.fromkeys(key[1] for key in failed))
                lines.append(f"{name}: cannot read {what}: {self.errors[failed[0]]}")
        return (*lines, *(text for key, text in self.errors.items() if not key[1:]), *self.remarks)


@dataclass(frozen=True)
class TalosMachine:
    """A machine as its Talos API reports it. `no_response` is the error if the connection failed."""

    stage: str = ""
    version: str = ""
    unmet: tuple[str, ...] = ()
    no_response: str = ""


def addresses(machine: Machine) -> set[str]:
    """Return the addresses of a machine, without one that an import made up."""
    return {machine.address if stated(machine, "address") else "", *machine.other_addresses} - {""}


def aws_regions(topology: Topology) -> dict[str, str]:
    """Return the region of each machine on AWS; empty where the spec names none."""
    sites = {site.name: site.region for site in topology.sites if site.place == "aws-region"}
    return {machine.name: sites[machine.site] for machine in topology.machines if machine.site in sites}


def with_timeout(target: Target, timeout_s: float) -> Target:
    """Validate a timeout, and return the target with call deadlines that fit within it."""
    if isinstance(timeout_s, bool) or not isinstance(timeout_s, (int, float)) or not 0 < timeout_s <= 3600:
        raise MeshlabError(f"timeout must be a number of seconds between 0 and 3600, got {timeout_s!r}")
    return replace(target, patience=replace(target.patience, call=timeout_s / 3, read_lag=0.0, retries=1.0))


def survey(topology: Topology, target: Target, timeout_s: float = TIMEOUT_S) -> Survey:
    """Read every system that there are credentials for. A failed read is recorded, not raised."""
    target = with_timeout(target, timeout_s)
    used = {
        "aws": bool(aws_regions(topology)),
        "vault": any(group.engine != "etcd" for group in topology.raft_groups),
        "omni": topology.orchestrator is not None,
    }
    bound = (target.clients or Clients()).systems
    reads, remarks = Reads(timeout_s), []
    skipped: dict[Key, str] = {}
    with Connections.read_only(target, topology.name) as connections:
        try:
            available = connections.systems
        except (MeshlabError, ModuleNotFoundError) as error:
            available = bound
            remarks.append(f"The stored credentials cannot be read: {_message('', error)}")
        probes = _Probes(topology, connections, reads, available)
        for system, name in SYSTEMS.items():
            if not used.get(system, True):
                remarks += [f"{name} is bound, but the spec does not use it."] if system in bound else []
            elif system in available:
                getattr(probes, system)()
            else:
                skipped[system,] = (
                    not_bound(system) if bound else f"{name}: no credentials for this cluster yet"
                )
        answers, errors = reads.finish()
    if bound and (stored := [SYSTEMS[system] for system in available if system not in bound]):
        remarks.append(f"{', '.join(stored)}: read with this cluster's credentials in {target.directory}.")
    return Survey(topology, answers, errors | skipped, tuple(remarks))


@dataclass(frozen=True)
class _Probes:
    """One public method per system, which starts that system's reads."""

    topology: Topology
    connections: Connections
    reads: Reads
    available: tuple[str, ...]

    def aws(self) -> None:
        for region in set(aws_regions(self.topology).values()):
            self.reads.start(("aws", "instances", region), partial(self._instances, region))

    def _instances(self, region: str) -> list[dict[str, Any]]:
        from meshlab.live.aws.session import AwsSession

        machines = [self.topology.machine(name) for name in aws_regions(self.topology)]
        wanted = sorted({address for machine in machines for address in addresses(machine)})
        target, found = self.connections.target, []
        with closing(AwsSession.to(replace(target, region=region or target.region), attempts=2)) as aws:
            for start in range(0, len(wanted), _FILTER_VALUES):
                filters = [{"Name": "private-ip-address", "Values": wanted[start : start + _FILTER_VALUES]}]
                found += aws.rows("ec2", "describe_instances", "Reservations", Filters=filters)
        return [instance for reservation in found for instance in reservation["Instances"]]

    def talos(self) -> None:
        for machine in self.topology.machines:
            self.reads.start(("talos", "machine status", machine.name), partial(self._machine, machine))

    def _machine(self, machine: Machine) -> TalosMachine:
        from meshlab.live.talos.errors import TalosError
        from meshlab.live.talos.resources import KUBESPAN_PEER_STATUS, MACHINE_STATUS

        if machine.address not in addresses(machine):
            raise LiveError(f"the spec does not state the address of {machine.name}")
        try:
            with self.connections.talos(machine.address) as client:
                spec, version = client.get(MACHINE_STATUS, "machine").spec, client.talos_version()
        except TalosError as error:
            if error.distrust or error.code not in ("UNAVAILABLE", "DEADLINE_EXCEEDED"):
                raise
            return TalosMachine(no_response=_message("talos", error))

        def start(what: str, read: Callable[[Any], object]) -> None:
            def run() -> object:
                with self.connections.talos(machine.address) as client:
                    return read(client)

            self.reads.start(("talos", what, machine.name), run)

        def etcd_service(client: Any) -> Any:
            service = client.service_list().get("etcd")
            if service is not None and service.state == "Running":
                start("etcd status", lambda client: client.etcd_status())
                start("etcd members", lambda client: client.etcd_member_list(query_local=True))
            return "absent" if service is None else str(service.state)

        if any(g.engine == "etcd" and machine.name in g.voters for g in self.topology.raft_groups):
            start("etcd service", etcd_service)
        if self.topology.overlay is not None:
            start("KubeSpan peers", lambda c: [_enum(p.spec, "state") for p in c.list(KUBESPAN_PEER_STATUS)])
        return TalosMachine(
            _enum(spec, "stage"), version, tuple(c.name for c in spec.status.unmet_conditions)
        )

    def kubernetes(self) -> None:
        self.reads.start(("kubernetes", "readyz"), self._ready)
        self.reads.start(("kubernetes", "nodes"), lambda: self.connections.kubernetes.list("v1", "Node"))
        if self.topology.workloads:
            self.reads.start(("kubernetes", "pods"), self._pods)
        for service in LEASES:
            if service in self.topology:
                self.reads.start(("kubernetes", "leases", service), partial(self._lease, service))

    def _ready(self) -> list[str]:
        """Return the readiness checks that fail."""
        from meshlab.live.kubernetes import KubernetesError

        try:
            answer = self.connections.kubernetes.text("GET", "/readyz")
        except KubernetesError as error:
            if error.code != 500 or "[+]" not in str(error):  # not the API server's own list of checks
                raise
            return [line[3:].split(" ")[0] for line in str(error).splitlines() if line[:3] == "[-]"] or [
                "readyz"
            ]
        if answer.strip() != "ok":
            raise LiveError("the server is not a Kubernetes API server")
        return []

    def _lease(self, service: str) -> Any:
        return self.connections.kubernetes.find(
            "coordination.k8s.io/v1", "Lease", LEASES[service], "kube-system"
        )

    def _pods(self) -> list[dict[str, Any]]:
        from meshlab.provision.manifests.vault import NAMESPACE, pods

        apps = sorted({*VAULT_APPS, *(name for w in self.topology.workloads for name in app_names(w))})
        found = self.connections.kubernetes.list("v1", "Pod", labels=f"{APP_LABEL} in ({','.join(apps)})")
        if "vault" in self.available and self._vault_client is None:
            for metadata in (pod["metadata"] for pod in found):
                if metadata["namespace"] == NAMESPACE and (name := metadata["name"]) in pods(len(found)):
                    self.reads.start(("vault", "pod health", name), partial(self._vault_pod, name))
        return found

    def _vault_pod(self, pod: str) -> Any:
        from meshlab.provision.systems.vault import keys

        target, box = self.connections.target, self.connections.strongbox

        def autopilot() -> Any:
            with self.connections.vault(pod, keys.token(target, box)) as client:
                return client.autopilot()

        with self.connections.vault(pod) as client:
            health = client.health()
        if health.active and keys.has_token(target, box):
            self.reads.start(("vault", "autopilot state"), autopilot)
        return health

    @property
    def _vault_client(self) -> Any:
        return (self.connections.target.clients or Clients()).vault

    def vault(self) -> None:
        """Read through the user's client. Without one, each pod is read once Kubernetes has listed it."""
        if self._vault_client is not None:
            self.reads.start(("vault", "sys/health"), self._vault_health)

    def _vault_health(self) -> Any:
        from meshlab.live.vault.bound import BoundVaultClient

        client = BoundVaultClient(self._vault_client, timeout_s=self.connections.target.patience.call)
        health = client.health()
        if health.initialized and not health.sealed:
            self.reads.start(("vault", "sys/leader"), lambda: client.read("sys/leader"))
            self.reads.start(("vault", "autopilot state"), client.autopilot)
        return client.url, health

    def omni(self) -> None:
        def machines() -> Any:
            with self.connections.omni() as client:
                return client.machines()

        self.reads.start(("omni", "machines"), machines)


def app_names(workload: Workload) -> set[str]:
    """Return the values of `APP_LABEL` that identify the pods of a workload."""
    if workload.role == "vault":
        return {workload.name, *VAULT_APPS}
    return {workload.name, workload.role, *(f"{workload.name}-{n}" for n in range(len(workload.machines)))}


def _enum(message: Any, name: str) -> str:
    """Return a Talos enum field without its two-word prefix: ``MACHINE_STAGE_RUNNING`` is ``running``."""
    value = message.DESCRIPTOR.fields_by_name[name].enum_type.values_by_number.get(getattr(message, name))
    return "unknown" if value is None else " ".join(value.name.lower().split("_")[2:])
