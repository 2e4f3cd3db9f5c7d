"""A target whose state and clients are those of a modelled cluster, so that every kind of plan can be made for it."""

import weakref
from collections.abc import Iterable
from contextlib import nullcontext
from functools import cached_property, partial
from pathlib import Path
from typing import Any, NoReturn

from meshlab.base.single_flight import SingleFlightCache
from meshlab.live.clients import Clients
from meshlab.live.talos.secrets_bundle import SecretsBundle
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.live.vault import Health, Seal
from meshlab.model import Topology
from meshlab.provision.adopt import ADOPTED
from meshlab.provision.modelled.cluster import ModelledCluster
from meshlab.provision.modelled.kubernetes import OWNER_ID, ModelledKubernetes
from meshlab.provision.modelled.omni import ModelledOmni
from meshlab.provision.modelled.talos import ModelledTalos
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.plan.step import Step
from meshlab.provision.state.connections import KUBECONFIG, TALOSCONFIG, Connections
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import Record, RecordKind
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.systems.aws.calls import AwsStep
from meshlab.provision.systems.aws.instances import InstanceType
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.images import get_declared_architecture
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.joining import MachineJoined
from meshlab.provision.systems.omni.reconfiguring import ReconfigureMachine
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.results import MachineResult
from meshlab.provision.systems.session import ModelTarget
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from meshlab.provision.systems.vault.initialization import InitializeVault
from meshlab.provision.systems.vault.keys import INIT_REPLY

_SECRETS = SingleFlightCache()
"""Machines are probed in threads, and both sides of each comparison must get the same secrets."""


def build_target(cluster: ModelledCluster, spec: Topology, empty_folder: Path) -> Target:
    """Return the target on which `spec` is planned for a modelled cluster. Nothing is written to the folder."""
    # A real target gives the steps their real durations. With no clients, it cannot create a connection.
    offline = Target("model", empty_folder, clients=Clients())
    context = _ModelledConnections(cluster, spec, offline).context
    return ModelTarget("model", empty_folder, clients=Clients(), context=context)


def _probe(cluster: ModelledCluster, spec: Topology, step: Step, context: OperationContext) -> Probe:
    """Probe a step as a live plan does where its system is modelled, and otherwise compare it with the applied step."""
    operation = create_operation(step)
    if isinstance(operation, ApplyManifest | ReconfigureMachine):
        return operation.probe(context)
    if isinstance(operation, MachineJoined):  # New servers are assumed to have booted.
        return Found(MachineResult(uuid=step.declaration.address))

    applied = cluster.completed_steps.get(step_ids.get_creation_id(step.id))
    if isinstance(operation, InstanceType):
        applied = cluster.completed_steps.get(f"aws/{step.declaration.machine}")
    if applied is None:
        return Absent()
    earlier = create_operation(applied)
    if operation == earlier or step.irreversible or step.intent == "remove":
        return Found()

    if isinstance(operation, ApplyConfiguration | SyncOmniCluster):
        return operation.probe(context)
    if isinstance(operation, AwsStep):
        return Found(differs=operation.compare_with(earlier, spec))
    if isinstance(operation, WaitOperation):
        # A member has passed the checks of its own. Another wait has changed because something new must join.
        return Found() if step.declaration.machine else Absent()
    return Found(differs=(FieldDiff("settings", description="its settings change"),))


