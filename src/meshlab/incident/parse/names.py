"""Resolve host names, IP addresses, etcd member IDs and instance IDs to machines.

The evidence itself shows which identifiers are aliases of one machine. They are merged in a union-find structure.
"""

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
"""The DNS name of a StatefulSet pod, such as ``vault-2.vault-internal``."""
_POD = re.compile(r"(?:[a-z][a-z\d]*-)*(?:vault|openbao|bao)(?:-[a-z]+)*-\d+$")
_STATIC_POD = re.compile(r"(?:etcd|kube-(?:apiserver|controller-manager|scheduler))-(.+)")
"""A control-plane static pod. Its name ends with the node name."""
_NOBODY = frozenset(("", "-", "<none>", "default", "127.0.0.1", "localhost", "::1", "0.0.0.0", "::"))
"""Values that identify no machine. etcd names every unnamed member ``default``."""
_SAME = (
    ("member", "name", "peers"),
    ("member", "node"),
    ("member", "endpoint"),
    ("instance", "address", "name"),
    ("node", "hostname", "address"),
    ("internal-ip", "name"),
)
"""Fields that refer to the same machine when they occur in one record."""
_BY_MACHINE_ID = ("MachineStatus", "ClusterMachineStatus", "ClusterMachineIdentity")
"""Omni resources whose ID is a machine UUID and that have the host name as a label."""
_OF_ITSELF = ("election", "campaign", "follower", "leader-known", "leader-lost", "no-leader")
"""Kinds of etcd records whose ``member`` field identifies the member that wrote the log."""
_ITSELF = ("local-member-id", "self", "cluster_address")
"""Fields in which a program identifies itself."""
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
"""The fallback component for records whose machine is unknown."""
_PROGRAM = re.compile(
    r"(?<![a-z])(kube-apiserver|kube-controller-manager|kube-scheduler|kube-proxy|kubelet|etcd|vault|openbao|omni|coredns"
    r"|(?:kube-)?flannel|cilium(?:-operator)?|containerd|prometheus)(?![a-z])"
)
"""Program names to look for in a file name, if the lines do not identify their program."""


class ResolvedName(NamedTuple):
    """A component, and how it was identified: by ``name``, ``address``, ``id``, ``file`` or ``program``."""

    component: str
    how: str


