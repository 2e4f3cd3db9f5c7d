"""Who is meant: machines go by name, address, etcd id, instance id; evidence itself says which are one."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.incident.parse.parsers.interface import LogRecord, objects

if TYPE_CHECKING:
    from meshlab.model import Topology

_ADDRESS = re.compile(r"\d{1,3}(?:\.\d{1,3}){3}|(?=[0-9a-f:]*:[0-9a-f:]*:)[0-9a-f:]{3,39}")
_HOST = re.compile(r"(?:\w+://)?\[?([^\]/,\s]+?)\]?(?::\d+)?(?:/.*)?$")
_ID = re.compile(r"[0-9a-f]{9,16}$|i-[0-9a-f]{8,17}$|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
_POD_HOST = re.compile(r"([a-z][a-z\d-]*-\d+)\.[a-z\d-]+(?:-internal$|-internal\.|\.[a-z\d-]+\.svc\b)")
"""A pod of a StatefulSet as others reach it: ``vault-2.vault-internal``."""
_POD = re.compile(r"(?:[a-z][a-z\d]*-)*(?:vault|openbao|bao)(?:-[a-z]+)*-\d+$")
_STATIC_POD = re.compile(r"(?:etcd|kube-(?:apiserver|controller-manager|scheduler))-(.+)")
"""A pod that a machine runs by itself: its name ends with the machine's."""
_NOBODY = frozenset(("", "-", "<none>", "default", "127.0.0.1", "localhost", "::1", "0.0.0.0", "::"))
"""What stands where a name should, and is nobody's; etcd calls every member ``default`` that nobody named."""
_SAME = (
    ("member", "name", "peers"),
    ("member", "node"),
    ("member", "endpoint"),
    ("instance", "address", "name"),
    ("node", "hostname", "address"),
    ("internal-ip", "name"),
)
"""Fields of one thing said that, where they stand together, are names of one machine."""
_BY_MACHINE_ID = ("MachineStatus", "ClusterMachineStatus", "ClusterMachineIdentity")
"""Resources of Omni that have the UUID of a machine as their id, and its host name as a label."""
_OF_ITSELF = ("election", "campaign", "follower", "leader-known", "leader-lost", "no-leader")
"""What a member of etcd says of itself: the id in it is that of the machine whose log it is."""
_ITSELF = ("local-member-id", "self", "cluster_address")
"""Fields in which a program says what it is called itself."""
_SERVICES = {
    "geth": "ethereum",
    "erigon": "ethereum",
    "reth": "ethereum",
    "besu": "ethereum",
    "nethermind": "ethereum",
    "lighthouse": "ethereum",
    "prysm": "ethereum",
    "teku": "ethereum",
    "nimbus": "ethereum",
    "agave": "solana",
    "java-tron": "tron",
    "vault": "vault",
    "vault-audit": "vault",
    "openbao": "vault",
    "etcd": "etcd",
    "kube-apiserver": "kubernetes-api",
    "omni": "omni",
}
"""The component that a program is of, where nothing says on which machine it ran."""
_PROGRAM = re.compile(
    r"(?<![a-z])(kube-apiserver|kube-controller-manager|kube-scheduler|kube-proxy|kubelet|etcd|vault|openbao|omni|coredns"
    r"|(?:kube-)?flannel|cilium(?:-operator)?|containerd|prometheus)(?![a-z])"
)
"""A program that a file is named after, where its lines do not say whose they are."""


class ResolvedName(NamedTuple):
    """A component, and by what it was known: ``name``, ``address``, ``id``, ``file``, ``program``; or by nothing."""

    component: str
    how: str


