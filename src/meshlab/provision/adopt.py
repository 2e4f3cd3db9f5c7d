"""A cluster that runs already: what it tells of itself becomes a spec, and its keys let day two be worked on it.

Members of the cluster are asked for their configurations, Kubernetes for its nodes and what runs on them. Whoever made
the cluster goes on making it: a plan for the whole of it only looks, for it would undo what no spec can say.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.live.reach.ways import Ways
from meshlab.live.secret import Secret
from meshlab.live.target import ReachRule, Target, state_root
from meshlab.model import InputError, LiveError, Machine, Topology
from meshlab.provision.cluster.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.plan.draft import CannotPlan, Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.systems.session import opened

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient
    from meshlab.live.talos.secrets_bundle import SecretsBundle
    from meshlab.live.talos.talosconfig import Talosconfig
    from meshlab.model.exchange.stated import Part, Stated

LOOK = Takes(1.0, 0.5, 0.5)
ADOPTED = "adopted"
"""Name in the strongbox that says that others made the cluster."""
_KINDS = (("v1", "Node"), ("v1", "Pod"), ("v1", "PersistentVolume"))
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
            "this talosconfig leads through Omni, which gives nobody the keys of a cluster",
            "import what `omnictl cluster template export` writes",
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
            silent.append(f"what runs on Kubernetes: {error}")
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

    why = "it names no endpoint"
    for address in dict.fromkeys(addresses):
        try:
            client = talos(address)
            specs = [resource.spec for resource in client.list(MEMBER)]
        except LiveError as error:
            why = str(error)
            continue
        if specs:
            return client, tuple(map(_member, specs))
        why = f"{address} knows no members: discovery is off there"
    raise InputError.single(
        "--live", why, "name a talosconfig of the role os:admin whose endpoints answer from here"
    )


def _member(spec: Any) -> Part:
    from meshlab.model.exchange.stated import Part

    addresses = [str(ip_address(one.ip)) for one in spec.addresses]
    role = "control-plane" if spec.machine_type in _CONTROL_PLANE else "worker"
    said = {"address": addresses[0], "role": role}
    return Part(Machine, spec.hostname.partition(".")[0], said, "the members of the cluster")


def _secrets(configurations: Iterable[Secret[str]]) -> SecretsBundle:
    from meshlab.live.talos.secrets_bundle import SecretsBundle, SecretsBundleError

    why = "no machine showed its configuration"
    for text in configurations:
        try:
            return SecretsBundle.from_configuration(text)
        except SecretsBundleError as error:  # a worker has no keys
            why = str(error)
    raise InputError.single("--live", why, "name a talosconfig of the role os:admin")


def _objects(kubeconfig: Secret[str], ways: Ways, masters: Sequence[str]) -> dict[str, Any]:
    """Gives nodes, pods and volumes as `kubectl get -o json` lists them."""
    from meshlab.live.kubernetes import connect

    with connect(kubeconfig, dial=ways.dial, endpoints=ways.api_servers(masters)) as api:
        return {
            "kind": "List",
            "apiVersion": "v1",
            "items": [one for kind in _KINDS for one in api.list(*kind)],
        }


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
                f"the keys of a cluster {topology.name} are here already, in {target.directory}",
                "give this one another name in the spec, or another target",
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
    """Says whether others made a cluster that is worked on from here.

    Raises
    ------
    CannotPlan
        The user's clients belong to a running cluster that was neither created nor imported here. A bring-up would
        replace its secrets, and a destroy would wipe machines that meshlab does not own.
    """
    with opened(target, topology.name) as context:
        if context.connections.foreign:
            raise CannotPlan(
                f"the bound clients belong to a running cluster that has no state in {target.directory}, so meshlab"
                " will not bring it up or destroy it. To create a new cluster, bind only aws= and omni=. If meshlab"
                " created or imported this one, also pass its target or state_dir= to bind()"
            )
        return ADOPTED in context.strongbox


def insist_on_our_own(topology: Topology, target: Target) -> None:
    """Refuses to take a cluster away that others made.

    Raises
    ------
    CannotPlan
        It was adopted.
    """
    if adopted(topology, target):
        raise CannotPlan(
            f"{topology.name} was adopted: whoever made it takes it away too. What is done to a running cluster works:"
            " --upgrade, --reboot, --retire, --rotate-ca, --save, --defragment, --mend-members, --mend-clocks,"
            " --make-room, --recover"
        )


def look_after(draft: Draft) -> None:
    """Adds what a plan for the whole of an adopted cluster has: our own credentials, and looks at what the spec says.

    Nothing of the cluster is made or changed: no spec can say all that its makers decided.
    """
    topology, masters = draft.topology, draft.control_plane
    credentials = draft.add(
        "strongbox/talosconfig",
        "strongbox.talosconfig",
        "See that our own credentials for the machines are good",
        "They end after a year; new ones are issued here, without asking anybody.",
        LOOK,
        settings={"endpoints": masters},
    )
    draft.add(
        "talos/etcd-voters",
        "talos.etcd-voters",
        f"See that etcd has {len(masters)} voter{'s' if len(masters) > 1 else ''}",
        "As many as the spec has masters.",
        LOOK,
        credentials,
        settings={"control_plane": masters},
    )
    kubeconfig = draft.add(
        "talos/kubeconfig",
        "talos.kubeconfig",
        "See that our own credentials for Kubernetes are good",
        "They end after a year; a master issues new ones.",
        LOOK,
        credentials,
        settings={"node": masters[0]},
    )
    api = draft.add(
        "kubernetes/api",
        "kubernetes.api",
        "See that the Kubernetes API answers on every master",
        "One that answers alone would be a single point of failure unseen.",
        LOOK,
        kubeconfig,
        settings={"control_plane": masters},
    )
    draft.add(
        "kubernetes/nodes",
        "kubernetes.nodes",
        "See that all machines are nodes that are Ready",
        "Whoever made the cluster adds what the spec has more.",
        LOOK,
        api,
        settings={"machines": [machine.name for machine in topology.machines]},
    )
