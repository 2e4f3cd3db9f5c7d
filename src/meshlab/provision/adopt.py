"""Import a running cluster: derive a spec from it and store its credentials for day-2 operations.

Machine configurations come from Talos; nodes and workloads come from Kubernetes. The tool that created the
cluster keeps managing it. A bring-up plan for it only runs checks, because reconciling would undo settings that
a spec cannot express.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from meshlab.importers.configs.kubectl import import_snapshot
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS
from meshlab.live.access.router import AccessRouter
from meshlab.live.kubernetes import connect
from meshlab.live.kubernetes_snapshot import read_kubernetes
from meshlab.live.secret import Secret
from meshlab.live.talos.client import TalosClient
from meshlab.live.talos.resources import MEMBER
from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError, UnsupportedConfiguration
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import ReachRule, Target, state_root
from meshlab.model import InputError, LiveError, Machine, Topology
from meshlab.provision.compare import has_only_checks, is_wait_step
from meshlab.provision.notices import NO_STATE_MESSAGE
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.run.attach import find_open_plan
from meshlab.provision.run.handover import editing_state
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.ownership import ENTRY as OWNERSHIP
from meshlab.provision.systems.kubernetes.waits import ApiReady, NodesReady
from meshlab.provision.systems.secret_store.operations import AdminTalosconfig
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.cluster_operations import (
    FetchKubeconfig,
    WaitForEtcdVoters,
)

CHECK_DURATION = StepDuration(1.0, 0.5, 0.5)
ADOPTED = "adopted"
"""The secret store entry that marks a cluster as created by another tool."""
_CALL_TIMEOUT_S = 10.0
_CONTROL_PLANE_TYPES = (1, 2)
"""The Talos `MachineType` values of init and control-plane nodes."""


@dataclass(frozen=True)
class DiscoveredCluster:
    """The partial specs and credentials read from a running cluster.

    Parameters
    ----------
    read_errors
        One message for each member or API that could not be read.
    """

    partial_specs: tuple[PartialSpec, ...]
    secrets: SecretsBundle
    kubeconfig: Secret[str]
    read_errors: tuple[str, ...] = ()


def discover_cluster(talosconfig: Talosconfig, target: Target) -> DiscoveredCluster:
    """Read the members, configurations, workloads and credentials of a running cluster.

    Raises
    ------
    InputError
        The talosconfig connects through Omni, or no endpoint grants it administrator access.
    """
    from meshlab.importers.table import import_text

    if talosconfig.through_omni:
        raise InputError.single(
            "--live",
            "this talosconfig connects through Omni, which does not expose cluster secrets",
            "import the output of `omnictl cluster template export` instead; to operate the cluster, then run"
            " `meshlab apply SPEC --adopt`",
        )
    with ExitStack() as stack:
        router = stack.enter_context(closing(AccessRouter(target, talosconfig.context)))

        def connect_talos(address: str) -> TalosClient:
            return stack.enter_context(router.talos(address, talosconfig, timeout_s=_CALL_TIMEOUT_S))

        first_client, member_specs = _list_members(
            connect_talos, (*talosconfig.endpoints, *talosconfig.nodes)
        )
        configurations = {}
        read_errors = []
        for member in map(_parse_member, member_specs):
            try:
                client = connect_talos(str(member.fields["address"]))
                configurations[member.name] = client.machine_configuration()
            except LiveError as error:
                read_errors.append(f"{member.name}: {error}")
        secrets = _extract_secrets(configurations.values())
        kubeconfig = first_client.kubeconfig()
        partial_specs = [import_text(text.reveal(), f"{name}.yaml") for name, text in configurations.items()]
        members = tuple(_parse_member(spec, partial_specs) for spec in member_specs)
        control_plane = [
            str(member.fields["address"]) for member in members if member.fields["role"] == "control-plane"
        ]
        try:
            snapshot = _read_workloads(kubeconfig, router, control_plane)
            partial_specs.insert(0, import_snapshot(snapshot, running=True))
        except LiveError as error:
            read_errors.append(f"Kubernetes workloads: {error}")
    return DiscoveredCluster((*partial_specs, PartialSpec(members)), secrets, kubeconfig, tuple(read_errors))


def create_endpoint_target(talosconfig: Talosconfig, path: Path) -> Target:
    """Return a new target that reaches machines through the talosconfig's endpoints, as `talosctl` does."""
    rule = ReachRule("0.0.0.0/0", "endpoint", ",".join(talosconfig.endpoints))
    return Target(path.stem, state_root() / path.stem, reach=(rule,))