class Names:
    """Learns who is who while evidence is read, and says afterwards who is meant.

    Parameters
    ----------
    topology
        The design, where one is given: its names win.
    given
        What the user says: ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
    """

    def __init__(self, topology: Topology | None = None, given: Mapping[str, str] | None = None) -> None:
        self._same: dict[str, str] = {}
        self._known: set[str] = set()
        self._components: set[str] = set()
        self._found: dict[tuple[str, str, str], ResolvedName] = {}
        self._hosts: dict[str, set[str]] = defaultdict(set)
        self._own: dict[str, set[str]] = defaultdict(set)
        self._short: dict[str, str] = {}
        self._seen: set[tuple[str, ...]] = set()
        self._ids: set[str] = set()
        self._nodes: dict[str, str] = {}
        self._members: dict[str, str] = {}
        self._node_names: dict[str, str] = {}
        self.roles: dict[str, str] = {}
        self.pod_nodes: dict[str, str] = {}
        if topology is not None:
            self._components = {component.name for component in topology}
            for machine in topology.machines:
                self._known.add(machine.name)
                self._join([machine.name, machine.address, *machine.other_addresses])
        for name, machine_name in (given or {}).items():
            self._known.add(machine_name)
            self._join([name, machine_name])

    def see(self, said: LogRecord, machine: str = "", own: str = "", file: str = "") -> None:
        """Learns from one thing said which names are of one machine.

        Parameters
        ----------
        machine
            Who wrote it, as the layers around it say: the host of a journal, the node before a line.
        own
            The machine or pod that the file is of, as its place says.
        file
            Where it stands.
        """
        fields = said.fields
        if not fields:
            self._see_host(own, machine)
            return
        # What Talos says, and what talosctl prints, is of the node that was asked.
        machine = machine or (said.of if said.program in ("talos", "kernel") else "")
        self._see_host(own, machine)
        itself = [str(fields[key]) for key in _ITSELF if fields.get(key)]
        if said.program == "etcd" and said.kind in _OF_ITSELF and "member" in fields:
            itself.append(str(fields["member"]))
        if itself:
            self._see_itself(itself, machine.rpartition("/")[2] or own, file)
        if said.program == "omni" and fields.get("resource") in _BY_MACHINE_ID and fields.get("id"):
            self._join([said.of, str(fields["id"])])
        if said.kind:
            self._see_others(fields)
        if said.kind == "state":
            self._see_inventory(fields, machine or own)

    def _see_inventory(self, fields: Mapping[str, Any], machine: str) -> None:
        """Record nodes, their addresses and their pods from Kubernetes objects and Talos resources."""
        capture = fields.get("capture")
        resource = fields.get("resource")
        name = str(fields.get("name", ""))
        if capture == "node":
            self._nodes[name] = str(fields.get("address") or self._nodes.get(name, ""))
            if fields.get("role") and self.roles.get(name) != "control-plane":
                self.roles[name] = str(fields["role"])
        elif capture == "pod" and fields.get("node"):
            self.pod_nodes[name] = str(fields["node"])
        elif resource == "Nodename" and machine and fields.get("nodename"):
            self._node_names[machine] = str(fields["nodename"])
        elif resource == "HostnameStatus" and machine and fields.get("hostname") and self._rank(machine):
            self._node_names.setdefault(machine, str(fields["hostname"]))
        elif resource == "Member" and isinstance(addresses := fields.get("addresses"), list) and addresses:
            name = str(fields["id"])
            self._members[name] = str(addresses[0])
            self.roles.setdefault(
                name, "worker" if fields.get("machinetype") == "worker" else "control-plane"
            )

    def static_pod_node(self, pod: str) -> str:
        """Return the node of a control-plane static pod, or an empty string for any other pod."""
        static = _STATIC_POD.fullmatch(pod)
        return static[1] if static and self.pod_nodes.get(pod, static[1]) == static[1] else ""

    def _see_host(self, own: str, host: str) -> None:
        """Learns which hosts the file of a machine names; a pod or a container is none."""
        if own and host and own != host and "/" not in host:
            self._hosts[own].add(host)

    def _see_itself(self, names: list[str], writer: str, file: str) -> None:
        """Learns what a program calls itself: that is who wrote the line, or whose file it is."""
        key = (writer, file, *names)
        if key in self._seen:
            return
        self._seen.add(key)
        self._join([*names, writer] if writer else names)
        if not writer and file:
            self._own[file].update(names)

    def _see_others(self, fields: Mapping[str, Any]) -> None:
        for group in _SAME:
            if group[0] in fields:
                names = tuple(str(fields.get(name) or "") for name in group)
                if names not in self._seen:
                    self._seen.add(names)
                    self._join(names)
        if fields.get("reason") == "Unhealthy" and fields.get("peer"):
            static = _STATIC_POD.fullmatch(str(fields.get("name")))
            if static:  # it has the address of its machine, where it is probed
                self._join([static[1], str(fields["peer"])])
        if "learner" in fields and fields.get("name") and "capture" not in fields:
            self.roles[str(fields["name"])] = "control-plane"
        if "server" in fields:
            self._see_server(fields["server"], fields.get("address"))
            for server in objects(fields.get("servers")):
                self._see_server(server.get("id"), server.get("address"))

    def _see_server(self, server: object, address: object) -> None:
        """Learns where a server of Vault's raft group is. Its id is whatever people gave it: seldom a name."""
        key = str(server), str(address or "")
        if key not in self._seen:
            self._seen.add(key)
            if not (_MACHINE.fullmatch(key[0]) or _POD.fullmatch(key[0])):
                self._ids.add(key[0])
            self._join(key)

    def settle(self) -> None:
        """Concludes what only the whole evidence tells.

        A file of one machine's whose lines all name one host; and hosts whose short name stands beside the full one.
        """
        self._nodes = self._nodes or self._members
        users = Counter(self._nodes.values())
        for node, address in self._nodes.items():
            if users[address] == 1:  # virtual machines behind NAT may all report the same address
                self._join([node, address])
        for machine, node in self._node_names.items():
            self._join([machine, node])
        for own, hosts in self._hosts.items():
            roots = {self._root(_bare(host)) for host in hosts}
            if len(roots) == 1 and not self._apart(self._root(own), *roots):
                self._join([own, *roots])
        for names in self._own.values():
            roots = {self._root(_bare(name)) for name in names}
            if len(roots) == 2 and len({self._rank(root) for root in roots}) == 2:
                self._join(roots)  # one program said its name in one line and its id in another
        shorts: dict[str, set[str]] = defaultdict(set)
        for name in {*self._same, *self._same.values(), *self._known}:
            if "." in name and not self._rank(name):
                shorts[name.partition(".")[0]].add(self._root(name))
        self._short = {short: roots.pop() for short, roots in shorts.items() if len(roots) == 1}

    def _apart(self, one: str, other: str) -> bool:
        """Tells two machines that are known by their own ids and addresses: no file's name makes them one."""
        met = self._known.union(self._same.values())
        return one != other and one in met and other in met and not self._rank(one) and not self._rank(other)

    def _join(self, names: Iterable[str]) -> None:
        """Says that names are of one machine; of a list of addresses the first counts."""
        roots = {self._root(bare) for name in names if (bare := _bare(name)) not in _NOBODY}
        if len(roots) < 2 or len(roots & self._known) > 1:
            return
        best = min(
            roots, key=lambda name: (name not in self._known, self._rank(name), name not in self._nodes, name)
        )
        for root in roots:
            if root != best:
                self._same[root] = best

    def _root(self, name: str) -> str:
        while (parent := self._same.get(name, name)) != name:
            name = parent
        return name

    def _rank(self, name: str) -> int:
        """Tells machines' names for people (0) from those of pods (1), addresses (2) and ids (3)."""
        if is_address(name):
            return 2
        return 3 if name in self._ids or _ID.match(name) else 1 if _POD.fullmatch(name) else 0

    @property
    def machines(self) -> dict[str, tuple[str, ...]]:
        """The machines that have a name, each with all that it goes by."""
        found: dict[str, list[str]] = {self._root(node): [] for node in self._nodes}
        for name in self._same:
            found.setdefault(self._root(name), []).append(name)
        return {name: tuple(sorted(others)) for name, others in sorted(found.items()) if not self._rank(name)}

    def named(self, component: str) -> bool:
        """Tells a name that people gave from an address or an id."""
        return self._rank(component) < 2

    def address(self, component: str) -> str:
        """Gives an address of a machine; nothing where none is known."""
        if is_address(component):
            return component
        return next(
            (name for name in sorted(self._same) if is_address(name) and self._root(name) == component), ""
        )

    def told(self, text: str) -> str:
        """Gives a text with machines' names in place of their ids, as far as they are known."""
        return _WITH_ID.sub(lambda match: self._name_of(match[0]), text)

    def _name_of(self, member: str) -> str:
        root = self._root(member)
        return root if self._rank(root) < 2 else member

    def meant(self, of: str, file: str = "", program: str = "") -> ResolvedName:
        """Gives the component that is meant by a name; else by the name of the file; else by the program.

        To be asked when all evidence was seen: what it learns later changes no answer that was given.
        """
        key = of, file, program
        if key not in self._found:
            self._found[key] = self._meant(*key)
        return self._found[key]

    def _meant(self, of: str, file: str, program: str) -> ResolvedName:
        name = _bare(of).rpartition("/")[2]
        static = _STATIC_POD.fullmatch(name)
        if static and (
            any(static[1] in known for known in (self._same, self._known, self._nodes))
            or _MACHINE.fullmatch(static[1])
        ):
            name = static[1]
        if name not in _NOBODY:
            root = self._root(name)
            if root == name and name not in self._known:
                root = self._short.get(name.partition(".")[0], name)
            return ResolvedName(root, _HOW[self._rank(name)])
        owners = {self._root(_bare(own)) for own in self._own.get(file, ())}
        if len(owners) == 1:
            return ResolvedName(owners.pop(), "file")
        for known in sorted(self._known | set(self._same.values()), key=len, reverse=True):
            if not self._rank(known) and re.search(rf"(?<![\w]){re.escape(known)}(?![\w]|-?\d)", file):
                return ResolvedName(known, "file")
        inside = _MACHINE.search(file)
        if inside:
            return ResolvedName(inside[1], "file")
        program = program or program_of(file)
        return ResolvedName(_SERVICES.get(program, program), "program")


def program_of(file: str) -> str:
    """Gives the program that a file is named after: ``kubelet-worker-1.log``; nothing where it is none's."""
    named = _PROGRAM.search(file.rpartition("/")[2])
    return named[1] if named else ""


_MACHINE = re.compile(r"(?<![a-z0-9])((?:master|worker|control-?plane|cp|node|server|talos)-\w*\d+)(?![\w])")
_WITH_ID = re.compile(r"(?<![\w.-])[0-9a-f]{8,16}(?![\w.-])")
_HOW = ("name", "name", "address", "id")


def _bare(name: str) -> str:
    """Gives a name without port, scheme and brackets: ``https://10.20.1.11:2379`` is ``10.20.1.11``."""
    name = name.split(",")[0].strip()
    match = _HOST.match(name)
    if match is None or ("/" in name and "://" not in name):
        return name
    pod = _POD_HOST.match(match[1])
    return pod[1] if pod else match[1]


def is_address(name: str) -> bool:
    """Tells an IP address from any other name."""
    return bool(_ADDRESS.fullmatch(name))
