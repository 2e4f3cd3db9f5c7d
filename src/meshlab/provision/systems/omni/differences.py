"""Describe a change to an Omni resource setting by setting, without showing secrets."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

from meshlab.base.masking.text import may_hold_secret
from meshlab.base.masking.vocabulary import SECRET_NAMES
from meshlab.base.parsing import PlainScalar
from meshlab.live.omni import resources as types
from meshlab.live.omni.clusters import TemplateChange
from meshlab.live.omni.template import DesiredResource
from meshlab.live.secret import Secret
from meshlab.live.talos.config_secrets import mask_secrets
from meshlab.live.talos.patch import parse_documents
from meshlab.live.talos.resources import Resource
from meshlab.live.talos.setting_effects import SettingEffect
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.systems.talos.config_drift import diff_patch

_SECRET_PATH_PATTERN = re.compile(
    rf"{SECRET_NAMES}|credential|auth|username|key\b|headers"
    r"|\b(?:env|environment|variables|contents?|extraKernelArgs|pods|manifest|configuration)\b",
    re.IGNORECASE,
)
"""Settings that hold credentials, or free text that often does."""


def diff_resource(change: TemplateChange) -> list[FieldDiff]:
    """Return one edit for each setting that differs, or one for a resource that is created or deleted."""
    edits = _diff_settings(change)
    if change.kind is not types.CONFIG_PATCH:
        return edits
    desired, live = (str(patch.spec.data) if patch else "" for patch in (change.desired, change.existing))
    diffs = diff_patch(desired, live)
    # Omni writes a patch as a whole, so each edit gets the most severe effect of any of its settings.
    severity = list(SettingEffect).index
    effect = max((SettingEffect(diff.effect) for diff in diffs), key=severity, default=None)
    reboots = any(diff.reboots for diff in diffs)
    return [replace(edit, reboots=reboots, effect=effect or "") for edit in edits]


def _diff_settings(change: TemplateChange) -> list[FieldDiff]:
    name = f"{change.kind.plural} {change.id}"
    current_settings = _extract_settings(change.existing)
    desired_settings = _extract_settings(change.desired)
    if change.existing is None:
        return [FieldDiff(name, None, _format_settings(desired_settings), f"{name} is missing")]
    if change.desired is None:
        return [FieldDiff(name, _format_settings(current_settings), None, f"{name} is not in the plan")]
    edits = [
        FieldDiff(
            f"{name} {path}",
            _mask_if_secret(path, current_settings.get(path)),
            _mask_if_secret(path, desired_settings.get(path)),
        )
        for path in sorted(current_settings.keys() | desired_settings.keys())
        if current_settings.get(path) != desired_settings.get(path)
    ]
    return edits or [FieldDiff(name, description=f"{name} differs")]


def _extract_settings(item: DesiredResource | Resource | None) -> dict[str, Any]:
    """Return a resource's scalar values by dotted path."""
    from google.protobuf.json_format import MessageToDict

    if item is None:
        return {}
    settings = {f"label {key}": value for key, value in item.labels.items()}
    settings |= {f"annotation {key}": value for key, value in item.annotations.items()}
    if not isinstance(item.spec, types.CONFIG_PATCH.spec_class):
        return settings | dict(_flatten(MessageToDict(item.spec), ""))
    if item.spec.compressed_data:
        return settings | {"content": "compressed"}
    for document in parse_documents(item.spec.data, f"config patch {item.id}"):
        if isinstance(document, Mapping):
            prefix = ".".join(str(document[key]) for key in ("kind", "name") if key in document)
            settings.update(_flatten(mask_secrets(document, str(document.get("kind", ""))), prefix))
        else:  # the keys of an RFC 6902 patch do not show which values are secret
            settings["content"] = str(document)
    return settings


def _flatten(value: Any, path: str) -> Iterator[tuple[str, Any]]:
    if isinstance(value, Mapping):
        for key, child in value.items():
            yield from _flatten(child, f"{path}.{key}" if path else str(key))
    elif isinstance(value, list):
        for index, child in enumerate(value):
            yield from _flatten(child, f"{path}[{index}]")
    elif isinstance(value, PlainScalar) and str(value.value).lower() == value:
        # An unquoted YAML scalar becomes a number or a boolean only if that keeps its text.
        yield path, value.value
    else:
        yield path, value if isinstance(value, (bool, int, float, Secret)) else str(value)


def _mask_if_secret(path: str, value: Any) -> Any:
    if isinstance(value, Secret):
        return value
    if value is not None and (_SECRET_PATH_PATTERN.search(path) or may_hold_secret(str(value))):
        return Secret(str(value), name="a setting in Omni")
    return '""' if value == "" else value


def _format_settings(settings: Mapping[str, Any]) -> str:
    lines = [f"{path}: {_mask_if_secret(path, value)}" for path, value in settings.items()]
    return "\n".join(lines) or "present"
