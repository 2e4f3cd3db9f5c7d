"""Connect to Omni, translate its errors, and match its machines to those of the spec."""

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager

from meshlab.live.errors import NoRouteError
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.machine_labels import CLUSTER_LABEL
from meshlab.live.omni.resources import CLUSTER_STATUS
from meshlab.live.omni.talos_proxy import connect_through_omni
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.outcome import Reaction, StepFailed
from meshlab.provision.systems.aws.instances import find_terminated_instances
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.results import MachineResult

BYPASS_OMNI_HINT = (
    "To change the workloads without Omni, set `kubeconfig` in the target to a file that was saved earlier with"
    " `omnictl kubeconfig --break-glass`"
)


@contextmanager
def connect_to_omni(
    context: OperationContext, action: str, *, mutating: bool = False
) -> Iterator[OmniClient]:
    """Yield an Omni client. Set `mutating` for writes, whose outcome is unknown if the response is lost.

    Raises
    ------
    StepFailed
        Omni rejected a request or did not respond.
    """
    try:
        with context.connections.omni() as client:
            yield client
    except NoRouteError as error:
        # No request was sent. Planning can continue, and reports what it could not observe.
        raise StepFailed(str(error), "stop", unresponsive=True) from None
    except OmniError as error:
        reaction: Reaction = "stop"
        if error.outcome_unknown:
            reaction = "unknown" if mutating else "retry"
        elif error.code in ("FAILED_PRECONDITION", "ABORTED", "RESOURCE_EXHAUSTED"):
            reaction = "retry"  # a concurrent update, or rate limiting
        raise StepFailed(f"{action}: {error}", reaction, unresponsive=error.unresponsive) from None


def connect_to_machine(
    context: OperationContext, omni: OmniClient, cluster: str, uuid: str
) -> AbstractContextManager[TalosClient]:
    """Return a Talos client for a machine, through Omni's proxy. `cluster` is empty if the machine is in none."""
    if context.is_modelled:  # A modelled machine's id is its address.
        return context.connections.talos(uuid)
    timeout_s = context.target.timeouts.call
    return connect_through_omni(omni.endpoint, omni.account, cluster, uuid, timeout_s=timeout_s)


def read_layout_version(omni: OmniClient, cluster: str) -> str:
    """Return the Talos version in whose layout Omni generates a cluster's configs; empty if it has no such cluster.

    That is the cluster's first version, unless a user of Omni 1.15 or later has set another config contract.
    """
    status = omni.find(CLUSTER_STATUS, cluster)
    return str(status.spec.config_version_contract or status.spec.initial_talos_version) if status else ""


def list_eligible_machines(context: OperationContext, omni: OmniClient) -> list[Resource]:
    """Return the machines that belong to this cluster, are labelled for it, or are unassigned.

    Other clusters' machines are excluded, because another site of the account may use the same private addresses.
    """
    return [
        machine
        for machine in omni.machines()
        if (machine.spec.cluster or machine.labels.get(CLUSTER_LABEL)) in (None, context.cluster)
    ]


def is_stale(machine: Resource) -> bool:
    """Return whether a machine is disconnected and in no cluster, as a server is that was swapped before its use."""
    return not (machine.spec.connected or machine.spec.cluster)


def find_machine(machines: list[Resource], address: str, instance: str = "") -> Resource | None:
    """Return the Omni machine that matches a machine of the spec, or None if it has not joined.

    EC2 machines match by instance ID, others by address. A connected machine with the cluster label is preferred, and
    a stale one is passed over.

    Raises
    ------
    StepFailed
        More than one machine matches.
    """
    if instance:
        candidates = [
            machine for machine in machines if machine.spec.platform_metadata.instance_id == instance
        ]
    else:
        candidates = [machine for machine in machines if has_address(machine, address)]
    preferred = [
        machine for machine in candidates if machine.spec.connected and CLUSTER_LABEL in machine.labels
    ]
    candidates = preferred or [machine for machine in candidates if not is_stale(machine)] or candidates[:1]
    if len(candidates) > 1:
        names = ", ".join(machine.id for machine in candidates)
        raise StepFailed(
            f"Omni has {len(candidates)} machines at {address}: {names}; plan again once Omni shows the old ones"
            f" as disconnected, or set the label {CLUSTER_LABEL} to the cluster name on the correct one",
            "needs-you",
        )
    return candidates[0] if candidates else None


def get_machine_uuid(context: OperationContext, join_step: str) -> str:
    """Return the UUID that a join step found, or that of the machine which replaced it after a failed inspection.

    Raises
    ------
    MissingPrerequisiteError
        The machine has not joined.
    """
    inspection_step = step_ids.OMNI_INSPECTION.format(step_ids.OMNI_JOIN.read_subject(join_step))
    inspection = context.get_result(inspection_step).read_as(MachineResult)
    return inspection.uuid or context.require_result(join_step).read_as(MachineResult).uuid


def has_address(machine: Resource, address: str) -> bool:
    """Return whether `address` is among the machine's last known addresses in Omni."""
    return address in [cidr.partition("/")[0] for cidr in machine.spec.network.addresses]


def find_offline_machines(context: OperationContext, machines: Iterable[Resource]) -> list[Resource]:
    """Return the machines that are disconnected or whose EC2 instances were terminated.

    Omni reports a machine as connected for up to five minutes after the last contact (siderolabs/omni v1.10.4
    ``internal/pkg/siderolink/manager.go``, ``PeerDownInterval``). AWS reports a termination immediately.
    """
    candidates = list(machines)
    instances = {
        machine.spec.platform_metadata.instance_id for machine in candidates if machine.spec.connected
    } - {""}
    terminated_ids = find_terminated_instances(context, instances) if instances else set()
    return [
        machine
        for machine in candidates
        if not machine.spec.connected or machine.spec.platform_metadata.instance_id in terminated_ids
    ]