class Names:
    """Collects machine aliases during parsing, and afterwards resolves identifiers to components.

    Parameters
    ----------
    topology
        The cluster design, if available. Its names take precedence.
    aliases
        User-supplied aliases, such as ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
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
        """Collect the aliases that a record reveals.

        Parameters
        ----------
        machine
            The writer according to the line's wrappers, such as a journal host or a node prefix.
        file_owner
            The machine or pod that the file belongs to, according to its path.
        file
            The file that contains the record.
        """
        fields = said.fields
        if not fields:
            self._see_host(own, machine)
            return
        # Talos logs and talosctl output describe the node that was queried.
        machine = machine or (said.of if said.program in ("talos", "kernel") else "")
        self._see_host(own, machine)
        self_names = [str(fields[key]) for key in _ITSELF if fields.get(key)]
        if said.program == "etcd" and said.kind in _OF_ITSELF and "member" in fields:
            self_names.append(str(fields["member"]))
        if self_names:
            self._see_itself(self_names, machine.rpartition("/")[2] or own, file)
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
        """Record a host name that appears in a machine's file. Pods and containers are ignored."""
        if own and host and own != host and "/" not in host:
            self._hosts[own].add(host)

    def _see_itself(self, names: list[str], writer: str, file: str) -> None:
        """Link the names that a program reports for itself to the line's writer, or else to its file."""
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
            if static:  # a static pod is probed at the address of its node
                self._join([static[1], str(fields["peer"])])
        if "learner" in fields and fields.get("name") and "capture" not in fields:
            self.roles[str(fields["name"])] = "control-plane"
        if "server" in fields:
            self._see_server(fields["server"], fields.get("address"))
            for server in objects(fields.get("servers")):
                self._see_server(server.get("id"), server.get("address"))

    def _see_server(self, server: object, address: object) -> None:
        """Link a Vault Raft server to its address. Server IDs are arbitrary, and rarely host names."""
        key = str(server), str(address or "")
        if key not in self._seen:
            self._seen.add(key)
            if not (_MACHINE.fullmatch(key[0]) or _POD.fullmatch(key[0])):
                self._ids.add(key[0])
            self._join(key)

    def settle(self) -> None:
        """Merge the aliases that can only be determined from the complete evidence.

        For example, a file's owner is merged with the only host that its lines name. Unambiguous short host
        names are mapped to their fully qualified names.
        """
        self._nodes = self._nodes or self._members
        address_counts = Counter(self._nodes.values())
        for node, address in self._nodes.items():
            if address_counts[address] == 1:  # virtual machines behind NAT may all report the same address
                self._join([node, address])
        for machine, node in self._node_names.items():
            self._join([machine, node])
        for file_owner, hosts in self._hosts.items():
            roots = {self._root(_bare(host)) for host in hosts}
            if len(roots) == 1 and not self._apart(self._root(file_owner), *roots):
                self._join([file_owner, *roots])
        for names in self._own.values():
            roots = {self._root(_bare(name)) for name in names}
            if len(roots) == 2 and len({self._rank(root) for root in roots}) == 2:
                self._join(roots)  # one program logged its name and its ID on different lines
        roots_by_short_name: dict[str, set[str]] = defaultdict(set)
        for name in {*self._same, *self._same.values(), *self._known}:
            if "." in name and not self._rank(name):
                roots_by_short_name[name.partition(".")[0]].add(self._root(name))
        self._short = {short: roots.pop() for short, roots in roots_by_short_name.items() if len(roots) == 1}

    def _apart(self, one: str, other: str) -> bool:
        """Return whether both names are established machines, which a file name must not merge."""
        established = self._known.union(self._same.values())
        return (
            one != other
            and one in established
            and other in established
            and not self._rank(one)
            and not self._rank(other)
        )

    def _join(self, names: Iterable[str]) -> None:
        """Mark names as aliases of one machine. Only the first entry of a comma-separated list counts."""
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
        """Rank an identifier by readability: machine name (0), pod name (1), address (2) or ID (3)."""
        if is_address(name):
            return 2
        if name in self._ids or _ID.match(name):
            return 3
        return 1 if _POD.fullmatch(name) else 0

    @property
    def machines(self) -> dict[str, tuple[str, ...]]:
        """The aliases of each named machine."""
        aliases: dict[str, list[str]] = {self._root(node): [] for node in self._nodes}
        for name in self._same:
            aliases.setdefault(self._root(name), []).append(name)
        return {
            name: tuple(sorted(others)) for name, others in sorted(aliases.items()) if not self._rank(name)
        }

    def named(self, component: str) -> bool:
        """Return whether an identifier is a human-readable name rather than an address or ID."""
        return self._rank(component) < 2

    def address(self, component: str) -> str:
        """Return an address of a machine, or an empty string if none is known."""
        if is_address(component):
            return component
        return next(
            (name for name in sorted(self._same) if is_address(name) and self._root(name) == component), ""
        )

    def told(self, text: str) -> str:
        """Replace the known member IDs in a text with machine names."""
        return _WITH_ID.sub(lambda match: self._name_of(match[0]), text)

    def _name_of(self, member: str) -> str:
        root = self._root(member)
        return root if self._rank(root) < 2 else member

    def meant(self, of: str, file: str = "", program: str = "") -> ResolvedName:
        """Resolve a subject to a component, falling back to the file name and then the program.

        Results are cached, so call this only after all evidence has been observed.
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
        owners = {self._root(_bare(self_name)) for self_name in self._own.get(file, ())}
        if len(owners) == 1:
            return ResolvedName(owners.pop(), "file")
        for known in sorted(self._known | set(self._same.values()), key=len, reverse=True):
            if not self._rank(known) and re.search(rf"(?<![\w]){re.escape(known)}(?![\w]|-?\d)", file):
                return ResolvedName(known, "file")
        machine_match = _MACHINE.search(file)
        if machine_match:
            return ResolvedName(machine_match[1], "file")
        program = program or program_of(file)
        return ResolvedName(_SERVICES.get(program, program), "program")


def program_of(file: str) -> str:
    """Return the program in a file name such as ``kubelet-worker-1.log``, or an empty string."""
    match = _PROGRAM.search(file.rpartition("/")[2])
    return match[1] if match else ""


_MACHINE = re.compile(r"(?<![a-z0-9])((?:master|worker|control-?plane|cp|node|server|talos)-\w*\d+)(?![\w])")
_WITH_ID = re.compile(r"(?<![\w.-])[0-9a-f]{8,16}(?![\w.-])")
_HOW = ("name", "name", "address", "id")


def _bare(name: str) -> str:
    """Strip the scheme, port and brackets: ``https://10.20.1.11:2379`` becomes ``10.20.1.11``."""
    name = name.split(",")[0].strip()
    match = _HOST.match(name)
    if match is None or ("/" in name and "://" not in name):
        return name
    pod = _POD_HOST.match(match[1])
    return pod[1] if pod else match[1]


def is_address(name: str) -> bool:
    """Return whether a name looks like an IPv4 or IPv6 address."""
    return bool(_ADDRESS.fullmatch(name))
