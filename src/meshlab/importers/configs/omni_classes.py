"""Import Omni machine classes: the sizes that an infrastructure provider creates, or that labels select."""

import re
from collections.abc import Mapping
from typing import Any

from meshlab.base.parsing import parse_json_documents
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string, as_strings, fold_keys
from meshlab.importers.configs.document import parse_documents
from meshlab.importers.configs.normalize import normalize_name, without_empty
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Disk, MachineGroup
from meshlab.model.hardware.instances import GIB

_TYPE = "MachineClasses.omni.sidero.dev"
_RESOURCE = re.compile(rf"""\btype"?:\s*["']?{re.escape(_TYPE)}""")
_SIZE_LABEL = re.compile(r"omni\.sidero\.dev/(cores|mem)\s*==?\s*(\d{1,6})(?:GiB)?\s*(?:,|$)")


class OmniClasses:
    """The resources of `omnictl get machineclasses -o yaml`. A cluster template says how many machines each has."""

    name = "Omni machine classes"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the text has a resource of the machine class type."""
        return bool(_RESOURCE.search(text))

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machine fields of each class. Other provider data, which may hold secrets, is ignored."""
        if text.lstrip().startswith("{"):
            resources = [(as_mapping(data), file, 0) for data in parse_json_documents(text, file)]
        else:
            resources = [
                (document.data, document.locate(), document.line("spec", "autoprovision", "providerdata"))
                for document in parse_documents(text, file)
            ]
        classes = []
        for data, where, line in resources:
            metadata = as_mapping(data.get("metadata"))
            spec = fold_keys(data.get("spec"))
            if metadata.get("type") != _TYPE:
                continue
            provider = fold_keys(spec.get("autoprovision")).get("providerdata")
            if isinstance(provider, str):
                provider = next((document.data for document in parse_documents(provider, file, line)), None)
            fields = _parse_selector_sizes(as_strings(spec.get("matchlabels"))) | _parse_provider_data(
                fold_keys(provider)
            )
            name = normalize_name(as_string(metadata.get("id")))
            part = PartialComponent(MachineGroup, name, fields, where)
            if provider and not fields.keys() & {"host", "instance_type"}:
                part = part.with_gaps("host: the provider chooses the hypervisor; machines may share one")
            classes.append(part)
        return PartialSpec(classes=tuple(classes))


def _parse_selector_sizes(selectors: list[str]) -> dict[str, Any]:
    """Return the sizes on which all alternative selectors agree."""
    common = set.intersection(*(set(_SIZE_LABEL.findall(selector)) for selector in selectors or [""]))
    return dict(
        ("cores", int(n)) if key == "cores" else ("memory", int(n) * GIB) for key, n in sorted(common)
    )


def _parse_provider_data(data: dict[str, Any]) -> dict[str, Any]:
    """The Proxmox, vSphere, libvirt and KubeVirt providers take memory in MiB and disks in GiB."""
    drives = [data, *map(fold_keys, as_mappings(data.get("additionaldisks")))]
    sizes = [as_number(drive.get("disksize") or drive.get("size")) * GIB for drive in drives]
    fields = {
        "cores": int(
            as_number(data.get("cores") or data.get("cpu") or data.get("vcpus"))
            * (as_number(data.get("sockets")) or 1)
        ),
        "memory": as_number(data.get("memory")) * 2.0**20,
        "disks": tuple(
            Disk(f"disk{i}", size, "unknown", system=i == 0) for i, size in enumerate(sizes) if size
        ),
        "host": normalize_name(as_string(data.get("node"))),
        "instance_type": as_string(data.get("instancetype") or data.get("servertype") or data.get("flavor")),
    }
    return without_empty(fields)