def _list_members(
    connect_talos: Callable[[str], TalosClient], addresses: Sequence[str]
) -> tuple[TalosClient, list[Any]]:
    """Return a client for the first machine that lists cluster members, and that list."""
    problem = "the talosconfig has no endpoints"
    for address in dict.fromkeys(addresses):
        try:
            client = connect_talos(address)
            specs = [resource.spec for resource in client.list(MEMBER)]
        except LiveError as error:
            problem = str(error)
            continue
        if specs:
            return client, specs
        problem = f"{address} lists no cluster members: Talos discovery is disabled"
    raise InputError.single("--live", problem, "use an os:admin talosconfig with reachable endpoints")


def _parse_member(spec: Any, configurations: Sequence[PartialSpec] = ()) -> PartialComponent:
    addresses = [str(ip_address(address.ip)) for address in spec.addresses]
    role = "control-plane" if spec.machine_type in _CONTROL_PLANE_TYPES else "worker"
    attributes = {"address": _select_node_address(addresses, configurations), "role": role}
    return PartialComponent(Machine, spec.hostname.partition(".")[0], attributes, "Talos cluster discovery")


def _select_node_address(addresses: Sequence[str], configurations: Sequence[PartialSpec]) -> str:
    """Return a member's first address that is not a virtual IP. Talos lists a VIP with the node that holds it."""
    components = [component for config in configurations for component in config.components]
    vips = {component.get("address") for component in components if component.get("technology") == "vip"}
    first_address, *other_addresses = [address for address in addresses if address not in vips] or addresses
    endpoints = {urlsplit(str(config.networks.get("endpoint", ""))).hostname for config in configurations}
    # kube-vip's address is in the machine configuration only as the endpoint.
    if first_address in endpoints:
        subnet = ip_network(f"{first_address}/{64 if ':' in first_address else 24}", strict=False)
        return next((address for address in other_addresses if ip_address(address) in subnet), first_address)
    return first_address


def _extract_secrets(configurations: Iterable[Secret[str]]) -> SecretsBundle:
    problem = "no machine returned its Talos configuration, so the cluster cannot be imported"
    for text in configurations:
        try:
            return SecretsBundle.from_configuration(text)
        except UnsupportedConfiguration as error:
            raise InputError.single(
                "--live", str(error), "bind your own clients for read-only access"
            ) from None
        except SecretsBundleError as error:  # a worker has no keys
            problem = str(error)
    raise InputError.single("--live", problem, "use a talosconfig with the os:admin role")


def _read_workloads(kubeconfig: Secret[str], router: AccessRouter, control_plane: Sequence[str]) -> Snapshot:
    """Read the objects that affect capacity. Raises `LiveError` if no API server responds."""
    with connect(kubeconfig, dial=router.dial, endpoints=router.api_servers(control_plane)) as api:
        api.text("GET", "/version")  # one timeout instead of one for each kind
        return read_kubernetes(api, WORKLOAD_KINDS)


def store_credentials(discovered: DiscoveredCluster, topology: Topology, target: Target) -> None:
    """Store or renew an imported cluster's credentials for day-2 operations.

    Raises
    ------
    InputError
        The target already holds another cluster of that name, or one that meshlab created.
    """
    control_plane = [machine.address for machine in topology.control_plane]
    talosconfig = Talosconfig.issue(discovered.secrets, topology.name, endpoints=control_plane)
    with editing_state(target, topology.name), open_context(target, topology.name) as context:
        store = context.secret_store
        already_imported = (
            ADOPTED in store and context.connections.talos_secrets.cluster_id == discovered.secrets.cluster_id
        )
        if set(store.names()) - {OWNERSHIP} and not already_imported:
            raise InputError.single(
                "--live",
                f"{target.directory} already holds secrets for a cluster named {topology.name}",
                "rename this cluster in the spec, or use another target",
            )
        store.update(
            {
                ADOPTED: Secret(topology.name, name=ADOPTED),
                TALOS_SECRETS: discovered.secrets.to_yaml(),
                TALOSCONFIG: talosconfig.to_yaml(),
                KUBECONFIG: discovered.kubeconfig,
            }
        )


