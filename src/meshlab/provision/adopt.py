"""A cluster that runs already: what it tells of itself becomes a spec, and its keys let day two be worked on it.

Members of the cluster are asked for their configurations, Kubernetes for its nodes and what runs on them. Whoever made
the cluster goes on making it: a plan for the whole of it only looks, for it would undo what no spec can say.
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
"""Name in the strongbox that says that others made the cluster."""
_CALL_S = 10.0
_CONTROL_PLANE = (1, 2)
"""`MachineType` of Talos' members: init and control plane."""


@dataclass(frozen=True)
class Running:
    """What a running cluster told: what it states, for the importers, and its keys.

    Parameters
    ----------
    silent
        The members that gave no answer, and what of the cluster could not be asked.
    """

    stated: tuple[Stated, ...]
    secrets: SecretsBundle
    kubeconfig: Secret[str]
    silent: tuple[str, ...] = ()


def running(talosconfig: Talosconfig, target: Target) -> Running:
    """Asks a running cluster for all that it can tell of itself.

    Raises
    ------
    InputError
        The talosconfig leads through Omni, or to nobody who answers an administrator.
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
        ways = stack.enter_context(closing(Ways(target, talosconfig.context)))

        def talos(address: str) -> TalosClient:
            return stack.enter_context(ways.talos(address, talosconfig, timeout_s=_CALL_S))

        first, specs = _members(talos, (*talosconfig.endpoints, *talosconfig.nodes))
        configurations = {}
        silent = []
        for member in map(_member, specs):
            try:
                configurations[member.name] = talos(str(member.said["address"])).machine_configuration()
            except LiveError as error:
                silent.append(f"{member.name}: {error}")
        secrets = _secrets(configurations.values())
        kubeconfig = first.kubeconfig()
        stated = [stated_in(text.reveal(), f"{name}.yaml") for name, text in configurations.items()]
        members = tuple(_member(spec, stated) for spec in specs)
        masters = [str(m.said["address"]) for m in members if m.said["role"] == "control-plane"]
        try:
            snapshot = _workloads(kubeconfig, ways, masters)
            stated.insert(0, stated_snapshot(snapshot, running=True))
        except LiveError as error:
            silent.append(f"Kubernetes workloads: {error}")
    return Running((*stated, Stated(members)), secrets, kubeconfig, tuple(silent))


def through_its_endpoints(talosconfig: Talosconfig, path: Path) -> Target:
    """Gives a new target whose machines are reached as `talosctl` reaches them: through the endpoints."""
    way = ReachRule("0.0.0.0/0", "endpoint", ",".join(talosconfig.endpoints))
    return Target(path.stem, state_root() / path.stem, reach=(way,))


def _members(talos: Callable[[str], TalosClient], addresses: Sequence[str]) -> tuple[TalosClient, list[Any]]:
    """Gives the first machine that answers, and the members of the cluster as it knows them."""
    from meshlab.live.talos.resources import MEMBER

    why = "the talosconfig has no endpoints"
    for address in dict.fromkeys(addresses):
        try:
            client = talos(address)
            specs = [resource.spec for resource in client.list(MEMBER)]
        except LiveError as error:
            why = str(error)
            continue
        if specs:
            return client, specs
        why = f"{address} lists no cluster members: Talos discovery is disabled"
    raise InputError.single("--live", why, "use an os:admin talosconfig with reachable endpoints")


def _member(spec: Any, configurations: Sequence[Stated] = ()) -> Part:
    from meshlab.importers.partial_spec import Part

    addresses = [str(ip_address(one.ip)) for one in spec.addresses]
    role = "control-plane" if spec.machine_type in _CONTROL_PLANE else "worker"
    said = {"address": _own_address(addresses, configurations), "role": role}
    return Part(Machine, spec.hostname.partition(".")[0], said, "Talos cluster discovery")


def _own_address(addresses: Sequence[str], configurations: Sequence[Stated]) -> str:
    """Return a member's first address that is not a virtual IP. Talos lists a VIP with the node that holds it."""
    parts = [part for one in configurations for part in one.parts]
    vips = {part.get("address") for part in parts if part.get("technology") == "vip"}
    first, *others = [address for address in addresses if address not in vips] or addresses
    # kube-vip's address is in the machine configuration only as the endpoint.
    if first in {urlsplit(str(one.networks.get("endpoint", ""))).hostname for one in configurations}:
        subnet = ip_network(f"{first}/{64 if ':' in first else 24}", strict=False)
        return next((address for address in others if ip_address(address) in subnet), first)
    return first


