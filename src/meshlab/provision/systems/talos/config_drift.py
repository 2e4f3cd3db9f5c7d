"""Compare a live machine config with the planned config. Secret values are compared but masked."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from typing import Any

from meshlab.live.secret import Secret
from meshlab.live.talos.apply_modes import affects_network, needs_reboot
from meshlab.live.talos.config_secrets import mask_secrets
from meshlab.live.talos.patch import STRING_MAPS, get_document_name, parse_documents
from meshlab.model.parsing import PlainScalar
from meshlab.provision.plan.field_diff import FieldDiff

_IN_PLACE_PATH_PATTERN = re.compile(
    r"machine\.(?:sysctls|sysfs|nodeLabels|nodeAnnotations|nodeTaints|certSANs|time|install|logging)\b"
    r"|machine\.kubelet\.extraConfig\b|cluster\.(?:etcd\.extraArgs|allowSchedulingOnControlPlanes)\b"
    r"|KubeNodeConfig:(?:labels|annotations|taints)\b|KubeletConfig:config\b|(?:document )?Sys(?:ctl|fs)Config\b"
    r"|(?:User)?VolumeConfig [^:]+:provisioning\b"
)
_UNSET_WHEN_EMPTY_PATTERN = re.compile(
    r"debug|machine\.(?:network|install\.wipe|registries)|cluster\.allowSchedulingOnControlPlanes"
    r"|cluster\.discovery\.registries\.service"
)
"""Settings that meshlab or talosctl writes as false or ``{}``, which means the same as omitting them."""
_OCTAL_PATTERN = re.compile(r"0o?([0-7]+)")
_VOLUME_DOCUMENTS = ("document UserVolumeConfig ", "document VolumeConfig ")


def applies_in_place(edits: Sequence[FieldDiff]) -> bool:
    """Return whether Talos applies all these differences without interrupting etcd or pods.

    This is a subset of ``CanApplyImmediate`` (Talos 1.13.9): network, CA and API server changes need no reboot either,
    but can cut a node off.
    """
    return bool(edits) and all(
        # A NoExecute taint evicts pods, although Talos applies it without a reboot.
        (_IN_PLACE_PATH_PATTERN.match(edit.path) and "NoExecute" not in str(edit.desired))
        or (edit.path.startswith(_VOLUME_DOCUMENTS) and edit.current is None)
        for edit in edits
    )


def changes_network(edit: FieldDiff) -> bool:
    """Return whether a mistake in this difference could make the machine unreachable."""
    return affects_network(edit.path.removeprefix("document "))


def patch_applies_in_place(desired: str, live: str) -> bool:
    """Return whether replacing one config patch with another interrupts nothing. Either may be empty."""
    if not all(isinstance(item, Mapping) for item in parse_documents(live)):  # an RFC 6902 patch
        return False
    desired_documents, live_documents = (_parse_documents(Secret(text)) for text in (desired, live))
    for documents in (
        desired_documents,
        live_documents,
    ):  # report settings, not the sections that only one patch has
        main_document = documents.setdefault("v1alpha1", {})
        for section, subsection in (("machine", "kubelet"), ("cluster", "etcd")):
            main_document[section] = {subsection: {}} | (main_document.get(section) or {})
    edits = _diff_documents(desired_documents, live_documents)
    return not edits or applies_in_place(edits)


def diff_machine_config(desired: Secret[str], live: Secret[str]) -> tuple[FieldDiff, ...]:
    """Return the differences by document and dotted path; empty if the configs are equivalent."""
    return () if desired == live else _diff_documents(_parse_documents(desired), _parse_documents(live))


def _diff_documents(
    desired_documents: Mapping[str, Any], live_documents: Mapping[str, Any]
) -> tuple[FieldDiff, ...]:
    diffs: list[FieldDiff] = []
    for name in sorted(desired_documents.keys() | live_documents.keys()):
        desired, live = desired_documents.get(name), live_documents.get(name)
        kind = "" if name == "v1alpha1" else name.partition(" ")[0]
        if desired is not None and live is not None:
            diffs += _diff_values(desired, live, f"{name}:" if kind else "", kind)
        else:
            description = f"config document {name} is {'missing' if live is None else 'not in the plan'}"
            shown_live, shown_desired = _show(live, kind), _show(desired, kind)
            diffs.append(FieldDiff(f"document {name}", shown_live, shown_desired, description, reboots=False))
    return tuple(diffs)


def _parse_documents(text: Secret[str]) -> dict[str, Any]:
    return {get_document_name(document): document for document in parse_documents(text.reveal()) if document}


def _diff_values(desired: Any, live: Any, path: str, field: str) -> Iterator[FieldDiff]:
    """Yield the smallest differences. `path` is displayed; `field` has the kind instead of a name, and no indexes."""
    if _normalize(desired, field) == _normalize(live, field):
        return
    if _are_all(Mapping, desired, live) and (desired or live):
        desired, live = desired or {}, live or {}
        for key in sorted(desired.keys() | live.keys()):
            child_path = f"{path}{'' if not path or path.endswith(':') else '.'}{key}"
            yield from _diff_values(desired.get(key), live.get(key), child_path, _join(field, key))
    elif _are_all(list, desired, live) and any(
        isinstance(item, Mapping) for item in (*(desired or ()), *(live or ()))
    ):
        yield from _diff_items(desired or [], live or [], path, field)
    else:
        yield FieldDiff(path, _show(live, field), _show(desired, field), reboots=needs_reboot(field))


def _diff_items(desired: list[Any], live: list[Any], path: str, field: str) -> Iterator[FieldDiff]:
    """Yield the items that were added or removed, and the differences within those that were edited."""
    old, new = (
        [json.dumps(_normalize(item, field), sort_keys=True) for item in items] for items in (live, desired)
    )
    for verb, old_start, old_end, new_start, new_end in SequenceMatcher(None, old, new, False).get_opcodes():
        if verb == "equal":
            continue
        if old_end - old_start == new_end - new_start:
            for index, item in enumerate(live[old_start:old_end], new_start):
                yield from _diff_values(desired[index], item, f"{path}[{index}]", field)
            continue
        for index in range(old_start, old_end):
            yield FieldDiff(f"{path}[{index}]", _show(live[index], field), None, reboots=needs_reboot(field))
        for index in range(new_start, new_end):
            yield FieldDiff(
                f"{path}[{index}]", None, _show(desired[index], field), reboots=needs_reboot(field)
            )


def _are_all(kind: type, *values: Any) -> bool:
    return all(value is None or isinstance(value, kind) for value in values)


def _join(field: str, key: str) -> str:
    return f"{field}.{key}".removeprefix(".")


def _is_in_string_map(field: str) -> bool:
    return not STRING_MAPS.isdisjoint(field.split(".")[:-1])


def _normalize(value: Any, field: str) -> Any:
    """Return what Talos reads, whichever way it is written; None if that is the same as omitting it."""
    if isinstance(value, Mapping):
        entries = {key: _normalize(child, _join(field, key)) for key, child in value.items()}
        value = {key: child for key, child in entries.items() if child is not None}
    elif isinstance(value, list):
        value = [_normalize(item, field) for item in value]
    elif _is_in_string_map(field):
        return None if value is None else str(value)
    elif isinstance(value, PlainScalar):
        octal = _OCTAL_PATTERN.fullmatch(value)
        value = int(octal[1], 8) if octal else value.value
    if field == "VolumeConfig.provisioning.grow" and value is True:  # The default of EPHEMERAL
        return None
    is_empty = value in ("", []) or (not value and _UNSET_WHEN_EMPTY_PATTERN.fullmatch(field))
    return None if is_empty else value


def _show(value: Any, field: str) -> Any:
    """Return a value for display, with secrets masked. A number keeps its text if converting would change that."""

    def convert(item: Any) -> Any:
        if isinstance(item, Mapping):
            return {key: convert(child) for key, child in item.items()}
        if isinstance(item, list):
            return [convert(child) for child in item]
        if isinstance(item, PlainScalar):
            return item.value if json.dumps(item.value) == item else str(item)
        return item

    return '""' if value == "" else convert(mask_secrets(value, field))
