"""Refuse patches that contradict the spec, and remove from them what the spec already sets."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import Document, KeyPath, get_typed_value, is_deletion
from meshlab.model import InputError, Machine
from meshlab.model.errors import Problem
from meshlab.model.parsing import strip_positions
from meshlab.model.spec.patch_reading import Patch
from meshlab.provision.systems.talos.patches.managed import ManagedSetting

_IDENTITY_KEYS = {"apiVersion", "kind", "name", "version"}
_LINK_KINDS = ("LinkConfig", "BondConfig", "BridgeConfig", "VLANConfig")


@dataclass(frozen=True)
class _Occurrence:
    """A patch's value for a setting. For a deletion, `path` can be an ancestor of the setting."""

    patch: int
    document: int
    path: tuple[str, ...]
    value: Any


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
        if occurrences and not setting.accepts((last := occurrences[-1]).value):
            verb = "deletes" if is_deletion(last.value) else "changes"
            message = f"this patch {verb} {setting}, which meshlab manages on {machine}"
            error = patches[last.patch].make_error(last.document, last.path, message, setting.hint)
            problems.setdefault((error.problems[0].file, error.problems[0].line), error.problems[0])
        for occurrence in () if setting.stays else occurrences:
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
        if isinstance(mapping, dict) and keys[0] in mapping:
            if keys[1:]:
                remove_from(mapping[keys[0]], keys[1:])
            if not keys[1:] or not mapping[keys[0]]:
                del mapping[keys[0]]

    if path:
        remove_from(document, path)
    if not path or document.keys() <= _IDENTITY_KEYS:
        document.clear()


def check_static_addresses(patches: Sequence[Patch], machine: Machine) -> None:
    """Refuse patches that would move a machine from the spec's address to another one in the same subnet."""
    assigned = []
    for patch in patches:
        for index, document in enumerate(patch.documents):
            if document.get("kind") == "DHCPv4Config":
                return
            for path, link in _iter_links(document):
                if get_typed_value(link.get("dhcp")) is True:
                    return
                addresses = link.get("addresses")
                for entry in addresses if isinstance(addresses, list) else ():
                    text = entry.get("address") if isinstance(entry, Mapping) else entry
                    with suppress(ValueError):  # Talos reports an invalid address.
                        assigned.append(
                            (ipaddress.ip_interface(str(text)), patch, index, (*path, "addresses"))
                        )
    address = ipaddress.ip_address(machine.address)
    if any(interface.ip == address for interface, *_ in assigned):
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
    for index, interface in enumerate(interfaces if isinstance(interfaces, list) else ()):
        if isinstance(interface, Mapping):
            path = ("machine", "network", "interfaces", index)
            yield path, interface
            vlans = interface.get("vlans")
            for number, vlan in enumerate(vlans if isinstance(vlans, list) else ()):
                if isinstance(vlan, Mapping):
                    yield (*path, "vlans", number), vlan


def list_virtual_ips(documents: Sequence[Document]) -> set[str]:
    """Return the layer-2 virtual IPs that patch documents configure."""
    addresses = {read_path(link, "vip.ip") for document in documents for _, link in _iter_links(document)}
    addresses |= {document.get("name") for document in documents if document.get("kind") == "Layer2VIPConfig"}
    return {str(address) for address in addresses if address}