def _secrets(configurations: Iterable[Secret[str]]) -> SecretsBundle:
    from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError, UnsupportedConfiguration

    why = "no machine returned its Talos configuration, so the cluster cannot be imported"
    for text in configurations:
        try:
            return SecretsBundle.from_configuration(text)
        except UnsupportedConfiguration as error:
            raise InputError.single(
                "--live", str(error), "bind your own clients for read-only access"
            ) from None
        except SecretsBundleError as error:  # a worker has no keys
            why = str(error)
    raise InputError.single("--live", why, "use a talosconfig with the os:admin role")


def _workloads(kubeconfig: Secret[str], ways: Ways, masters: Sequence[str]) -> Snapshot:
    """Read the objects that affect capacity. Raises `LiveError` if no API server responds."""
    from meshlab.live.kubernetes import connect
    from meshlab.live.kubernetes_snapshot import read_kubernetes
    from meshlab.model.snapshot.kinds import WORKLOAD_KINDS

    with connect(kubeconfig, dial=ways.dial, endpoints=ways.api_servers(masters)) as api:
        api.text("GET", "/version")  # one timeout instead of one for each kind
        return read_kubernetes(api, WORKLOAD_KINDS)


def keep(found: Running, topology: Topology, target: Target) -> None:
    """Keeps the keys of a running cluster, so that day two is worked on it from here; done again, it renews them.

    Raises
    ------
    InputError
        There is another cluster of that name here already, or one that was brought up from here.
    """
    from meshlab.live.talos.talosconfig import Talosconfig

    masters = [machine.address for machine in topology.control_plane]
    own = Talosconfig.issue(found.secrets, topology.name, endpoints=masters)
    with opened(target, topology.name) as context:
        box = context.strongbox
        ours = ADOPTED in box and context.connections.talos_secrets.cluster_id == found.secrets.cluster_id
        if set(box.names()) - {OWNERSHIP} and not ours:
            raise InputError.single(
                "--live",
                f"{target.directory} already holds secrets for a cluster named {topology.name}",
                "rename this cluster in the spec, or use another target",
            )
        box.change(
            {
                ADOPTED: Secret(topology.name, name=ADOPTED),
                TALOS_SECRETS: found.secrets.to_yaml(),
                TALOSCONFIG: own.to_yaml(),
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
    """Adds what a plan for the whole of an adopted cluster has: our own credentials, and looks at what the spec says.

    Nothing of the cluster is made or changed: no spec can say all that its makers decided.
    """
    topology = draft.topology
    masters = draft.control_plane
    credentials = draft.add(
        "strongbox/talosconfig",
        "strongbox.talosconfig",
        "Check meshlab's talosconfig and renew it if needed",
        "The client certificate expires after a year and is reissued locally.",
        LOOK,
        settings={"endpoints": masters},
    )
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"Check that etcd has {len(masters)} voter{'s' if len(masters) > 1 else ''}",
        "Each control-plane node in the spec must be an etcd voter.",
        LOOK,
        credentials,
        settings={"control_plane": masters},
    )
    kubeconfig = draft.add(
        "talos/kubeconfig",
        "talos.kubeconfig",
        "Check meshlab's kubeconfig and renew it if needed",
        "The client certificate expires after a year; a control-plane node issues a new one.",
        LOOK,
        credentials,
        settings={"node": masters[0]},
    )
    api = draft.add(
        "kubernetes/api",
        "kubernetes.api",
        "Check that the Kubernetes API is ready",
        "Every API server is checked, unless it is behind a shared endpoint or a bound client.",
        LOOK,
        kubeconfig,
        settings={"control_plane": masters},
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
    """Add the checks of `look_after` that the bound clients can run, without the steps that issue credentials."""
    if other := begun(draft.target, draft.topology.name, lambda plan: not only_checks(plan)):
        raise CannotPlan(f"applying checks here would abandon the unfinished run {other.run}, and {NO_STATE}")
    look_after(draft)
    bound = draft.target.clients.systems if draft.target.clients else ()
    addresses = {"addresses": {machine.name: machine.address for machine in draft.topology.machines}}
    checks = [step for step in draft.steps if waits(step) and step.system in bound]
    draft.steps[:] = [replace(step, needs=(), settings={**step.settings, **addresses}) for step in checks]
    if not draft.steps:
        raise CannotPlan(f"nothing to check without talos= or kubernetes= in bind(), and {NO_STATE}")
