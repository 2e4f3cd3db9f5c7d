"""What an export folder remembers besides its spec: the things that must not move in a later export.

The record only grows. A replica that has left the spec runs until it is retired, and callers may still use the port of
a removed proxy, so neither name is given to another.
"""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from meshlab.base.formats import check_document, make_format_marker
from meshlab.base.parsing.coercion import dig
from meshlab.model import InputError, Topology, Workload
from meshlab.model.platform.chain_names import name_replicas
from meshlab.provision.export.haproxy import Listener
from meshlab.provision.manifests.gitops import EXPORT_ANNOTATION
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import Mode
from meshlab.provision.systems.chains.running import parse_chains
from meshlab.review.compatibility import format_version, parse_version

BASE_FOLDER = ".meshlab-base"
RECORD_FILE = f"{BASE_FOLDER}/record.json"
RESTORE_HINT = (
    f"restore it from Git, or delete {BASE_FOLDER} and pass the spec that the cluster runs to --against"
)
UNMARKED = "unmarked"
"""It stands for the digest of a StatefulSet that `meshlab apply` or a release before 0.7 created."""


@dataclass(frozen=True)
class ReplicaName:
    """The name of a role's replica on a machine."""

    name: str
    role: str
    machine: str


@dataclass(frozen=True, kw_only=True)
class ExportRecord:
    """The choices of all exports to one folder. The default is that of a new cluster.

    Attributes
    ----------
    layout_version
        The Talos version in whose layout Omni generates the machine configs; empty in direct mode.
    config_contract
        That minor version, if it is later than the one that Omni created the cluster with. Omni would otherwise return
        to its first layout at the next sync.
    templates
        The digest of each pod template that the cluster may run. `operate.sh` refuses a cluster with any other,
        because the planner has not checked the change from there.
    """

    mode: Mode | None = None
    layout_version: str = ""
    config_contract: str = ""
    replicas: tuple[ReplicaName, ...] = ()
    listeners: tuple[Listener, ...] = ()
    templates: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str, file: Path) -> ExportRecord:
        """Read a stored record. Raises `InputError` if it is damaged, or from a newer release."""
        try:
            document = json.loads(text)
            if check_document("export", document, file):
                return TypeAdapter(cls).validate_python(document)
        except RecursionError, ValidationError, json.JSONDecodeError:
            pass
        raise InputError.single(file, "not the record of an export", RESTORE_HINT)

    def format(self) -> str:
        return json.dumps({"format": make_format_marker("export"), **asdict(self)}, indent=2) + "\n"

    def with_objects(self, objects: Sequence[Manifest]) -> ExportRecord:
        """Add the replicas and pod templates of exported objects."""
        names = [ReplicaName(item.name, item.role, item.machine) for item in parse_chains(objects).replicas]
        digests = [
            dig(item, "metadata", "annotations", EXPORT_ANNOTATION) or UNMARKED
            for item in objects
            if item["kind"] == "StatefulSet"
        ]
        replicas = tuple(dict.fromkeys((*self.replicas, *names)))
        return replace(self, replicas=replicas).with_templates(digests)

    def with_layout(self, version: str) -> ExportRecord:
        """Return the record with a stated layout. An earlier one corrects it, and a later one moves the cluster."""
        new, old = parse_version(version)[:2], parse_version(self.layout_version)[:2]
        has_moved = bool(self.config_contract) or (bool(old) and new > old)
        contract = f"v{format_version(new)}" if has_moved else ""
        return replace(self, layout_version=version, config_contract=contract)

    def with_templates(self, digests: Sequence[str]) -> ExportRecord:
        return replace(self, templates=tuple(dict.fromkeys((*self.templates, *digests))))

    def name_replicas(self, topology: Topology) -> Topology:
        """Return the topology with the names that its replicas had in an earlier export."""
        taken = [replica.name for replica in self.replicas]

        def rename(workload: Workload) -> Workload:
            existing = {item.machine: item.name for item in self.replicas if item.role == workload.role}
            names = name_replicas(workload, existing, taken)
            if names == name_replicas(workload):
                return workload
            return replace(workload, replica_names=tuple(names.items()))

        components = tuple(
            rename(component) if isinstance(component, Workload) and component.is_blockchain else component
            for component in topology
        )
        return replace(topology, components=components)
