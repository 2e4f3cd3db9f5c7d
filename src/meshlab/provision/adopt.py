"""Import a running cluster: derive a spec from it and store its credentials for day-2 operations.

Machine configurations come from Talos; nodes and workloads come from Kubernetes. The tool that created the
cluster keeps managing it. A bring-up plan for it only runs checks, because reconciling would undo settings that
a spec cannot express.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from meshlab.live.access.ways import Ways
from meshlab.live.secret import Secret
from meshlab.live.target import ReachRule, Target, state_root
from meshlab.model import InputError, LiveError, Machine, Topology
from meshlab.provision.compare import only_checks, waits
from meshlab.provision.notices import NO_STATE
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.run.attach import begun
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.ownership import ENTRY as OWNERSHIP
from meshlab.provision.systems.session import opened

if TYPE_CHECKING:
    from meshlab.importers.partial_spec import Part, Stated
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.secrets_bundle import SecretsBundle
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.model.snapshot import Snapshot

LOOK = Takes(1.0, 0.5, 0.5)
ADOPTED = "adopted"
"""The secret store entry that marks a cluster as created by another tool."""
_CALL_S = 10.0
_CONTROL_PLANE = (1, 2)
"""The Talos `MachineType` values of init and control-plane nodes."""


@dataclass(frozen=True)
class Running:
    """The partial specs and credentials read from a running cluster.

    Parameters
    ----------
    read_errors
        One message for each member or API that could not be read.
    """

    stated: tuple[Stated, ...]
    secrets: SecretsBundle
    kubeconfig: Secret[str]
    silent: tuple[str, ...] = ()


def running(talosconfig: Talosconfig, target: Target) -> Running:
    """Read the members, configurations, workloads and credentials of a running cluster.

    Raises
    ------
    InputError
        The talosconfig connects through Omni, or no endpoint grants it administrator access.
    """
    from meshlab.importers.configs.kubectl import stated_snapshot
    from meshlab.importers.partial_spec import Stated
    from meshlab.importers.table import stated_in

    if talosconfig.through_omni:
        raise InputError.single(
            "--live",
            "this talosconfig connects through Omni, which does not expose cluster secrets",
            "import the output of `omnictl cluster template export` instead; to operate the cluster, then run"
            " `meshlab apply SPEC --adopt`",
        )
    with ExitStack() as stack:
        routes = stack.enter_context(closing(Ways(target, talosconfig.context)))

        def connect_talos(address: str) -> TalosClient:
            return stack.enter_context(routes.talos(address, talosconfig, timeout_s=_CALL_S))

        first_client, member_specs = _members(connect_talos, (*talosconfig.endpoints, *talosconfig.nodes))
        configurations = {}
        read_errors = []
        for member in map(_member, member_specs):
            try:
                configurations[member.name] = connect_talos(
                    str(member.said["address"])
                ).machine_configuration()
            except LiveError as error:
                read_errors.append(f"{member.name}: {error}")
        secrets = _secrets(configurations.values())
        kubeconfig = first_client.kubeconfig()
        partial_specs = [stated_in(text.reveal(), f"{name}.yaml") for name, text in configurations.items()]
        members = tuple(_member(spec, partial_specs) for spec in member_specs)
        control_plane = [
            str(member.said["address"]) for member in members if member.said["role"] == "control-plane"
        ]
        try:
            snapshot = _workloads(kubeconfig, routes, control_plane)
            partial_specs.insert(0, stated_snapshot(snapshot, running=True))
        except LiveError as error:
            read_errors.append(f"Kubernetes workloads: {error}")
    return Running((*partial_specs, Stated(members)), secrets, kubeconfig, tuple(read_errors))


def through_its_endpoints(talosconfig: Talosconfig, path: Path) -> Target:
    """Return a new target that reaches machines through the talosconfig's endpoints, as `talosctl` does."""
    rule = ReachRule("0.0.0.0/0", "endpoint", ",".join(talosconfig.endpoints))
    return Target(path.stem, state_root() / path.stem, reach=(rule,))


def _members(talos: Callable[[str], TalosClient], addresses: Sequence[str]) -> tuple[TalosClient, list[Any]]:
    """Return a client for the first machine that lists cluster members, and that list."""
    from meshlab.live.talos.resources import MEMBER

    problem = "the talosconfig has no endpoints"
    for address in dict.fromkeys(addresses):
        try:
            client = talos(address)
            specs = [resource.spec for resource in client.list(MEMBER)]
        except LiveError as error:
            problem = str(error)
            continue
        if specs:
            return client, specs
        problem = f"{address} lists no cluster members: Talos discovery is disabled"
    raise InputError.single("--live", problem, "use an os:admin talosconfig with reachable endpoints")


def _member(spec: Any, configurations: Sequence[Stated] = ()) -> Part:
    from meshlab.importers.partial_spec import Part

    addresses = [str(ip_address(address.ip)) for address in spec.addresses]
    role = "control-plane" if spec.machine_type in _CONTROL_PLANE else "worker"
    attributes = {"address": _own_address(addresses, configurations), "role": role}
    return Part(Machine, spec.hostname.partition(".")[0], attributes, "Talos cluster discovery")


def _own_address(addresses: Sequence[str], configurations: Sequence[Stated]) -> str:
    """Return a member's first address that is not a virtual IP. Talos lists a VIP with the node that holds it."""
    parts = [part for config in configurations for part in config.parts]
    vips = {part.get("address") for part in parts if part.get("technology") == "vip"}
    first, *others = [address for address in addresses if address not in vips] or addresses
    # kube-vip's address is in the machine configuration only as the endpoint.
    if first in {urlsplit(str(config.networks.get("endpoint", ""))).hostname for config in configurations}:
        subnet = ip_network(f"{first}/{64 if ':' in first else 24}", strict=False)
        return next((address for address in others if ip_address(address) in subnet), first)
    return first


