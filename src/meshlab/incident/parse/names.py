"""Resolve host names, IP addresses, etcd member IDs and instance IDs to machines.

The evidence itself shows which identifiers are aliases of one machine. They are merged in a union-find structure.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_mappings
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.model import Topology
from meshlab.model.profiles import CHAIN_BY_PROGRAM, CHAINS

_IP_ADDRESS_PATTERN = re.compile(r"\d{1,3}(?:\.\d{1,3}){3}|(?=[0-9a-f:]*:[0-9a-f:]*:)[0-9a-f:]{3,39}")
_HOST_PATTERN = re.compile(r"(?:\w+://)?\[?([^\]/,\s]+?)\]?(?::\d+)?(?:/.*)?$")
_MACHINE_ID_PATTERN = re.compile(
    r"[0-9a-f]{9,16}$|i-[0-9a-f]{8,17}$|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$"
)
_POD_DNS_NAME_PATTERN = re.compile(
    r"([a-z][a-z\d-]*-\d+)\.[a-z\d-]+(?:-internal$|-internal\.|\.[a-z\d-]+\.svc\b)"
)
"""The DNS name of a StatefulSet pod, such as ``vault-2.vault-internal``."""
_VAULT_POD_PATTERN = re.compile(r"(?:[a-z][a-z\d]*-)*(?:vault|openbao|bao)(?:-[a-z]+)*-\d+$")
_STATIC_POD_PATTERN = re.compile(r"(?:etcd|kube-(?:apiserver|controller-manager|scheduler))-(.+)")
"""A control-plane static pod. Its name ends with the node name."""
_PLACEHOLDER_NAMES = frozenset(
    ("", "-", "<none>", "default", "127.0.0.1", "localhost", "::1", "0.0.0.0", "::")
)
"""Values that identify no machine. etcd names every unnamed member ``default``."""
_ALIAS_FIELD_GROUPS = (
    ("member", "name", "peers"),
    ("member", "node"),
    ("member", "endpoint"),
    ("instance", "address", "name"),
    ("node", "hostname", "address"),
    ("internal-ip", "name"),
)
"""Fields that refer to the same machine when they occur in one record."""
_OMNI_MACHINE_RESOURCES = ("MachineStatus", "ClusterMachineStatus", "ClusterMachineIdentity")
"""Omni resources whose ID is a machine UUID and that have the host name as a label."""
_LOCAL_MEMBER_KINDS = ("election", "campaign", "follower", "leader-known", "leader-lost", "no-leader")
"""Kinds of etcd records whose ``member`` field identifies the member that wrote the log."""
_SELF_NAME_FIELDS = ("local-member-id", "self", "cluster_address")
"""Fields in which a program identifies itself."""
_COMPONENT_BY_PROGRAM = {
    **CHAIN_BY_PROGRAM,
    "vault": "vault",
    "vault-audit": "vault",
    "openbao": "vault",
    "etcd": "etcd",
    "kube-apiserver": "kubernetes-api",
    "omni": "omni",
}
"""The fallback component for records whose machine is unknown."""
_CHAIN_CLIENTS = "|".join(name for chain in CHAINS.values() for name in chain.common_format_programs)
_PROGRAM_NAME_PATTERN = re.compile(
    r"(?<![a-z])(kube-apiserver|kube-controller-manager|kube-scheduler|kube-proxy|kubelet|etcd|vault|openbao|omni|coredns"
    rf"|(?:kube-)?flannel|cilium(?:-operator)?|containerd|prometheus|{_CHAIN_CLIENTS})(?![a-z])"
)
"""Program names to look for in a file name, if the lines do not identify their program."""


class ResolvedName(NamedTuple):
    """A component, and how it was identified: by ``name``, ``address``, ``id``, ``file`` or ``program``."""

    component: str
    resolved_by: str


class NameResolver:
    """Collects machine aliases during parsing, and afterwards resolves identifiers to components.

    Parameters
    ----------
    topology
        The cluster design, if available. Its names take precedence.
    aliases
        User-supplied aliases, such as ``{"i-0a1b9c3d4e5f60718": "master-2"}``.
    """

    def __init__(self, topology: Topology | None = None, aliases: Mapping[str, str] | None = None) -> None:
        # Union-find links from an alias towards its machine's preferred name.
        self._parents: dict[str, str] = {}
        # Machine names from the spec or the user. Two of these are never merged.
        self._declared_names: set[str] = set()
        self._components: set[str] = set()
        self._resolution_cache: dict[tuple[str, str, str], ResolvedName] = {}
        self._hosts_by_file_owner: dict[str, set[str]] = defaultdict(set)
        self._self_names_by_file: dict[str, set[str]] = defaultdict(set)
        self._roots_by_short_name: dict[str, str] = {}
        self._seen_alias_groups: set[tuple[str, ...]] = set()
        self._vault_server_ids: set[str] = set()
        self._node_addresses: dict[str, str] = {}
        # Addresses from Talos discovery members, used only if there are no Kubernetes Nodes.
        self._member_addresses: dict[str, str] = {}
        self._node_names: dict[str, str] = {}
        self.roles: dict[str, str] = {}
        """The role of each machine, such as ``control-plane`` or ``worker``."""
        self.pod_nodes: dict[str, str] = {}
        if topology is not None:
            self._components = {component.name for component in topology}
            for machine in topology.machines:
                self._declared_names.add(machine.name)
                self._merge([machine.name, machine.address, *machine.other_addresses])
        for name, machine_name in (aliases or {}).items():
            self._declared_names.add(machine_name)
            self._merge([name, machine_name])

    def observe(self, record: LogRecord, machine: str = "", file_owner: str = "", file: str = "") -> None:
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
        fields = record.fields
        if not fields:
            self._observe_host(file_owner, machine)
            return
        # Talos logs and talosctl output describe the node that was queried.
        machine = machine or (record.subject if record.program in ("talos", "kernel") else "")
        self._observe_host(file_owner, machine)
        self_names = [str(fields[key]) for key in _SELF_NAME_FIELDS if fields.get(key)]
        if record.program == "etcd" and record.kind in _LOCAL_MEMBER_KINDS and "member" in fields:
            self_names.append(str(fields["member"]))
        if self_names:
            self._observe_self_names(self_names, machine.rpartition("/")[2] or file_owner, file)
        is_omni_machine = record.program == "omni" and fields.get("resource") in _OMNI_MACHINE_RESOURCES
        if is_omni_machine and fields.get("id"):
            self._merge([record.subject, str(fields["id"])])
        if record.kind:
            self._observe_alias_fields(fields)
        if record.kind == "state":
            self._observe_inventory(fields, machine or file_owner)

    def _observe_inventory(self, fields: Mapping[str, Any], machine: str) -> None:
        """Record nodes, their addresses and their pods from Kubernetes objects and Talos resources."""
        capture = fields.get("capture")
        resource = fields.get("resource")
        name = str(fields.get("name", ""))
        if capture == "node":
            self._node_addresses[name] = str(fields.get("address") or self._node_addresses.get(name, ""))
            if fields.get("role") and self.roles.get(name) != "control-plane":
                self.roles[name] = str(fields["role"])
        elif capture == "pod" and fields.get("node"):
            self.pod_nodes[name] = str(fields["node"])
        elif resource == "Nodename" and machine and fields.get("nodename"):
            self._node_names[machine] = str(fields["nodename"])
        elif resource == "HostnameStatus" and machine and fields.get("hostname"):
            if self._rank_identifier(machine):
                self._node_names.setdefault(machine, str(fields["hostname"]))
        elif resource == "Member" and isinstance(addresses := fields.get("addresses"), list) and addresses:
            name = str(fields["id"])
            self._member_addresses[name] = str(addresses[0])
            self.roles.setdefault(
                name, "worker" if fields.get("machinetype") == "worker" else "control-plane"
            )

    def static_pod_node(self, pod: str) -> str:
        """Return the node of a control-plane static pod, or an empty string for any other pod."""
        node = _parse_static_pod(pod)
        return node if self.pod_nodes.get(pod, node) == node else ""

    def _observe_host(self, file_owner: str, host: str) -> None:
        """Record a host name that appears in a machine's file. Pods and containers are ignored."""
        if file_owner and host and file_owner != host and "/" not in host:
            self._hosts_by_file_owner[file_owner].add(host)

    def _observe_self_names(self, names: list[str], writer: str, file: str) -> None:
        """Link the names that a program reports for itself to the line's writer, or else to its file."""
        key = (writer, file, *names)
        if key in self._seen_alias_groups:
            return
        self._seen_alias_groups.add(key)
        self._merge([*names, writer] if writer else names)
        if not writer and file:
            self._self_names_by_file[file].update(names)

    def _observe_alias_fields(self, fields: Mapping[str, Any]) -> None:
        for group in _ALIAS_FIELD_GROUPS:
            if group[0] in fields:
                names = tuple(str(fields.get(name) or "") for name in group)
                if names not in self._seen_alias_groups:
                    self._seen_alias_groups.add(names)
                    self._merge(names)
        is_failed_probe = fields.get("reason") == "Unhealthy" and fields.get("peer")
        # A static pod is probed at the address of its node.
        if is_failed_probe and (node := _parse_static_pod(str(fields.get("name")))):
            self._merge([node, str(fields["peer"])])
        if "learner" in fields and fields.get("name") and "capture" not in fields:
            self.roles[str(fields["name"])] = "control-plane"
        if "server" in fields:
            self._observe_vault_server(fields["server"], fields.get("address"))
            for server in as_mappings(fields.get("servers")):
                self._observe_vault_server(server.get("id"), server.get("address"))

    def _observe_vault_server(self, server: object, address: object) -> None:
        """Link a Vault Raft server to its address. Server IDs are arbitrary, and rarely host names."""
        key = str(server), str(address or "")
        if key not in self._seen_alias_groups:
            self._seen_alias_groups.add(key)
            if not (_MACHINE_NAME_PATTERN.fullmatch(key[0]) or _VAULT_POD_PATTERN.fullmatch(key[0])):
                self._vault_server_ids.add(key[0])
            self._merge(key)

    def finalize(self) -> None:
        """Merge the aliases that can only be determined from the complete evidence.

        For example, a file's owner is merged with the only host that its lines name. Unambiguous short host
        names are mapped to their fully qualified names.
        """
        self._node_addresses = self._node_addresses or self._member_addresses
        address_counts = Counter(self._node_addresses.values())
        for node, address in self._node_addresses.items():
            if address_counts[address] == 1:  # virtual machines behind NAT may all report the same address
                self._merge([node, address])
        for machine, node in self._node_names.items():
            self._merge([machine, node])
        for file_owner, hosts in self._hosts_by_file_owner.items():
            roots = {self._find_root(_extract_host(host)) for host in hosts}
            if len(roots) == 1 and not self._are_distinct_machines(self._find_root(file_owner), *roots):
                self._merge([file_owner, *roots])
        for names in self._self_names_by_file.values():
            roots = {self._find_root(_extract_host(name)) for name in names}
            if len(roots) == 2 and len({self._rank_identifier(root) for root in roots}) == 2:
                self._merge(roots)  # one program logged its name and its ID on different lines
        roots_by_short_name: dict[str, set[str]] = defaultdict(set)
        for name in {*self._parents, *self._parents.values(), *self._declared_names}:
            if "." in name and not self._rank_identifier(name):
                roots_by_short_name[name.partition(".")[0]].add(self._find_root(name))
        self._roots_by_short_name = {
            short_name: roots.pop() for short_name, roots in roots_by_short_name.items() if len(roots) == 1
        }

    def _are_distinct_machines(self, first: str, second: str) -> bool:
        """Return whether both names are established machines, which a file name must not merge."""
        established = self._declared_names.union(self._parents.values())
        return first != second and all(
            name in established and not self._rank_identifier(name) for name in (first, second)
        )

    def _merge(self, names: Iterable[str]) -> None:
        """Mark names as aliases of one machine. Only the first entry of a comma-separated list counts."""
        roots = {
            self._find_root(host) for name in names if (host := _extract_host(name)) not in _PLACEHOLDER_NAMES
        }
        if len(roots) < 2 or len(roots & self._declared_names) > 1:
            return
        preferred_root = min(
            roots,
            key=lambda name: (
                name not in self._declared_names,
                self._rank_identifier(name),
                name not in self._node_addresses,
                name,
            ),
        )
        for root in roots:
            if root != preferred_root:
                self._parents[root] = preferred_root

    def _find_root(self, name: str) -> str:
        while (parent := self._parents.get(name, name)) != name:
            name = parent
        return name

    def _rank_identifier(self, name: str) -> int:
        """Rank an identifier by readability: machine name (0), pod name (1), address (2) or ID (3)."""
        if is_address(name):
            return 2
        if name in self._vault_server_ids or _MACHINE_ID_PATTERN.match(name):
            return 3
        return 1 if _VAULT_POD_PATTERN.fullmatch(name) else 0

    @property
    def machines(self) -> dict[str, tuple[str, ...]]:
        """The aliases of each named machine."""
        aliases: dict[str, list[str]] = {self._find_root(node): [] for node in self._node_addresses}
        for name in self._parents:
            aliases.setdefault(self._find_root(name), []).append(name)
        return {
            name: tuple(sorted(others))
            for name, others in sorted(aliases.items())
            if not self._rank_identifier(name)
        }

    def is_name(self, component: str) -> bool:
        """Return whether an identifier is a human-readable name rather than an address or ID."""
        return self._rank_identifier(component) < 2

    def find_address(self, component: str) -> str:
        """Return an address of a machine, or an empty string if none is known."""
        if is_address(component):
            return component
        addresses = filter(is_address, sorted(self._parents))
        return next((address for address in addresses if self._find_root(address) == component), "")

    def replace_ids(self, text: str) -> str:
        """Replace the known member IDs in a text with machine names."""
        return _MEMBER_ID_PATTERN.sub(lambda match: self._resolve_member_id(match[0]), text)

    def _resolve_member_id(self, member: str) -> str:
        root = self._find_root(member)
        return root if self._rank_identifier(root) < 2 else member

    def resolve(self, subject: str, file: str = "", program: str = "") -> ResolvedName:
        """Resolve a subject to a component, falling back to the file name and then the program.

        Results are cached, so call this only after all evidence has been observed.
        """
        key = subject, file, program
        if key not in self._resolution_cache:
            self._resolution_cache[key] = self._resolve_uncached(*key)
        return self._resolution_cache[key]

    def _resolve_uncached(self, subject: str, file: str, program: str) -> ResolvedName:
        name = _extract_host(subject).rpartition("/")[2]
        node = _parse_static_pod(name)
        is_known = node in self._parents or node in self._declared_names or node in self._node_addresses
        if node and (is_known or _MACHINE_NAME_PATTERN.fullmatch(node)):
            name = node
        if name not in _PLACEHOLDER_NAMES:
            root = self._find_root(name)
            if root == name and name not in self._declared_names:
                root = self._roots_by_short_name.get(name.partition(".")[0], name)
            return ResolvedName(root, _METHOD_BY_RANK[self._rank_identifier(name)])
        owners = {
            self._find_root(_extract_host(self_name)) for self_name in self._self_names_by_file.get(file, ())
        }
        if len(owners) == 1:
            return ResolvedName(owners.pop(), "file")
        for known in sorted(self._declared_names | set(self._parents.values()), key=len, reverse=True):
            if not self._rank_identifier(known) and re.search(
                rf"(?<![\w]){re.escape(known)}(?![\w]|-?\d)", file
            ):
                return ResolvedName(known, "file")
        machine_match = _MACHINE_NAME_PATTERN.search(file)
        if machine_match:
            return ResolvedName(machine_match[1], "file")
        program = program or infer_program(file)
        return ResolvedName(_COMPONENT_BY_PROGRAM.get(program, program), "program")