class _ModelledConnections(Connections):
    """Clients that answer from the model."""

    def __init__(self, cluster: ModelledCluster, spec: Topology, target: Target) -> None:
        super().__init__(target, cluster.topology.name, _NamesOnlyStore(cluster, target.directory))
        self._model = cluster
        self._spec = spec
        self.context = OperationContext(
            target=target,
            cluster=self.cluster,
            secret_store=self.secret_store,
            connections=self,
            journal=_CompletedJournal(cluster, target.directory),
            probe_model=partial(_probe, cluster, spec),
        )
        self._omni = ModelledOmni(cluster, spec.versions, self.context)

    @property
    def systems(self) -> tuple[str, ...]:
        return ("talos", "kubernetes", "vault", *(["omni"] if self._model.mode == "omni" else []))

    @property
    def talosconfig(self) -> Talosconfig:
        return Talosconfig(self.cluster, (), identity=OWNER_ID if self._model.mode == "omni" else "")

    @property
    def talos_secrets(self) -> SecretsBundle:
        return _SECRETS.get_or_compute("talos", _generate_talos_secrets)

    @cached_property
    def kubernetes(self) -> ModelledKubernetes:
        return ModelledKubernetes(self._model)

    @property
    def aws(self) -> Any:
        return _InstanceCatalog((self._spec, self._model.topology))

    def talos(self, address: str, **options: Any) -> Any:
        return nullcontext(ModelledTalos(self._model, address, self.context))

    def omni(self, **options: Any) -> Any:
        return nullcontext(self._omni)

    def vault(self, pod: str, token: object = None) -> Any:
        return nullcontext(_VaultServer(self._model, pod))

    def find_unreachable_machines(self, topology: Topology) -> Iterable[str]:
        return ()


def _generate_talos_secrets() -> SecretsBundle:
    """An RSA key would take a second."""
    return SecretsBundle.generate(service_account_key="ecdsa")


class _NamesOnlyStore(SecretStore):
    """A secret store that lists the entries of a running cluster, but has no value to read."""

    def __init__(self, cluster: ModelledCluster, folder: Path) -> None:
        super().__init__(folder / "secrets", folder / "key")
        self._names = [KUBECONFIG, TALOSCONFIG]
        if "vault/init" in cluster.steps:
            self._names.append(INIT_REPLY)
        if cluster.has_only_workloads:
            self._names.append(ADOPTED)

    def names(self) -> tuple[str, ...]:
        return tuple(self._names)


class _CompletedJournal(Journal):
    """The journal of one run that marked its resources and completed all of its steps."""

    def __init__(self, cluster: ModelledCluster, folder: Path) -> None:
        super().__init__(folder / "journal", prepare=_refuse_write)
        # It lives as long as its target, which nothing closes.
        weakref.finalize(self, self._db.close)
        record = partial(Record, 0, "model", attempt=1, data={"owner": OWNER_ID})
        self._records = [record("", RecordKind.INTENT)]
        self._records += [record(step, RecordKind.RESULT) for step in cluster.completed_steps]

    def records(self, run: str | None = None, *, after: int = 0) -> list[Record]:
        return self._records


def _refuse_write() -> NoReturn:
    raise AssertionError("planning must not write to the journal")


class _VaultServer:
    """The status of an unsealed server. The first pod is the active one."""

    def __init__(self, cluster: ModelledCluster, pod: str) -> None:
        self._seal = InitializeVault.from_step(cluster.steps["vault/init"]).seal
        self._is_standby = not pod.endswith("-0")

    def health(self) -> Health:
        return Health(429 if self._is_standby else 200, True, sealed=False, standby=self._is_standby)

    def read_seal(self) -> Seal:
        return Seal(self._seal, sealed=False, migrating=False)


class _InstanceCatalog:
    """EC2's descriptions of instance types, as far as the machines of some specs show them."""

    def __init__(self, topologies: Iterable[Topology]) -> None:
        self._machines = {machine.instance_type: machine for item in topologies for machine in item.machines}

    def rows(
        self, service: str, operation: str, key: str, *, InstanceTypes: list[str]
    ) -> list[dict[str, Any]]:
        rows = []
        for machine in (self._machines[name] for name in InstanceTypes):
            # meshlab attaches only the root volume, so any other disk is the instance store.
            stores = [
                {"SizeInGB": disk.size // 10**9, "Count": 1} for disk in machine.disks if not disk.system
            ]
            rows.append(
                {
                    "InstanceType": machine.instance_type,
                    "ProcessorInfo": {"SupportedArchitectures": [get_declared_architecture(machine)]},
                    "InstanceStorageInfo": {"Disks": stores},
                }
            )
        return rows
