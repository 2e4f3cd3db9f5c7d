"""Rebuild partial objects from the tables of `kubectl get` and from `kubectl describe`."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any

from meshlab.model.errors import InputError
from meshlab.model.exchange.files.kubernetes.objects import Detail, KubeObject

Row = dict[str, str]
_HEADER = re.compile(r"[ \t]*(?:NAMESPACE[ \t]+)?NAME(?:[ \t]+[A-Z(%][A-Za-z()%/_-]*)+[ \t]*$", re.MULTILINE)
_DESCRIPTION = re.compile(r"^Name: +\S+ *\n(?=[A-Z]\w+:)", re.MULTILINE)
_CELL = re.compile(r"\S+(?: \S+)*")
_POD_REQUESTS = re.compile(r"(\S+) +(\S+) +(\S+) \(\d+%\) +\S+ \(\d+%\) +(\S+) \(\d+%\)")
_TABLES = {
    "Node": {"ROLES", "VERSION"},
    "Pod": {"READY", "RESTARTS"},
    "DaemonSet": {"DESIRED", "NODE SELECTOR"},
    "Deployment": {"READY", "UP-TO-DATE"},
    "Job": {"COMPLETIONS"},
    "ReplicaSet": {"DESIRED", "CURRENT"},
    "PersistentVolumeClaim": {"VOLUME", "CAPACITY"},
    "StorageClass": {"PROVISIONER"},
}
"""The columns that identify each kind; the first match counts."""
_FINISHED = re.compile(r"Completed|Succeeded|Failed|Evicted|OutOf\w+|ContainerStatusUnknown|\w*Shutdown")


def is_printed(content: str) -> bool:
    """Return whether a text begins with a kubectl table or description."""
    start = re.sub(r"\A(?:\s*#.*)*\s*", "", content[:10_000])
    header = _HEADER.match(start)
    known = header and re.search(r"\bAGE\b|CPU\(cores\)", header[0]) and re.search(r"  |\t", header[0])
    return bool(known or _DESCRIPTION.match(start))


def printed_objects(content: str, file: str) -> Iterator[KubeObject]:
    """Yield the objects of every table and description in a text."""
    yield from _tables(content, file)
    starts = [match.start() for match in _DESCRIPTION.finditer(content)]
    line, position = 1, 0
    for start, end in pairwise([*starts, len(content)]):
        line, position = line + content.count("\n", position, start), start
        fields = _fields(content[start:end])
        if "Roles" in fields:
            yield KubeObject("Node", _described_node(fields), file, line, Detail.DESCRIBED)
            yield from (KubeObject("Pod", pod, file, line, Detail.REQUESTS) for pod in _node_pods(fields))
        elif "Containers" in fields:
            yield KubeObject("Pod", _described_pod(fields), file, line, Detail.DESCRIBED)
        elif "Pod Template" in fields and (controller := _described_controller(fields)):
            yield KubeObject(*controller, file, line, Detail.DESCRIBED)
        elif "Used By" in fields:
            row = {key.upper(): value for key, value in fields.items()}
            yield KubeObject(
                "PersistentVolumeClaim", _row("PersistentVolumeClaim", row), file, line, Detail.TABLE
            )
        else:
            yield KubeObject("unsupported-description", {"metadata": _metadata(fields)}, file, line)


def _tables(content: str, file: str) -> Iterator[KubeObject]:
    columns: list[re.Match[str]] = []
    for number, line in enumerate(content.replace("\t", "  ").split("\n"), 1):
        if _HEADER.match(line):
            columns = list(_CELL.finditer(line))
        elif line.startswith("Name:"):
            columns = []
        elif columns and line.strip() and not line.lstrip().startswith("#"):
            cells = _CELL.findall(line)
            if len(cells) != len(columns):  # an empty cell: cut at the header's positions
                edges = [*(column.start() for column in columns), len(line)]
                if len(cells) < 2 or any(line[edge - 1 : edge].strip() for edge in edges[1:-1]):
                    message = "the row does not line up with the table's header"
                    raise InputError.single(file, message, "export with `-o json` instead", number)
                cells = [line[start:end].strip() for start, end in pairwise(edges)]
            row = {column[0]: _value(cell) for column, cell in zip(columns, cells, strict=True)}
            kind = next((kind for kind, needed in _TABLES.items() if needed <= row.keys()), "")
            if row.keys() - {"NAMESPACE", "CONTAINERS", "IMAGES"} == {"NAME", "READY", "AGE"}:
                kind = "StatefulSet"
            if kind != "ReplicaSet" and "CLUSTER-IP" not in row:
                yield KubeObject(kind or "unsupported-table", _row(kind, row), file, number, Detail.TABLE)


def _row(kind: str, row: Row) -> dict[str, Any]:
    name, _, marker = row.get("NAME", "").rpartition("/")[2].partition(" ")
    labels, status = _pairs(row.get("LABELS", "")), row.get("STATUS", "")
    metadata: dict[str, Any] = {"name": name, "namespace": row.get("NAMESPACE"), "labels": labels}
    data: dict[str, Any] = {"metadata": metadata}
    if kind == "Node":
        labels |= {f"node-role.kubernetes.io/{role}": "" for role in row["ROLES"].split(",") if role}
        addresses = {"InternalIP": row.get("INTERNAL-IP"), "ExternalIP": row.get("EXTERNAL-IP")}
        data["spec"] = {"unschedulable": "SchedulingDisabled" in status}
        data["status"] = {
            "addresses": [{"type": key, "address": value} for key, value in addresses.items() if value],
            "nodeInfo": {"kubeletVersion": row["VERSION"], "osImage": row.get("OS-IMAGE")},
        }
    elif kind == "Pod":
        finished = _FINISHED.fullmatch(status) or (status == "Error" and row["RESTARTS"] == "0")
        metadata["deletionTimestamp"] = status == "Terminating"
        data |= {"spec": {"nodeName": row.get("NODE")}, "status": {"phase": "Failed" if finished else status}}
    elif kind == "PersistentVolumeClaim":
        modes = ["ReadWriteMany"] if "RWX" in row.get("ACCESS MODES", "") else []
        data["spec"] = {"storageClassName": row.get("STORAGECLASS"), "accessModes": modes}
        data["status"] = {"capacity": {"storage": row.get("CAPACITY") or None}}
    elif kind == "StorageClass":
        metadata["annotations"] = {"storageclass.kubernetes.io/is-default-class": str(bool(marker)).lower()}
        data["provisioner"] = row["PROVISIONER"]
    elif kind:
        pod = {
            "containers": [{"image": image} for image in row.get("IMAGES", "").split(",")],
            "nodeSelector": _pairs(row.get("NODE SELECTOR", "")),
        }
        data["spec"] = {
            "replicas": row.get("READY", "").rpartition("/")[2] or None,
            "template": {"spec": pod},
        }
        data["status"] = {"active": status == "Running"}
    return data


def _value(text: str) -> str:
    return "" if text in ("<none>", "<unknown>", "<unset>") else text


def _fields(block: str) -> Row:
    """Split ``Key: value`` lines. Indented lines belong to the key above them."""
    found: Row = {}
    for entry in re.split(r"\n(?=\S)", block):
        first, _, rest = entry.partition("\n")
        key, _, value = first.partition(":")
        found.setdefault(key, _value(f"{value.strip()}\n{textwrap.dedent(rest)}".strip()))
    return found


def _section(fields: Row, key: str) -> Row:
    return _fields(fields[key]) if fields.get(key) else {}


def _pairs(text: str) -> Row:
    return {key: value for key, _, value in (item.partition("=") for item in re.findall(r"[^\s,]+", text))}


def _metadata(fields: Row) -> dict[str, Any]:
    kind, _, owner = fields.get("Controlled By", "").partition("/")
    return {
        "name": fields.get("Name"),
        "namespace": fields.get("Namespace"),
        "labels": _pairs(fields.get("Labels", "")),
        "ownerReferences": [{"kind": kind, "name": owner}] if owner else [],
    }


def _taints(text: str) -> Iterator[dict[str, Any]]:
    """Parse taints or tolerations: ``key=value:Effect op=Exists for 300s``."""
    for line in text.splitlines():
        pair, _, effect = line.replace("op=Exists", " ").partition(" ")[0].partition(":")
        key, _, value = pair.partition("=")
        seconds = re.search(r" for (\d{1,12})s", line)
        yield {
            "key": key,
            "value": value,
            "effect": effect,
            "operator": "Exists" if "op=Exists" in line else "Equal",
            "tolerationSeconds": seconds and int(seconds[1]),
        }


def _described_node(fields: Row) -> dict[str, Any]:
    info = _section(fields, "System Info")
    addresses = re.findall(r"^(\w+): +(\S+)", fields.get("Addresses", ""), re.MULTILINE)
    metadata = _metadata(fields)
    roles = {f"node-role.kubernetes.io/{role}": "" for role in fields["Roles"].split(",") if role}
    return {
        "metadata": metadata | {"labels": roles | metadata["labels"]},
        "spec": {
            "taints": list(_taints(fields.get("Taints", ""))),
            "unschedulable": fields.get("Unschedulable") == "true",
            "providerID": fields.get("ProviderID"),
        },
        "status": {
            "capacity": _section(fields, "Capacity"),
            "allocatable": _section(fields, "Allocatable"),
            "addresses": [{"type": kind, "address": address} for kind, address in addresses],
            "nodeInfo": {
                "kubeletVersion": info.get("Kubelet Version"),
                "osImage": info.get("OS Image"),
                "systemUUID": info.get("System UUID"),
            },
        },
    }


def _node_pods(fields: Row) -> Iterator[dict[str, Any]]:
    for row in filter(None, map(_POD_REQUESTS.match, fields.get("Non-terminated Pods", "").splitlines())):
        container = {"resources": {"requests": {"cpu": row[3], "memory": row[4]}}}
        yield {
            "metadata": {"namespace": row[1], "name": row[2]},
            "spec": {"nodeName": fields["Name"], "containers": [container]},
            "status": {"phase": "Running"},
        }


def _container(name: str, fields: Row) -> dict[str, Any]:
    ports = re.findall(r"(\d{1,5})/(\w+)", fields.get("Host Port") or fields.get("Host Ports", ""))
    return {
        "name": name,
        "image": fields.get("Image"),
        "args": [fields.get("Command", ""), fields.get("Args", "")],
        "resources": {"requests": _section(fields, "Requests"), "limits": _section(fields, "Limits")},
        "ports": [{"hostPort": int(port), "protocol": protocol} for port, protocol in ports],
        # The restart policy is not printed, but only a sidecar is ready while it is still running.
        "restartPolicy": "Always"
        if fields.get("State", "")[:7] == "Running" and fields.get("Ready") == "True"
        else None,
    }


def _volume(name: str, fields: Row) -> dict[str, Any]:
    return {"name": name, "persistentVolumeClaim": {"claimName": fields.get("ClaimName")}}


def _described_pod(fields: Row) -> dict[str, Any]:
    def each(key: str, build: Callable[[str, Row], dict[str, Any]]) -> list[dict[str, Any]]:
        return [build(name, _fields(block)) for name, block in _section(fields, key).items()]

    spec = {
        "nodeName": fields.get("Node", "").partition("/")[0],
        "priority": fields.get("Priority"),
        "priorityClassName": fields.get("Priority Class Name"),
        "runtimeClassName": fields.get("Runtime Class Name"),
        "resources": {"requests": _section(_section(fields, "Resources"), "Requests")},
        "containers": each("Containers", _container),
        "initContainers": each("Init Containers", _container),
        "volumes": each("Volumes", _volume),
        "nodeSelector": _pairs(fields.get("Node-Selectors", "")),
        "tolerations": list(_taints(fields.get("Tolerations", ""))),
    }
    return {"metadata": _metadata(fields), "spec": spec, "status": {"phase": fields.get("Status")}}


def _described_controller(fields: Row) -> tuple[str, dict[str, Any]] | None:
    kinds = {
        "StrategyType": "Deployment",
        "Desired Number of Nodes Scheduled": "DaemonSet",
        "Volume Claims": "StatefulSet",
    }
    kind = next((kind for key, kind in kinds.items() if key in fields), None)
    desired = re.search(r"(\d{1,12}) desired", fields.get("Replicas", ""))
    claims = [
        {
            "metadata": {"name": claim["Name"]},
            "spec": {
                "storageClassName": claim.get("StorageClass") or None,
                "resources": {"requests": {"storage": claim.get("Capacity")}},
            },
        }
        for claim in map(_fields, re.split(r"\n(?=Name:)", fields.get("Volume Claims", "")))
        if "Name" in claim
    ]
    spec = {
        "replicas": desired and desired[1],
        "template": _described_pod(_section(fields, "Pod Template")),
        "volumeClaimTemplates": claims,
    }
    return (kind, {"metadata": _metadata(fields), "spec": spec}) if kind else None
