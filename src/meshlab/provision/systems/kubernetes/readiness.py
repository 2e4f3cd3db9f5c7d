"""The waits between two nodes of a rolling operation: for the machine, its Node and its workloads."""

from dataclasses import asdict, dataclass, replace

from meshlab.base.messages.sanitize import join_truncated
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.live.talos.resources import MACHINE_STATUS
from meshlab.provision.plan.declaration import Declaration
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.baseline import GUARD_KINDS, KINDS, Baseline, get_boot_id
from meshlab.provision.systems.kubernetes.reading import find_node, get_read_permissions, read_kinds
from meshlab.provision.systems.permissions import Permission
from meshlab.provision.systems.results import ReadinessResult
from meshlab.provision.systems.talos.calls import MachineOperation, has_nospace_alarm, probe_talos

SKIP_LABEL = "meshlab/skip-workload-wait"
"""A Node label that ends the wait for its workloads, for one boot. Its value is the boot ID's first 8 characters."""
_ETCD_FULL_MESSAGE = "etcd has a NOSPACE alarm, so Kubernetes cannot record whether nodes and pods are Ready"


@dataclass(kw_only=True)
class MachineReady(MachineOperation, WaitOperation):
    """Wait until Talos is running and ready, and the kubelet has reported Ready since this boot.

    Attributes
    ----------
    is_only_machine
        Whether the run reboots no other machine.
    node
        The name of its Node; empty if Kubernetes is not checked.
    """

    name = "talos.machine-ready"
    timeout_name = "nodes_ready"

    is_control_plane: bool = setting(key="control_plane", default=False, always=True)
    is_only_machine: bool = setting(key="alone", default=False, always=True)
    node: str = ""

    def list_machines(self) -> tuple[str, ...]:
        return (self.node,) if self.node else super().list_machines()

    def permissions(self) -> set[Permission]:
        return get_read_permissions("Node") if self.node else set()

    def check(self, context: OperationContext) -> Probe:
        with probe_talos(context, self.address, self.step.title) as client:
            current_boot_id = client.boot_id()
            machine = next((entry.data for entry in client.list(MACHINE_STATUS)), None)
        if machine is None or machine["stage"] != "running":
            return Absent(f"the machine's stage is {machine['stage'] if machine else 'unknown'}")
        if self.is_control_plane and has_nospace_alarm(context, self.address):
            # A larger quota takes effect only at a reboot, so that reboot must be able to finish.
            if self.is_only_machine:
                return Found(ReadinessResult(unverified=True, message=f"not verified: {_ETCD_FULL_MESSAGE}"))
            raise StepFailed(
                f"{_ETCD_FULL_MESSAGE}: use --defragment, or reboot one machine per run", "needs-you"
            )
        if not machine["status"]["ready"]:
            unmet = (
                f"{entry['name']}: {entry['reason']}"
                for entry in machine["status"].get("unmetConditions") or ()
            )
            return Absent(f"the machine is not ready ({'; '.join(unmet)})")
        if not self.node:
            return Found()
        node = find_node(read_kinds(context, self.step.title, "Node"), self.node, self.address)
        if node is None:
            return Absent("the Node is not registered")
        if get_boot_id(node) != current_boot_id:
            return Absent("the kubelet has not reported since the reboot")
        if node.health.state != "up":
            return Absent(f"the Node is not Ready: {node.health.message or node.health.reason}")
        return Found.with_details(boot_id=current_boot_id)


@dataclass(kw_only=True)
class _WorkloadCheck(WaitOperation):
    """The base of the steps that read workloads."""

    systems = ("kubernetes",)

    addresses: dict[str, str] = setting(key="machines")
    """The address of each machine, by name."""

    def list_machines(self) -> tuple[str, ...]:
        return tuple(self.addresses)

    def permissions(self) -> set[Permission]:
        return get_read_permissions(*KINDS)

    def read(self, context: OperationContext) -> tuple[Snapshot, list[Record]]:
        """Return the workloads of the cluster, and the Nodes of the machines that have one."""
        snapshot = read_kinds(context, self.step.title, *KINDS)
        nodes = (find_node(snapshot, name, address) for name, address in self.addresses.items())
        return snapshot, [node for node in nodes if node is not None]


