"""Read the Talos and Omni parts of a support bundle. Its Kubernetes lists are read like any other export.

go-talos-support 0.1.2 writes ``NODE/summary``, ``NODE/resources/TYPE.yaml`` and ``NODE/service-logs/ID.state``.
It writes no file for an empty list or a failed request, so a missing file proves nothing.
Omni adds ``omni/resources/TYPE-ID.yaml``.
"""

import ipaddress
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from meshlab.base.errors import InputError
from meshlab.base.parsing import YamlMap, parse_yaml_documents
from meshlab.base.parsing.coercion import as_mappings, as_string, as_strings, dig
from meshlab.base.parsing.problems import redact_parse_error
from meshlab.importers.snapshot.coverage import Coverage, Outcome
from meshlab.importers.snapshot.files.export import Export
from meshlab.importers.snapshot.files.talos import document_record, service_record
from meshlab.importers.snapshot.health import Health
from meshlab.importers.snapshot.records import Detail, Record, system_record

_BUNDLE_PATH_PATTERN = re.compile(
    r"(?:^|/)(?P<folder>[^/]+)/(?:resources/(?P<type>[A-Za-z]+)(?:\.[\w.]+\.dev(?:-[^/]*)?)?\.yaml"
    r"|service-logs/(?P<service>[^/]+)\.state|(?P<other>summary|controller-runtime\.log))$"
)
_TALOS_KINDS = {
    "machinestatuses": "TalosMachine",
    "services": "TalosService",
    "kubespanpeerstatuses": "KubeSpanPeer",
    "etcdmembers": "EtcdMember",
}
_READ_TYPES = {
    *_TALOS_KINDS,
    "clustermachineidentities",
    "clustermachines",
    "clustermachinestatuses",
    "clusters",
    "hostnamestatuses",
    "infos",
    "machinetypes",
    "members",
    "nodenames",
}
"""The resource types that are parsed. Other files are never opened, because some contain keys."""
_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_RESOURCE_TYPE = re.compile(rb'\n +type: "?[\w.]+\.(?:talos|sidero)\.dev')


class _Resource(NamedTuple):
    document: dict[str, Any]
    file: str
    line: int

    @property
    def identity(self) -> str:
        return str(dig(self.document, "metadata", "id"))

    def spec(self, *keys: str) -> Any:
        return dig(self.document, "spec", *keys)

    def to_record(self, node: str) -> Record | None:
        return document_record(self.document, node, self.file, self.line)


@dataclass
class _Folder:
    """The files of one machine, or of Omni. `errors` is keyed by resource type."""

    path: str
    version: str = ""
    resources: dict[str, list[_Resource]] = field(default_factory=dict)
    service_states: dict[str, dict[str, str]] = field(default_factory=dict)
    errors: dict[str, InputError] = field(default_factory=dict)

    def get_resources(self, resource_type: str) -> list[_Resource]:
        return self.resources.get(resource_type, [])

    def get_first_value(self, resource_type: str, *keys: str) -> str:
        return next((as_string(resource.spec(*keys)) for resource in self.get_resources(resource_type)), "")