def is_adopted(topology: Topology, target: Target) -> bool:
    """Return whether meshlab did not create the cluster.

    Either it was imported, or it is reached through clients passed to `bind()` and has no stored state.
    """
    with open_context(target, topology.name) as context:
        return context.connections.is_foreign_cluster or ADOPTED in context.secret_store


def require_created_by_meshlab(topology: Topology, target: Target) -> None:
    """Raise `CannotPlan` instead of destroying a cluster that meshlab did not create."""
    with open_context(target, topology.name) as context:
        if context.connections.is_foreign_cluster:
            raise CannotPlan(f"refusing to destroy {topology.name}: {NO_STATE_MESSAGE}")
    if is_adopted(topology, target):
        raise CannotPlan(
            f"{topology.name} was imported: destroy it with the tool that created it. Supported operations: --upgrade,"
            " --reboot, --retire, --rotate-ca, --snapshot, --defragment, --repair-members, --sync-clocks,"
            " --wipe-ephemeral, --recover"
        )


def add_adopted_cluster_steps(builder: PlanBuilder) -> None:
    """Add steps that renew meshlab's credentials and check an imported cluster against the spec.

    The cluster is never changed, because a spec cannot express all of its settings.
    """
    topology = builder.topology
    control_plane = builder.control_plane
    credentials = builder.add(
        "strongbox/talosconfig",
        AdminTalosconfig(endpoints=control_plane),
        title="Check meshlab's talosconfig and renew it if needed",
        why="The client certificate expires after a year and is reissued locally.",
        duration=CHECK_DURATION,
    )
    builder.add(
        "talos/etcd-voters",
        WaitForEtcdVoters(control_plane=control_plane),
        title=f"Check that etcd has {len(control_plane)} voter{'s' if len(control_plane) > 1 else ''}",
        why="Each control-plane node in the spec must be an etcd voter.",
        duration=CHECK_DURATION,
        needs=[credentials],
    )
    kubeconfig = builder.add(
        "talos/kubeconfig",
        FetchKubeconfig(address=control_plane[0]),
        title="Check meshlab's kubeconfig and renew it if needed",
        why="The client certificate expires after a year; a control-plane node issues a new one.",
        duration=CHECK_DURATION,
        needs=[credentials],
    )
    api = builder.add(
        "kubernetes/api",
        ApiReady(control_plane=control_plane),
        title="Check that the Kubernetes API is ready",
        why="Every API server is checked, unless it is behind a shared endpoint or a bound client.",
        duration=CHECK_DURATION,
        needs=[kubeconfig],
    )
    builder.add(
        "kubernetes/nodes",
        NodesReady(machines=[machine.name for machine in topology.machines]),
        title="Check that every machine is a Ready node",
        why="Add missing nodes with the tool that created the cluster.",
        duration=CHECK_DURATION,
        needs=[api],
    )


def add_bound_cluster_checks(builder: PlanBuilder) -> None:
    """Add the imported-cluster checks that the bound clients can run, without issuing credentials."""
    open_plan = find_open_plan(builder.target, builder.topology.name, lambda plan: not has_only_checks(plan))
    if open_plan:
        raise CannotPlan(
            f"applying checks here would abandon the unfinished run {open_plan.run}, and {NO_STATE_MESSAGE}"
        )
    add_adopted_cluster_steps(builder)
    bound_systems = builder.target.clients.systems if builder.target.clients else ()
    addresses = {machine.name: machine.address for machine in builder.topology.machines}
    # The spec of a bound cluster need not use the Nodes' own names.
    nodes_ready = NodesReady(machines=list(addresses), addresses=addresses)
    checks = [step for step in builder.steps if is_wait_step(step) and step.system in bound_systems]
    builder.steps.clear()
    for step in checks:
        check = step.with_operation(nodes_ready) if step.runs(NodesReady) else step
        builder.steps.append(replace(check, needs=()))
    if not builder.steps:
        raise CannotPlan(f"nothing to check without talos= or kubernetes= in bind(), and {NO_STATE_MESSAGE}")