def _secrets(configurations: Iterable[Secret[str]]) -> SecretsBundle:
    from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError, UnsupportedConfiguration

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


def _workloads(kubeconfig: Secret[str], ways: Ways, masters: Sequence[str]) -> Snapshot:
    """Read the objects that affect capacity. Raises `LiveError` if no API server responds."""
    from meshlab.live.kubernetes import connect
    from meshlab.live.kubernetes_snapshot import read_kubernetes
    from meshlab.model.snapshot.kinds import WORKLOAD_KINDS

    with connect(kubeconfig, dial=ways.dial, endpoints=ways.api_servers(masters)) as api:
        api.text("GET", "/version")  # one timeout instead of one for each kind
        return read_kubernetes(api, WORKLOAD_KINDS)


def keep(found: Running, topology: Topology, target: Target) -> None:
    """Store or renew an imported cluster's credentials for day-2 operations.

    Raises
    ------
    InputError
        The target already holds another cluster of that name, or one that meshlab created.
    """
    from meshlab.live.talos.talosconfig import Talosconfig

    control_plane = [machine.address for machine in topology.control_plane]
    talosconfig = Talosconfig.issue(found.secrets, topology.name, endpoints=control_plane)
    with opened(target, topology.name) as context:
        store = context.strongbox
        already_imported = (
            ADOPTED in store and context.connections.talos_secrets.cluster_id == found.secrets.cluster_id
        )
        if set(store.names()) - {OWNERSHIP} and not already_imported:
            raise InputError.single(
                "--live",
                f"{target.directory} already holds secrets for a cluster named {topology.name}",
                "rename this cluster in the spec, or use another target",
            )
        store.change(
            {
                ADOPTED: Secret(topology.name, name=ADOPTED),
                TALOS_SECRETS: found.secrets.to_yaml(),
                TALOSCONFIG: talosconfig.to_yaml(),
                KUBECONFIG: found.kubeconfig,
            }
        )


def adopted(topology: Topology, target: Target) -> bool:
    """Return whether meshlab did not create the cluster: it was imported, or is bound without stored state."""
    with opened(target, topology.name) as context:
        return context.connections.foreign or ADOPTED in context.strongbox


def insist_on_our_own(topology: Topology, target: Target) -> None:
    """Raise `CannotPlan` instead of destroying a cluster that meshlab did not create."""
    with opened(target, topology.name) as context:
        if context.connections.foreign:
            raise CannotPlan(f"refusing to destroy {topology.name}: {NO_STATE}")
    if adopted(topology, target):
        raise CannotPlan(
            f"{topology.name} was imported: destroy it with the tool that created it. Supported operations: --upgrade,"
            " --reboot, --retire, --rotate-ca, --snapshot, --defragment, --repair-members, --sync-clocks,"
            " --wipe-ephemeral, --recover"
        )


def look_after(draft: Draft) -> None:
    """Add steps that renew meshlab's credentials and check an imported cluster against the spec.

    The cluster is never changed, because a spec cannot express all of its settings.
    """
    topology = draft.topology
    control_plane = draft.control_plane
    credentials = draft.add(
        "strongbox/talosconfig",
        "strongbox.talosconfig",
        "Check meshlab's talosconfig and renew it if needed",
        "The client certificate expires after a year and is reissued locally.",
        LOOK,
        settings={"endpoints": control_plane},
    )
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Check that etcd has {len(control_plane)} voter{'s' if len(control_plane) > 1 else ''}",
        "Each control-plane node in the spec must be an etcd voter.",
        LOOK,
        credentials,
        settings={"control_plane": control_plane},
    )
    kubeconfig = draft.add(
        "talos/kubeconfig",
        "talos.kubeconfig",
        "Check meshlab's kubeconfig and renew it if needed",
        "The client certificate expires after a year; a control-plane node issues a new one.",
        LOOK,
        credentials,
        settings={"node": control_plane[0]},
    )
    api = draft.add(
        "kubernetes/api",
        "kubernetes.api",
        "Check that the Kubernetes API is ready",
        "Every API server is checked, unless it is behind a shared endpoint or a bound client.",
        LOOK,
        kubeconfig,
        settings={"control_plane": control_plane},
    )
    draft.add(
        "kubernetes/nodes",
        "kubernetes.nodes",
        "Check that every machine is a Ready node",
        "Add missing nodes with the tool that created the cluster.",
        LOOK,
        api,
        settings={"machines": [machine.name for machine in topology.machines]},
    )


def check_only(draft: Draft) -> None:
    """Add the imported-cluster checks that the bound clients can run, without issuing credentials."""
    if open_plan := begun(draft.target, draft.topology.name, lambda plan: not only_checks(plan)):
        raise CannotPlan(
            f"applying checks here would abandon the unfinished run {open_plan.run}, and {NO_STATE}"
        )
    look_after(draft)
    bound_systems = draft.target.clients.systems if draft.target.clients else ()
    addresses = {"addresses": {machine.name: machine.address for machine in draft.topology.machines}}
    checks = [step for step in draft.steps if waits(step) and step.system in bound_systems]
    draft.steps[:] = [replace(step, needs=(), settings={**step.settings, **addresses}) for step in checks]
    if not draft.steps:
        raise CannotPlan(f"nothing to check without talos= or kubernetes= in bind(), and {NO_STATE}")
