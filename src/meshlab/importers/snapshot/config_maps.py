"""Reduce a ConfigMap to its Service addresses and a digest, and find the ConfigMaps that a pod reads."""

import hashlib
import json
from collections.abc import Container, Iterator, Mapping
from typing import Any, NamedTuple

from meshlab.base.masking.text import mask_text
from meshlab.base.masking.vocabulary import CREDENTIAL_NAME_PATTERN
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, dig
from meshlab.importers.snapshot.addresses import (
    BARE_NAME_KEY,
    consist_of_known_names,
    extract_addresses,
    find_file_addresses,
    list_recorded_addresses,
    record_addresses,
)
from meshlab.importers.snapshot.revisions import iter_containers

CONFIG_MAP = "ConfigMap"
_CA_BUNDLES = ("kube-root-ca.crt", "openshift-service-ca.crt")
"""Every pod mounts these with its service account token."""


class ConfigMapUse(NamedTuple):
    """A pod's reference to some `keys` of a ConfigMap, or to all if there are none, except the `overridden` ones.

    `variable` is the name under which a container reads a single key.
    """

    name: str
    is_mounted: bool = False
    keys: tuple[str, ...] = ()
    overridden: tuple[str, ...] = ()
    variable: str = ""

    def includes(self, key: str) -> bool:
        return key in self.keys if self.keys else key not in self.overridden


def reduce_config_map(data: dict[str, Any]) -> None:
    """Replace the content by ``addresses``, which have the form of masked variables, and a ``digest``, in place.

    The digest has 16 bits and leaves out recognised credentials, so that it cannot confirm a guessed password.
    """
    values = {
        str(key): "" if CREDENTIAL_NAME_PATTERN.search(str(key)) else mask_text(str(value))
        for field in ("data", "binaryData")
        for key, value in as_mapping(data.get(field)).items()
    }
    addresses = [
        entry
        for key, value in as_mapping(data.get("data")).items()
        if values[str(key)]
        for entry in _iter_address_entries(str(key), str(value))
    ]
    for field in data.keys() - {"apiVersion", "kind", "metadata"}:
        del data[field]
    data["addresses"] = addresses
    data["digest"] = hashlib.blake2b(json.dumps(values, sort_keys=True).encode(), digest_size=2).hexdigest()


def _iter_address_entries(key: str, value: str) -> Iterator[dict[str, Any]]:
    variable = {"name": key, "value": value}
    if "\n" not in value.strip():
        record_addresses(variable)
    del variable["value"]
    if "address" in variable:
        yield variable
    elif "." in key or len(value.split()) > 1:
        for address in find_file_addresses(value):
            yield {"name": key, "address": address, "inFile": True, BARE_NAME_KEY: ".svc" not in address}


def find_possible_hosts(data: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return, by key, the values that are addresses only if the name of a variable that reads them says so."""
    hosts = {}
    for key, value in as_mapping(data.get("data")).items():
        if CREDENTIAL_NAME_PATTERN.search(str(key)) or extract_addresses(str(key), str(value)):
            continue
        variable = {"name": "host", "value": value}
        record_addresses(variable)
        if addresses := list_recorded_addresses(variable):
            hosts[str(key)] = addresses
    return hosts


def record_confirmed_hosts(
    data: dict[str, Any], possible_hosts: Mapping[str, list[str]], known_names: Container[str]
) -> None:
    """Store as ``hosts`` the values that consist of the names of objects. The others may be passwords."""
    for key, addresses in possible_hosts.items():
        if consist_of_known_names(addresses, known_names):
            data.setdefault("hosts", {})[key] = addresses


def list_config_map_uses(pod_spec: Mapping[str, Any]) -> list[ConfigMapUse]:
    """Return the references to ConfigMaps in a pod's environments and volumes."""
    uses = [use for container in iter_containers(pod_spec) for use in _iter_environment_uses(container)]
    for volume in as_mappings(pod_spec.get("volumes")):
        for source in (volume, *as_mappings(as_mapping(volume.get("projected")).get("sources"))):
            if reference := as_mapping(source.get("configMap")):
                keys = tuple(as_string(item.get("key")) for item in as_mappings(reference.get("items")))
                uses.append(ConfigMapUse(as_string(reference.get("name")), is_mounted=True, keys=keys))
    return [use for use in uses if use.name not in ("", *_CA_BUNDLES)]


def _iter_environment_uses(container: Mapping[str, Any]) -> Iterator[ConfigMapUse]:
    variables = as_mappings(container.get("env"))
    for variable in variables:
        if reference := as_mapping(as_mapping(variable.get("valueFrom")).get("configMapKeyRef")):
            name, key = as_string(reference.get("name")), as_string(reference.get("key"))
            yield ConfigMapUse(name, keys=(key,), variable=as_string(variable.get("name")))
    for source in as_mappings(container.get("envFrom")):
        prefix = as_string(source.get("prefix"))
        names = (as_string(variable.get("name")) for variable in variables)
        overridden = tuple(name.removeprefix(prefix) for name in names if name.startswith(prefix))
        yield ConfigMapUse(as_string(dig(source, "configMapRef", "name")), overridden=overridden)
