"""Compare a live machine config with the planned config. Secret values are compared but masked."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.provision.plan.field_diff import FieldDiff

_SECRET_KEYS = frozenset(
    {"token", "secret", "key", "secretboxEncryptionSecret", "aescbcEncryptionSecret"}
    | {"username", "password", "auth", "identityToken"}
)
"""Keys whose subtrees are masked; certificates are public. Live values that the plan does not set are masked too."""

_IN_PLACE_PATH_PATTERN = re.compile(
    r"machine\.(?:sysctls|sysfs|nodeLabels|nodeAnnotations|nodeTaints|certSANs|time|install|logging)\b"
    r"|machine\.kubelet\.extraConfig\b|cluster\.(?:etcd\.extraArgs|allowSchedulingOnControlPlanes)\b"
    r"|(?:User)?VolumeConfig [^:]+:provisioning\b"
)
_TRUE_BY_DEFAULT_PATHS = ("VolumeConfig EPHEMERAL:provisioning.grow",)
"""Settings that meshlab sets to false, and that are true when unset."""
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


def patch_applies_in_place(desired: str, live: str) -> bool:
    """Return whether replacing one config patch with another interrupts nothing. Either may be empty."""
    if not all(isinstance(item or {}, Mapping) for item in yaml_text.load_all(live)):  # an RFC 6902 patch
        return False
    desired_documents, live_documents = (_parse_documents(_mask(text)) for text in (desired, live))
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
        if name not in live_documents:
            description = f"config document {name} is missing"
            diffs.append(
                FieldDiff(f"document {name}", None, _mask_secret_fields(desired_documents[name]), description)
            )
        elif name not in desired_documents:
            description = f"config document {name} is not in the plan"
            diffs.append(FieldDiff(f"document {name}", _mask(live_documents[name]), None, description))
        else:
            diffs += _diff_values(
                desired_documents[name], live_documents[name], "" if name == "v1alpha1" else f"{name}:"
            )
    return tuple(diffs)


def _parse_documents(text: Secret[str]) -> dict[str, Any]:
    by_name = {}
    for document in yaml_text.load_all(text.reveal()):
        if document:
            parts = (document.get("kind", "v1alpha1"), document.get("name", ""))
            by_name[" ".join(part for part in parts if part)] = document
    return by_name


def _diff_values(desired: Any, live: Any, path: str, secret: bool = False) -> Iterator[FieldDiff]:
    if isinstance(desired, Mapping) and isinstance(live, Mapping):
        for key in sorted(desired.keys() | live.keys()):
            child_path = f"{path}{'' if not path or path.endswith(':') else '.'}{key}"
            yield from _diff_values(
                desired.get(key), live.get(key), child_path, secret or key in _SECRET_KEYS
            )
    elif path in _TRUE_BY_DEFAULT_PATHS:
        if (desired is False) != (live is False):
            yield FieldDiff(path, live, desired)
    elif desired != live and not (_is_empty(desired) and _is_empty(live)):
        if _is_empty(live):
            shown_live = None
        elif not secret and not _is_empty(desired) and _is_flat(live):
            shown_live = live
        else:
            shown_live = _mask(live)
        yield FieldDiff(
            path, shown_live, None if _is_empty(desired) else _mask_secret_fields(desired, secret)
        )


def _is_empty(value: Any) -> bool:
    return value in (None, "", False, 0, [], {})


def _is_flat(value: Any) -> bool:
    """Return whether a value is a scalar or a list of scalars, and so cannot contain a secret key."""
    return not any(
        isinstance(item, (Mapping, list)) for item in (value if isinstance(value, list) else [value])
    )


def _mask_secret_fields(value: Any, secret: bool = False) -> Any:
    if isinstance(value, Mapping):
        return {
            key: _mask_secret_fields(child, secret or key in _SECRET_KEYS) for key, child in value.items()
        }
    if isinstance(value, list):
        return [_mask_secret_fields(item, secret) for item in value]
    return _mask(value) if secret else value


def _mask(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a machine configuration")