def infer_program(file: str) -> str:
    """Return the program in a file name such as ``kubelet-worker-1.log``, or an empty string."""
    match = _PROGRAM_NAME_PATTERN.search(file.rpartition("/")[2])
    return match[1] if match else ""


_MACHINE_NAME_PATTERN = re.compile(
    r"(?<![a-z0-9])((?:master|worker|control-?plane|cp|node|server|talos)-\w*\d+)(?![\w])"
)
_MEMBER_ID_PATTERN = re.compile(r"(?<![\w.-])[0-9a-f]{8,16}(?![\w.-])")
_METHOD_BY_RANK = ("name", "name", "address", "id")
"""The `ResolvedName.resolved_by` for each result of `NameResolver._rank_identifier`."""


def _extract_host(name: str) -> str:
    """Strip the scheme, port and brackets: ``https://10.20.1.11:2379`` becomes ``10.20.1.11``."""
    name = name.split(",")[0].strip()
    match = _HOST_PATTERN.match(name)
    if match is None or ("/" in name and "://" not in name):
        return name
    pod = _POD_DNS_NAME_PATTERN.match(match[1])
    return pod[1] if pod else match[1]


def _parse_static_pod(pod: str) -> str:
    """Return the node in the name of a control-plane static pod, or an empty string."""
    match = _STATIC_POD_PATTERN.fullmatch(pod)
    return match[1] if match else ""


def is_address(name: str) -> bool:
    """Return whether a name looks like an IPv4 or IPv6 address."""
    return bool(_IP_ADDRESS_PATTERN.fullmatch(name))
