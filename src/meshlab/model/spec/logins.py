"""Find the logins in a spec, which would otherwise be stored in plans, manifests and exports.

A chain's arguments and its archive's URL can refer to a login as ``${secret:KEY}``. The kubelet then fills it in from a
Secret that the user creates, so meshlab never holds it. Patches are not searched: plans store only their digests.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from meshlab.base.masking.text import MASK, mask_text
from meshlab.model.components.workload import Workload
from meshlab.model.spec.talos_options import without_patches
from meshlab.model.spec.writing.write import to_spec_dict
from meshlab.model.topology import Topology

LOGINS_SECRET = "logins"
REFERENCE_PATTERN = re.compile(r"\$\{secret:([a-z0-9-]+)\}")

_SCHEME = r"\b(?:https?|wss?|s3)://"
"""Not ``enode://``, which has a public key before the host."""
_URL_LOGIN_PATTERN = re.compile(rf"({_SCHEME})[^\s/]+(?=@)", re.IGNORECASE)
_URL_QUERY_PATTERN = re.compile(rf"({_SCHEME}[^\s?]+\?)\S+", re.IGNORECASE)
"""Any part of a query can be a signature."""
_BARE_LOGIN_PATTERN = re.compile(r"^([^\s/:]+:)[^\s/]+(?=@(?!sha\d+:))")
"""The password in ``name:password@host``, as geth's ``--ethstats`` takes it. An image can end with ``:TAG@sha256:``."""
_ARGUMENT_KEYS = ("args", "consensus-args")
_ADDRESS_KEYS = ("url", "endpoint", "image", "images", "consensus-image", "installer-image")


def list_logins(topology: Topology) -> list[str]:
    """Return the paths of the spec's values that hold a login, such as ``workloads.tron.initial-data.url``."""
    paths = []
    for path, text in _iter_texts(to_spec_dict(without_patches(topology)), ()):
        stated = REFERENCE_PATTERN.sub(MASK, text)
        if len(path) > 1 and path[-2] in _ARGUMENT_KEYS:
            masked = _mask_argument(path[-1], stated)
        elif set(path).intersection(_ADDRESS_KEYS):
            masked = _mask_address(stated)
        else:
            masked = _URL_LOGIN_PATTERN.sub(rf"\1{MASK}", stated)
        if masked != stated:
            paths.append(".".join(path))
    return list(dict.fromkeys(paths))


def _iter_texts(value: Any, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _iter_texts(item, (*path, str(key)))
    elif isinstance(value, list | tuple):
        for item in value:
            name = item.get("name") if isinstance(item, dict) else None
            yield from _iter_texts(item, (*path, name) if name else path)


def mask_chain_logins(topology: Topology) -> Topology:
    """Return the spec with a mask in place of each login in a workload's arguments and archive URL."""
    for workload in topology.workloads:
        if (masked := _mask_workload(workload)) != workload:
            topology = topology.with_component(masked)
    return topology


def _mask_workload(workload: Workload) -> Workload:
    def mask(option: str, value: Any) -> Any:
        if isinstance(value, tuple):
            return tuple(mask(option, item) for item in value)
        if not isinstance(value, str):
            return value
        stated = REFERENCE_PATTERN.sub(MASK, value)
        masked = _mask_argument(option, stated) if option else _mask_address(stated)
        return value if masked == stated else masked

    archive = workload.initial_data
    return replace(
        workload,
        args=tuple((option, mask(option, value)) for option, value in workload.args),
        consensus_args=tuple((option, mask(option, value)) for option, value in workload.consensus_args),
        initial_data=archive and replace(archive, url=mask("", archive.url)),
    )


def _mask_address(text: str) -> str:
    for pattern in (_URL_LOGIN_PATTERN, _URL_QUERY_PATTERN, _BARE_LOGIN_PATTERN):
        text = pattern.sub(rf"\1{MASK}", text)
    return text


def _mask_argument(option: str, value: str) -> str:
    if value.startswith("/"):  # It only names the file that holds a secret.
        return value
    return mask_text(f"{option}={_mask_address(value)}").removeprefix(f"{option}=")