@dataclass(kw_only=True)
class RecordWorkloads(_WorkloadCheck):
    """Record a `Baseline` as the step's result.

    Attributes
    ----------
    is_repair
        Whether the run goes on if the API is unreachable.
    checked_resources
        What the health checks of the application guard read. None in the plans of earlier releases, which lack the
        permissions for that guard and so run without it.
    """

    name = "kubernetes.baseline"

    is_repair: bool = setting(key="repair", default=False, always=True)
    checked_resources: list[str] | None = None

    def declare(self) -> Declaration:
        guarded_machines = () if self.checked_resources is None else self.list_machines()
        return replace(super().declare(), baseline_machines=guarded_machines)

    def permissions(self) -> set[Permission]:
        if self.checked_resources is None:
            return super().permissions()
        checked = {Permission("kubernetes", "list", resource) for resource in self.checked_resources}
        return get_read_permissions(*GUARD_KINDS) | checked

    def check(self, context: OperationContext) -> Probe:
        baseline = Baseline.from_snapshot(*self.read(context))
        summary = f"workloads to wait for: {len(baseline.ready)}"
        if baseline.degraded:
            summary += f"; already degraded: {join_truncated(baseline.degraded, 5)}"
        return Found(ReadinessResult(baseline=asdict(baseline), message=summary))

    def perform(self, context: OperationContext) -> Result:
        if not self.is_repair:
            return super().perform(context)
        try:
            return self.wait_until(context, lambda: self.probe(context), context.target.timeouts.call)
        except StepFailed as error:
            if context.stop.is_set():
                raise
            probe = self.probe(context)  # raises again if access was denied
            if isinstance(probe, Found):
                return probe.result
            return ReadinessResult(
                baseline={}, message=f"workloads unknown, so all pods on the node must become Ready. {error}"
            )


@dataclass(kw_only=True)
class WorkloadsRecovered(_WorkloadCheck):
    """Wait until the workloads are as available as before.

    Attributes
    ----------
    baseline_step, ready_step
        The ids of the earlier `RecordWorkloads` and, if there is one, `MachineReady`.
    has_chains
        Whether a chain node must catch up, which takes longer.
    """

    name = "kubernetes.recovered"

    baseline_step: str = setting(key="baseline")
    ready_step: str = setting(key="ready", default="", always=True)
    has_chains: bool = setting(key="chains", default=False, always=True)

    def check(self, context: OperationContext) -> Probe:
        if context.get_result(self.ready_step).read_as(ReadinessResult).unverified:
            return Found(ReadinessResult(unverified=True, message=f"not verified: {_ETCD_FULL_MESSAGE}"))
        recorded = context.require_result(self.baseline_step).read_as(ReadinessResult)
        baseline = Baseline(**recorded.baseline or {})
        snapshot, nodes = self.read(context)
        if unregistered := sorted(baseline.boot_ids.keys() - {node.name for node in nodes}):
            return Absent(f"nodes not registered: {join_truncated(unregistered)}")
        unrecovered = baseline.find_unrecovered(snapshot, nodes)
        if not unrecovered:
            return Found.with_details(workloads=len(baseline.ready))
        if any(node.labels.get(SKIP_LABEL) == get_boot_id(node)[:8] for node in nodes):
            return Found.with_details(
                f"skipped by label; not recovered: {join_truncated(unrecovered)}", skipped=list(unrecovered)
            )
        return Absent(
            f"not recovered: {join_truncated((f'{name} ({reason})' for name, reason in unrecovered.items()), 5)}",
            "Repair these workloads and resume. To continue without them, first run"
            f" `kubectl label node {nodes[0].name} {SKIP_LABEL}={get_boot_id(nodes[0])[:8]} --overwrite`",
        )

    def perform(self, context: OperationContext) -> Result:
        timeouts = context.target.timeouts
        deadline = timeouts.chains_ready if self.has_chains else timeouts.pods_running
        return self.wait_until(context, lambda: self.probe(context), deadline)
