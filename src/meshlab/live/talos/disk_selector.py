"""Evaluate ``machine.install.diskSelector`` as Talos does (v1.14.1, ``InstallConfig.DiskMatchExpression``)."""

import operator
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

from meshlab.live.talos.config_schema.values import parse_size_bytes
from meshlab.live.talos.disks import BlockDevice

_GLOB_KEYS = {"model": "model", "uuid": "uuid", "wwid": "wwid", "modalias": "modalias", "busPath": "bus_path"}
_KEYS = ("size", "type", "serial", *_GLOB_KEYS)
_TYPES = ("nvme", "sd", "hdd", "ssd")
_SIZE_PATTERN = re.compile(r"\s*(>=|<=|>|<|==)?\s*(\d.*)")
_COMPARISONS = {">=": operator.ge, "<=": operator.le, ">": operator.gt, "<": operator.lt, "==": operator.eq}


def check_selector(selector: Any) -> str:
    """Return what is wrong with a selector, as the rest of a sentence; empty if it is valid."""
    if not isinstance(selector, Mapping) or any(
        isinstance(value, Mapping | list) for value in selector.values()
    ):
        return "must be a mapping from disk property to pattern"
    if unknown := [key for key in selector if key not in _KEYS]:
        return f"cannot select by {unknown[0]}; use {', '.join(_KEYS)}"
    if not any(selector.values()):
        return "is empty, and so matches every disk"
    if selector.get("type") not in (None, *_TYPES):
        return f"has an unknown type; use {', '.join(_TYPES)}"
    size = _SIZE_PATTERN.fullmatch(str(selector.get("size") or "1"))
    with suppress(ValueError):
        if size and parse_size_bytes(size[2]):
            return ""
    return "has an invalid size; write it like '<= 500GB'"


def select_disks(selector: Mapping[str, Any], disks: Iterable[BlockDevice]) -> list[BlockDevice]:
    """Return the disks that a valid selector matches.

    Examples
    --------
    >>> disks = [BlockDevice("/dev/sda", 10**11, "WDC Blue", transport="sata"), BlockDevice("/dev/dm-0", 10**11)]
    >>> [disk.name for disk in select_disks({"model": "WDC*", "size": "< 1TB"}, disks)]
    ['sda']
    """
    return [
        disk
        for disk in disks
        if disk.transport
        and not disk.readonly
        and all(_matches(key, str(value), disk) for key, value in selector.items() if value)
    ]


def _matches(key: str, pattern: str, disk: BlockDevice) -> bool:
    if key == "size":
        size = _SIZE_PATTERN.fullmatch(pattern)
        return size is not None and bool(_COMPARISONS[size[1] or "=="](disk.size, parse_size_bytes(size[2])))
    if key == "type":
        return {
            "nvme": disk.transport == "nvme",
            "sd": disk.transport == "mmc",
            "hdd": disk.rotational,
            "ssd": not disk.rotational,
        }[pattern]
    # `BlockDevice.serial` falls back to the WWID, which Talos does not do.
    serial = "" if disk.serial == disk.wwid else disk.serial
    value = serial if key == "serial" else getattr(disk, _GLOB_KEYS[key])
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), value, re.DOTALL) is not None