class Bundle:
    """Collects the files of support bundles, which can arrive in any order."""

    def __init__(self) -> None:
        self._folders: dict[str, _Folder] = {}

    def register_file(self, file: str, head: bytes) -> bool:
        """Return whether a file with these first bytes belongs to a bundle, and note the machine that it is from."""
        path = _BUNDLE_PATH_PATTERN.search(file)
        if path is None:
            return False
        if path["type"] and ".dev" not in file[path.end("type") :] and not _RESOURCE_TYPE.search(head):
            return False  # Manifests are often kept in a folder named "resources".
        if path["other"] == "summary" and not head.startswith(b"Client:"):
            return False
        is_machine = _normalize_address(path["folder"]) or _UUID.fullmatch(path["folder"])
        if path["other"] == "controller-runtime.log" and not is_machine:
            return False  # The log can be saved in any folder.
        self._folders.setdefault(path["folder"], _Folder(file[: path.end("folder")]))
        return True

    def needs_content(self, file: str) -> bool:
        """Return whether the content of a registered file is used."""
        _, content_type = self._locate(file)
        return content_type in _READ_TYPES or content_type == "summary"

    def add(self, file: str, content: str) -> None:
        """Parse a needed file. Raise `InputError` if it is damaged."""
        folder, content_type = self._locate(file)
        if content_type == "summary":
            _, _, server_section = content.partition("Server:")
            version = re.search(r"Tag:\s+v?(\S+)", server_section)
            folder.version = version[1] if version else ""
        elif file.endswith(".state"):
            fields = dict(re.findall(r"^([A-Z]+(?: [A-Z]+)*)[ \t]{2,}(.*\S)", content, re.MULTILINE))
            if not fields.keys() >= {"ID", "STATE", "HEALTH"}:
                raise InputError.single(file, "is not the state of a Talos service")
            folder.service_states[file] = fields
        else:
            folder.resources.setdefault(content_type, []).extend(_parse_resources(content, file))

    def add_error(self, file: str, error: InputError) -> None:
        """Record that a needed file is damaged."""
        folder, content_type = self._locate(file)
        folder.errors[content_type] = error

    def add_archive_error(self, archive: str, error: InputError) -> None:
        """Record that an archive ends early. Lists with one file per item may then be incomplete."""
        for key, folder in self._folders.items():
            if folder.path.startswith(f"{archive}/"):
                folder.errors.setdefault("machinestatuses" if key == "omni" else "services", error)

    def _locate(self, file: str) -> tuple[_Folder, str]:
        """Return a registered file's folder, and its resource type in lower case or its special name."""
        path = _BUNDLE_PATH_PATTERN.search(file)
        assert path is not None
        return self._folders[path["folder"]], (path["type"] or path["other"] or "services").lower()

    @property
    def cluster_names(self) -> set[str]:
        """The clusters that the files name."""
        names: set[str] = set()
        for folder in self._folders.values():
            names.update(as_string(info.spec("clusterName")) for info in folder.get_resources("infos"))
            names.update(cluster.identity for cluster in folder.get_resources("clusters"))
        return names - {""}

    def iter_exports(self, nodes: list[Record]) -> Iterator[Export]:
        """Yield the records and coverage of each machine, then Omni's. `nodes` supplies missing machine names."""
        names = self._machine_names(nodes)
        for key, folder in sorted(self._folders.items()):
            if key != "omni":
                yield _machine_export(folder, key, names.get(key, key))
        if omni := self._folders.get("omni"):
            yield _omni_export(omni, names)

    def _machine_names(self, nodes: list[Record]) -> dict[str, str]:
        """Map the addresses and UUIDs that folders are named after to machine names. Better sources come later."""
        names: dict[str, str] = {}
        for folder in self._folders.values():
            for member in folder.get_resources("members"):
                names.update(dict.fromkeys(as_strings(member.spec("addresses")), member.identity))
            for machine in folder.get_resources("clustermachineidentities"):
                if name := as_string(machine.spec("nodename")):
                    names.update(
                        dict.fromkeys([machine.identity, *as_strings(machine.spec("nodeips"))], name)
                    )
        for node in nodes:
            for address in as_mappings(node.status.get("addresses")):
                names[as_string(address.get("address"))] = node.name
        for key, folder in self._folders.items():
            if name := folder.get_first_value("nodenames", "nodename"):
                names[key] = name
            elif name := folder.get_first_value("hostnamestatuses", "hostname"):
                names.setdefault(key, name)
        return names


