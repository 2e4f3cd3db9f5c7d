"""Refuse patches that contradict the spec, and remove from them what the spec already sets.

A patch is a list of Talos config documents that the user supplies. A managed setting is one that meshlab derives from
the spec. It is found by the `kind` and `name` of its document and its `path` there. If it `stays`, a patch that repeats
it keeps its copy.
"""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from meshlab.base.errors import Problem
from meshlab.base.parsing import strip_positions
from meshlab.base.parsing.coercion import as_list
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import Document, KeyPath, get_typed_value, is_deletion
from meshlab.model import InputError, Machine
from meshlab.model.spec.patch_reading import Patch
from meshlab.provision.systems.talos.patches.managed import ManagedSetting

_IDENTITY_KEYS = {"apiVersion", "kind", "name", "version"}
_LINK_KINDS = ("LinkConfig", "BondConfig", "BridgeConfig", "VLANConfig")


@dataclass(frozen=True)
class _Occurrence:
    """A value for a setting, with the indexes of its patch and document.

    For a deletion, `path` can be an ancestor of the setting.
    """

    patch: int
    document: int
    path: tuple[str, ...]
    value: Any


class _StaticAddress(NamedTuple):
    """An address that a patch assigns, with the index of its document and its path there."""

    interface: ipaddress.IPv4Interface | ipaddress.IPv6Interface
    patch: Patch
    document: int
    path: KeyPath


def reconcile(patches: Sequence[Patch], settings: Sequence[ManagedSetting], machine: str) -> list[Patch]:
    """Return a machine's patches without the managed settings that they repeat. A removed document becomes empty.

    Only the last patch that has a setting is compared with the spec, because it overrides the others.

    Raises
    ------
    InputError
        A patch changes a managed setting. All such places are listed.
    """
    documents = [[strip_positions(document) for document in patch.documents] for patch in patches]
    problems: dict[tuple[str, int], Problem] = {}
    for setting in settings:
        occurrences = list(_find_occurrences(patches, setting))
        if not occurrences:
            continue
        last = occurrences[-1]
        if not setting.accepts(last.value):
            verb = "deletes" if is_deletion(last.value) else "changes"
            message = f"this patch {verb} {setting}, which meshlab manages on {machine}"
            error = patches[last.patch].make_error(last.document, last.path, message, setting.hint)
            problem = error.problems[0]
            problems.setdefault((problem.file, problem.line), problem)
        if setting.stays:
            continue
        for occurrence in occurrences:
            # The deletion of a whole section or document is more than a repetition, except for the hostname.
            if occurrence.path == setting.path or setting.kind == "HostnameConfig":
                _remove(documents[occurrence.patch][occurrence.document], occurrence.path)
    if problems:
        raise InputError(problems.values())
    return [replace(patch, documents=tuple(own)) for patch, own in zip(patches, documents, strict=True)]


def _find_occurrences(patches: Sequence[Patch], setting: ManagedSetting) -> Iterator[_Occurrence]:
    for patch_index, patch in enumerate(patches):
        for index, document in enumerate(patch.documents):
            if document.get("kind", "") != setting.kind or setting.name not in ("", document.get("name")):
                continue
            value: Any = document
            depth = 0
            while depth < len(setting.path) and isinstance(value, Mapping) and not is_deletion(value):
                value = value.get(setting.path[depth])
                depth += 1
            if is_deletion(value) or (depth == len(setting.path) and value not in (None, "")):
                yield _Occurrence(patch_index, index, setting.path[:depth], value)


def _remove(document: Document, path: Sequence[str]) -> None:
    """Remove a key, then each parent that is left empty. A document that has only its identity left is emptied."""

    def remove_from(mapping: Any, keys: Sequence[str]) -> None:
        key, *deeper_keys = keys
        if isinstance(mapping, dict) and key in mapping:
            if deeper_keys:
                remove_from(mapping[key], deeper_keys)
            if not deeper_keys or not mapping[key]:
                del mapping[key]

    if path:
        remove_from(document, path)
    if not path or document.keys() <= _IDENTITY_KEYS:
        document.clear()


def check_static_addresses(patches: Sequence[Patch], machine: Machine) -> None:
    """Refuse patches that would move a machine from the spec's address to another one in the same subnet.

    Nothing is refused if a link uses DHCP, which may supply the spec's address.
    """
    assigned = []
    for patch in patches:
        for index, document in enumerate(patch.documents):
            if document.get("kind") == "DHCPv4Config":
                return
            for path, link in _iter_links(document):
                if get_typed_value(link.get("dhcp")) is True:
                    return
                for entry in as_list(link.get("addresses")):
                    text = entry.get("address") if isinstance(entry, Mapping) else entry
                    with suppress(ValueError):  # Talos reports an invalid address.
                        interface = ipaddress.ip_interface(str(text))
                        assigned.append(_StaticAddress(interface, patch, index, (*path, "addresses")))
    address = ipaddress.ip_address(machine.address)
    if any(static.interface.ip == address for static in assigned):
        return
    for interface, patch, index, path in assigned:
        if address in interface.network:
            message = (
                f"this patch gives {machine.name} the address {interface.ip}, but the spec has {address}"
            )
            raise patch.make_error(
                index, path, message, "meshlab connects to the spec's `address`: make them equal"
            )


def _iter_links(document: Document) -> Iterator[tuple[KeyPath, Mapping[str, Any]]]:
    """Yield each link, bond, bridge and VLAN of a document with its path."""
    if document.get("kind") in _LINK_KINDS:
        yield (), document
    interfaces = read_path(document, "machine.network.interfaces")
    for index, interface in enumerate(as_list(interfaces)):
        if isinstance(interface, Mapping):
            path = ("machine", "network", "interfaces", index)
            yield path, interface
            for number, vlan in enumerate(as_list(interface.get("vlans"))):
                if isinstance(vlan, Mapping):
                    yield (*path, "vlans", number), vlan


def list_virtual_ips(documents: Sequence[Document]) -> set[str]:
    """Return the layer-2 virtual IPs that patch documents configure."""
    addresses = {read_path(link, "vip.ip") for document in documents for _, link in _iter_links(document)}
    addresses |= {document.get("name") for document in documents if document.get("kind") == "Layer2VIPConfig"}
    return {str(address) for address in addresses if address}
