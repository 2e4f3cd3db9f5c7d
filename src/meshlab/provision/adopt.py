"""A cluster that runs already: what it tells of itself becomes a spec, and its keys let day two be worked on it.

Members of the cluster are asked for their configurations, Kubernetes for its nodes and what runs on them. Whoever made
the cluster goes on making it: a plan for the whole of it only looks, for it would undo what no spec can say.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.live.reach.ways import Ways
from meshlab.live.secret import Secret
from meshlab.live.target import ReachRule, Target, state_root
from meshlab.model import InputError, LiveError, Machine, Topology
from meshlab.provision.cluster.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.compare import only_checks, waits
from meshlab.provision.notices import NO_STATE
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.run.attach import begun
from meshlab.provision.systems.session import opened

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.secrets_bundle import SecretsBundle
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.model.exchange.stated import Part, Stated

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
    from meshlab.model.exchange.stated import Stated
    from meshlab.model.exchange.table import stated_in

    if talosconfig.through_omni:
        raise InputError.single(
            "--live",
            "this talosconfig connects through Omni, which does not expose cluster secrets",
            "import the output of `omnictl cluster template export` instead",
        )
    with ExitStack() as stack:
        ways = stack.enter_context(closing(Ways(target, talosconfig.context)))

        def talos(address: str) -> TalosClient:
            return stack.enter_context(ways.talos(address, talosconfig, timeout_s=_CALL_S))

        first, members = _members(talos, (*talosconfig.endpoints, *talosconfig.nodes))
        configurations, silent = {}, []
        for member in members:
            try:
                configurations[member.name] = talos(str(member.said["address"])).machine_configuration()
            except LiveError as error:
                silent.append(f"{member.name}: {error}")
        secrets, kubeconfig = _secrets(configurations.values()), first.kubeconfig()
        stated = [stated_in(text.reveal(), f"{name}.yaml") for name, text in configurations.items()]
        masters = [str(m.said["address"]) for m in members if m.said["role"] == "control-plane"]
        try:
            objects = _objects(kubeconfig, ways, masters)
            stated.insert(0, stated_in(json.dumps(objects), "cluster.json"))
        except LiveError as error:
            silent.append(f"Kubernetes workloads: {error}")
    return Running((*stated, Stated(members)), secrets, kubeconfig, tuple(silent))


def through_its_endpoints(talosconfig: Talosconfig, path: Path) -> Target:
    """Gives a new target whose machines are reached as `talosctl` reaches them: through the endpoints."""
    way = ReachRule("0.0.0.0/0", "endpoint", ",".join(talosconfig.endpoints))
    return Target(path.stem, state_root() / path.stem, reach=(way,))


def _members(
    talos: Callable[[str], TalosClient], addresses: Sequence[str]
) -> tuple[TalosClient, tuple[Part, ...]]:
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
            return client, tuple(map(_member, specs))
        why = f"{address} lists no cluster members: Talos discovery is disabled"
    raise InputError.single("--live", why, "use an os:admin talosconfig with reachable endpoints")


def _member(spec: Any) -> Part:
    from meshlab.model.exchange.stated import Part

    addresses = [str(ip_address(one.ip)) for one in spec.addresses]
    role = "control-plane" if spec.machine_type in _CONTROL_PLANE else "worker"
    said = {"address": addresses[0], "role": role}
    return Part(Machine, spec.hostname.partition(".")[0], said, "Talos cluster discovery")


def _secrets(configurations: Iterable[Secret[str]]) -> SecretsBundle:
    from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError

    why = "no machine returned its Talos configuration, so the cluster cannot be imported"
    for text in configurations:
        try:
            return SecretsBundle.from_configuration(text)
        except SecretsBundleError as error:  # a worker has no keys
            why = str(error)
    raise InputError.single("--live", why, "use a talosconfig with the os:admin role")


def _objects(kubeconfig: Secret[str], ways: Ways, masters: Sequence[str]) -> dict[str, Any]:
    """Return the objects that affect capacity, as `kubectl get -o json` lists them."""
    from meshlab.live.kubernetes import connect
    from meshlab.model.exchange.files.kubernetes.objects import BUILT_IN

    with connect(kubeconfig, dial=ways.dial, endpoints=ways.api_servers(masters)) as api:
        return {
            "kind": "List",
            "apiVersion": "v1",
            "items": [one for kind in BUILT_IN for one in list_served(api, kind)],
        }


def list_served(api: Any, kind: str) -> list[dict[str, Any]]:
    """List a built-in kind in all namespaces; the list is empty if the server does not serve an optional kind."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.model.exchange.files.kubernetes.objects import BUILT_IN

    try:
        return list(api.list(BUILT_IN[kind], kind))
    except KubernetesError as error:
        if error.code != 404 or kind in ("Node", "Pod"):
            raise
        return []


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
        if box.names() and not ours:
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
    topology, masters = draft.topology, draft.control_plane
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