def _parse_resources(content: str, file: str) -> list[_Resource]:
    try:
        documents = [document for document in parse_yaml_documents(content, file) if document is not None]
    except InputError as error:
        raise redact_parse_error(error, 0) from None
    if not documents or not all(
        isinstance(document, YamlMap) and document.keys() >= {"metadata", "spec"} for document in documents
    ):
        raise InputError.single(file, "is not a complete list of Talos or Omni resources")
    resources = []
    for document in documents:
        line, _ = document.places["metadata"]
        resources.append(_Resource(document, file, line))
    return resources


def _machine_export(folder: _Folder, key: str, node: str) -> Export:
    export = Export(folder.path, errors=list(folder.errors.values()))
    records: dict[tuple[str, str], Record] = {}
    for resource_type, kind in _TALOS_KINDS.items():
        resources = folder.get_resources(resource_type)
        for record in filter(None, (resource.to_record(node) for resource in resources)):
            records[kind, record.name] = record
        if error := folder.errors.get(resource_type):
            export.reads.append(Coverage(kind, Outcome.FAILED, node, source=folder.path, detail=str(error)))
        elif resources:
            export.reads.append(Coverage(kind, Outcome.READ, scope=node, source=resources[0].file))
    # A state file is more exact than the Service resource, which exists only once the service has started.
    for file, state in sorted(folder.service_states.items()):
        message = state.get("LAST HEALTH MESSAGE") or state.get("EVENTS", "")
        service = service_record(
            state["ID"], state["STATE"], state["HEALTH"], file, 1, node=node, message=message
        )
        records["TalosService", service.name] = service

    member = records.get(("EtcdMember", node))
    etcd = records.get(("TalosService", "etcd"))
    if member and etcd and (etcd.health.state != "up" or etcd.status.get("healthy")):
        member_state = "down" if etcd.health.state == "finished" else etcd.health.state
        records["EtcdMember", node] = _with_status(
            member, state=member_state, reason=f"etcd is {etcd.health.reason}"
        )

    machine = records.get(("TalosMachine", node))
    if machine is None:
        health = Health("unknown", "the bundle has no machine status")
        machine = system_record("TalosMachine", node, health, folder.path, node=node)
        machine = replace(machine, detail=Detail.TABLE)  # Omni's view of the machine takes precedence.
    roles = {"init": "control-plane", "controlplane": "control-plane", "worker": "worker"}
    role = roles.get(folder.get_first_value("machinetypes"), "")
    records["TalosMachine", node] = _with_status(
        machine, version=folder.version, role=role, address=_normalize_address(key)
    )
    export.records = list(records.values())
    return export


def _omni_export(folder: _Folder, names: dict[str, str]) -> Export:
    export = Export(folder.path, errors=list(folder.errors.values()))
    machines = folder.get_resources("machinestatuses")
    is_connected_by_id = {machine.identity: machine.spec("connected") for machine in machines}
    for resource in (*machines, *folder.get_resources("clustermachinestatuses")):
        record = resource.to_record(names.get(resource.identity, ""))
        if record and record.health.state == "up" and is_connected_by_id.get(resource.identity) is False:
            # The stage is the last one that the machine reported.
            record = _with_status(record, state="unknown", reason="disconnected from Omni")
        if record:
            export.records.append(record)
    expected = (*folder.get_resources("clustermachines"), *folder.get_resources("clustermachinestatuses"))
    expected_ids = {machine.identity for machine in expected}
    if expected_ids - is_connected_by_id.keys() or "machinestatuses" in folder.errors:
        detail = f"{folder.path}: the status of some machines is missing"
        export.reads.append(Coverage("OmniMachine", Outcome.FAILED, source=folder.path, detail=detail))
    elif expected_ids:
        export.reads.append(Coverage("OmniMachine", source=folder.path))
    return export


def _with_status(record: Record, **fields: str) -> Record:
    status = record.status | {key: value for key, value in fields.items() if value}
    return replace(record, data={**record.data, "status": status})


def _normalize_address(name: str) -> str:
    try:
        return str(ipaddress.ip_address(name))
    except ValueError:
        return ""
