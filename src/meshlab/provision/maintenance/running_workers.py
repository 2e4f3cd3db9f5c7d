"""Find the workers that a running cluster has, whatever its spec says now.

An operator often edits the spec before retiring a machine. The machine's address then comes from Omni or Kubernetes,
and the rest of its description from the spec that is stored with the run that added it.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from meshlab.base.parsing.coercion import dig
from meshlab.model import Machine, MeshlabError, Topology
from meshlab.model.scheduling.nodes import CONTROL_PLANE
from meshlab.model.spec import load
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import connect_to_omni, list_eligible_machines


@dataclass(frozen=True)
class Member:
    """A worker of the running cluster. `is_in_omni` is false if only its Node was found."""

    name: str
    addresses: tuple[str, ...]
    is_in_omni: bool = False


@dataclass(frozen=True)
class Members:
    """The cluster's `workers`, and the addresses of the connected machines that Omni could add to it.

    `is_complete` is false if the system that decides the membership, Omni or else Kubernetes, could not be read.
    """

    workers: tuple[Member, ...] = ()
    unassigned_addresses: frozenset[str] = frozenset()
    is_complete: bool = False

    def has_address(self, address: str) -> bool:
        return any(address in worker.addresses for worker in self.workers)


def read_members(observed: ObservedState) -> Members:
    """Return the workers in Omni and Kubernetes; none if this state has never brought the nodes up."""
    context = observed.context
    rows = context.ownership.current_rows
    if not any(row.step == "kubernetes/nodes" and row.kind in COMPLETION_KINDS for row in rows):
        return Members()
    if observed.resolve_mode() != "omni":
        return _read_nodes(context)
    omni = _read_omni(context)
    if not omni.is_complete:
        return omni
    names = {worker.name for worker in omni.workers}
    # A Node outlasts its machine in Omni if a retirement failed halfway.
    leftovers = (node for node in _read_nodes(context).workers if node.name not in names)
    return replace(omni, workers=(*omni.workers, *leftovers))


def _read_nodes(context: OperationContext) -> Members:
    with suppress(MeshlabError):  # The plan's steps report a system that cannot be read.
        if context.connections.kubernetes.ready():  # A list would wait for its timeout.
            workers = []
            for node in context.connections.kubernetes.list("v1", "Node"):
                if CONTROL_PLANE not in (dig(node, "metadata", "labels") or {}):
                    entries = dig(node, "status", "addresses") or ()
                    addresses = tuple(entry["address"] for entry in entries if entry["type"] != "Hostname")
                    workers.append(Member(node["metadata"]["name"], addresses))
            return Members(tuple(workers), is_complete=True)
    return Members()


def _read_omni(context: OperationContext) -> Members:
    try:
        with connect_to_omni(context, "reading the machines from Omni") as omni:
            machines = list_eligible_machines(context, omni)
    except MeshlabError:  # The plan's steps report it.
        return Members()
    workers: list[Member] = []
    unassigned: set[str] = set()
    for machine in machines:
        spec = machine.spec
        addresses = tuple(cidr.partition("/")[0] for cidr in spec.network.addresses)
        if spec.cluster and spec.role == spec.WORKER:
            workers.append(Member(spec.network.hostname or machine.id, addresses, is_in_omni=True))
        elif not spec.cluster and spec.connected:
            unassigned.update(addresses)
    return Members(tuple(workers), frozenset(unassigned), is_complete=True)


def is_in_spec(member: Member, topology: Topology) -> bool:
    """Return whether the spec has a machine with this name, at one of its addresses."""
    return any(_describes(machine, member) for machine in topology.machines)


def _describes(machine: Machine, member: Member) -> bool:
    return machine.name == member.name and machine.address in member.addresses


def find_applied_machine(member: Member, observed: ObservedState) -> Machine | None:
    """Return a worker as the latest run that knew it at its address described it; None if no stored run did."""
    sites = {site.name for site in observed.topology.sites}
    machines = (machine for spec in _iter_applied_specs(member, observed) for machine in spec.machines)
    return next((item for item in machines if _describes(item, member) and item.site in sites), None)


def _iter_applied_specs(member: Member, observed: ObservedState) -> Iterator[Topology]:
    workspace = Workspace.locate(observed.context.target, observed.topology.name)
    for run in reversed(observed.journal.runs()):
        file = workspace.run(run.run).topology
        with suppress(OSError, MeshlabError):
            text = file.read_text(encoding="utf-8")
            # Searching the text avoids parsing every stored spec for a Node that meshlab did not add.
            if member.name in text and any(address in text for address in member.addresses):
                yield load(file)
