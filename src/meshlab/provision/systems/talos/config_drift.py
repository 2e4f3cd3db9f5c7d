"""Compare a live machine config with the planned config. Secret values are compared but masked.

A config is a series of YAML documents. The main one is named ``v1alpha1``, and the others ``KIND`` or ``KIND NAME``.
A setting has two addresses. Its `path` is shown to the user, and has document names and list indexes. Its `field` has
only the kind and the keys, and is used to look up its `SettingEffect`: what it takes to apply it, such as a reboot.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from typing import Any, NamedTuple

from meshlab.base.parsing import PlainScalar
from meshlab.live.secret import Secret
from meshlab.live.talos.apply_modes import affects_network
from meshlab.live.talos.config_secrets import mask_secrets
from meshlab.live.talos.patch import STRING_MAPS, get_document_name, is_deletion, parse_documents
from meshlab.live.talos.setting_effects import SettingEffect, get_setting_effect
from meshlab.provision.plan.field_diff import FieldDiff

_IN_PLACE_EFFECTS = (
    SettingEffect.IMMEDIATE,
    SettingEffect.MANIFEST_SYNC,
    SettingEffect.RESTARTS_KUBELET,
    SettingEffect.NEXT_BOOT,
    SettingEffect.NEXT_INSTALL,
)
_UNSET_WHEN_EMPTY_PATTERN = re.compile(
    r"debug|machine\.(?:network|install\.wipe|registries)|cluster\.allowSchedulingOnControlPlanes"
    r"|cluster\.discovery\.registries\.service"
)
"""Settings that meshlab or talosctl writes as false or ``{}``, which means the same as omitting them."""
_OCTAL_PATTERN = re.compile(r"0o?([0-7]+)")
_DATA_VOLUME_KINDS = ("UserVolumeConfig", "RawVolumeConfig", "SwapVolumeConfig")


class _Difference(NamedTuple):
    """One value that differs."""

    path: str
    field: str
    live: Any
    desired: Any


def applies_in_place(edits: Sequence[FieldDiff]) -> bool:
    """Return whether Talos applies all these differences without interrupting etcd or pods."""
    return bool(edits) and all(edit.effect in _IN_PLACE_EFFECTS for edit in edits)


def needs_boot_test(edit: FieldDiff) -> bool:
    """Return whether only a boot can show that a machine still works with this difference."""
    return bool(edit.reboots) or edit.effect in (SettingEffect.NEXT_BOOT, SettingEffect.UNKNOWN)


def changes_network(edit: FieldDiff) -> bool:
    """Return whether a mistake in this difference could make the machine unreachable."""
    if edit.path in ("document SysctlConfig", "document SysfsConfig"):  # The path does not show their keys.
        return edit.effect == SettingEffect.DISRUPTIVE
    return affects_network(edit.path.removeprefix("document "))


def diff_patch(desired: str, live: str) -> tuple[FieldDiff, ...]:
    """Return the differences between two config patches. Either may be empty."""
    if not all(isinstance(item, Mapping) for text in (desired, live) for item in parse_documents(text)):
        return (FieldDiff("RFC 6902 patch", effect=SettingEffect.UNKNOWN),)
    desired_documents, live_documents = (_parse_documents(Secret(text)) for text in (desired, live))
    for documents in (desired_documents, live_documents):  # Every config has these, whatever a patch says.
        skeleton = {"version": "v1alpha1", "machine": {}, "cluster": {}}
        documents["v1alpha1"] = skeleton | documents.get("v1alpha1", {})
    return _diff_documents(desired_documents, live_documents, version="")


def diff_machine_config(desired: Secret[str], live: Secret[str], version: str = "") -> tuple[FieldDiff, ...]:
    """Return the differences by document and dotted path, with their effects on this Talos version."""
    if desired == live:
        return ()
    return _diff_documents(_parse_documents(desired), _parse_documents(live), version)


def _diff_documents(
    desired_documents: Mapping[str, Any], live_documents: Mapping[str, Any], version: str
) -> tuple[FieldDiff, ...]:
    diffs: list[FieldDiff] = []
    for name in sorted(desired_documents.keys() | live_documents.keys()):
        desired, live = desired_documents.get(name), live_documents.get(name)
        kind = "" if name == "v1alpha1" else name.partition(" ")[0]
        if desired is not None and live is not None:
            for path, field, old, new in _diff_values(desired, live, f"{name}:" if kind else "", kind):
                diffs.append(_build_diff(path, field, old, new, version))
        else:
            description = f"config document {name} is {'missing' if live is None else 'not in the plan'}"
            diff = _build_diff(f"document {name}", kind, live, desired, version)
            diffs.append(replace(diff, description=description))
    return tuple(diffs)


def _build_diff(path: str, field: str, live: Any, desired: Any, version: str) -> FieldDiff:
    effect = _find_effect(field, live, desired, version)
    # Talos enrolls a new encryption key only when it opens the volume.
    reboots = effect in (SettingEffect.REBOOT, SettingEffect.VOLUME_FORMAT)
    return FieldDiff(path, _show(live, field), _show(desired, field), reboots=reboots, effect=effect)


def _find_effect(field: str, live: Any, desired: Any, version: str) -> SettingEffect:
    """Return the effect of a changed value, or the most severe one among the settings of a whole document."""
    if field in _DATA_VOLUME_KINDS:  # A new volume is created at once, and a removed one is unmounted.
        is_new = live is None and not is_deletion(desired)
        return SettingEffect.IMMEDIATE if is_new else SettingEffect.DISRUPTIVE
    if get_setting_effect(field, version) is SettingEffect.DISRUPTIVE:
        return SettingEffect.DISRUPTIVE
    value = live if desired is None else desired
    effects = [get_setting_effect(path, version) for path in _list_fields(value, field)]
    if "NoExecute" in str(desired):  # Such a taint evicts pods.
        effects.append(SettingEffect.DISRUPTIVE)
    return max(effects, key=list(SettingEffect).index)


def _list_fields(value: Any, field: str) -> list[str]:
    """Return the field of each leaf in a value, except those that identify a document."""
    leaves = []
    if isinstance(value, Mapping):
        for key in value.keys() - {"apiVersion", "kind", "name"}:
            leaves += _list_fields(value[key], _join(field, key))
    return leaves or [field]


def _parse_documents(text: Secret[str]) -> dict[str, Any]:
    return {get_document_name(document): document for document in parse_documents(text.reveal()) if document}


def _diff_values(desired: Any, live: Any, path: str, field: str) -> Iterator[_Difference]:
    """Yield the smallest differences between two values."""
    if _normalize(desired, field) == _normalize(live, field):
        return
    if _are_all(Mapping, desired, live) and (desired or live):
        desired, live = desired or {}, live or {}
        is_document_root = not path or path.endswith(":")
        for key in sorted(desired.keys() | live.keys()):
            child_path = f"{path}{key}" if is_document_root else f"{path}.{key}"
            yield from _diff_values(desired.get(key), live.get(key), child_path, _join(field, key))
    elif _are_all(list, desired, live) and (_contains_mapping(desired) or _contains_mapping(live)):
        yield from _diff_items(desired or [], live or [], path, field)
    else:
        yield _Difference(path, field, live, desired)


def _diff_items(desired: list[Any], live: list[Any], path: str, field: str) -> Iterator[_Difference]:
    """Yield the items that were added or removed, and the differences within those that were edited."""
    old = [json.dumps(_normalize(item, field), sort_keys=True) for item in live]
    new = [json.dumps(_normalize(item, field), sort_keys=True) for item in desired]
    matcher = SequenceMatcher(a=old, b=new, autojunk=False)
    for verb, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if verb == "equal":
            continue
        if old_end - old_start == new_end - new_start:  # As many items as before: they were edited.
            for index, item in enumerate(live[old_start:old_end], new_start):
                yield from _diff_values(desired[index], item, f"{path}[{index}]", field)
            continue
        for index in range(old_start, old_end):
            yield _Difference(f"{path}[{index}]", field, live=live[index], desired=None)
        for index in range(new_start, new_end):
            yield _Difference(f"{path}[{index}]", field, live=None, desired=desired[index])


def _contains_mapping(items: list[Any] | None) -> bool:
    return any(isinstance(item, Mapping) for item in items or ())


def _are_all(kind: type, *values: Any) -> bool:
    """Return whether each value has this type or is unset."""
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
