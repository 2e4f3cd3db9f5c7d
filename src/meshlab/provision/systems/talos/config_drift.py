"""Compare a live machine config with the planned config. Secret values are compared but masked."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.provision.plan.field_diff import Edit

_SECRET = frozenset(
    {"token", "secret", "key", "secretboxEncryptionSecret", "aescbcEncryptionSecret"}
    | {"username", "password", "auth", "identityToken"}
)
"""Keys whose subtrees are masked; certificates are public. Live values that the plan does not set are masked too."""

_IN_PLACE = re.compile(
    r"machine\.(?:sysctls|sysfs|nodeLabels|nodeAnnotations|nodeTaints|certSANs|time|install|logging)\b"
    r"|machine\.kubelet\.extraConfig\b|cluster\.(?:etcd\.extraArgs|allowSchedulingOnControlPlanes)\b"
    r"|(?:User)?VolumeConfig [^:]+:provisioning\b"
)
_VOLUME_DOCUMENTS = ("document UserVolumeConfig ", "document VolumeConfig ")


def applies_in_place(edits: Sequence[Edit]) -> bool:
    """Return whether Talos applies all these differences without interrupting etcd or pods.

    This is a subset of ``CanApplyImmediate`` (Talos 1.13.9): network, CA and API server changes need no reboot either,
    but can cut a node off.
    """
    return bool(edits) and all(
        (_IN_PLACE.match(edit.place) and "NoExecute" not in str(edit.wanted))
        or (edit.place.startswith(_VOLUME_DOCUMENTS) and edit.there is None)
        for edit in edits
    )


def patch_applies_in_place(wanted: str, live: str) -> bool:
    """Return whether replacing one config patch with another interrupts nothing. Either may be empty."""
    if not all(isinstance(item or {}, Mapping) for item in yaml_text.load_all(live)):  # an RFC 6902 patch
        return False
    desired_documents, live_documents = (_documents(_hidden(text)) for text in (wanted, live))
    for documents in (
        desired_documents,
        live_documents,
    ):  # report settings, not the sections that only one patch has
        main = documents.setdefault("v1alpha1", {})
        for section, inner in (("machine", "kubelet"), ("cluster", "etcd")):
            main[section] = {inner: {}} | (main.get(section) or {})
    edits = _compare(desired_documents, live_documents)
    return not edits or applies_in_place(edits)


def config_drift(wanted: Secret[str], live: Secret[str]) -> tuple[Edit, ...]:
    """Return the differences by document and dotted path; empty if the configs are equivalent."""
    return () if wanted == live else _compare(_documents(wanted), _documents(live))


def _compare(ours: Mapping[str, Any], theirs: Mapping[str, Any]) -> tuple[Edit, ...]:
    diffs: list[Edit] = []
    for name in sorted(ours.keys() | theirs.keys()):
        if name not in theirs:
            description = f"config document {name} is missing"
            diffs.append(Edit(f"document {name}", None, _wanted(ours[name]), description))
        elif name not in ours:
            description = f"config document {name} is not in the plan"
            diffs.append(Edit(f"document {name}", _hidden(theirs[name]), None, description))
        else:
            diffs += _differences(ours[name], theirs[name], "" if name == "v1alpha1" else f"{name}:")
    return tuple(diffs)


def _documents(text: Secret[str]) -> dict[str, Any]:
    by_name = {}
    for document in yaml_text.load_all(text.reveal()):
        if document:
            parts = (document.get("kind", "v1alpha1"), document.get("name", ""))
            by_name[" ".join(part for part in parts if part)] = document
    return by_name


def _differences(wanted: Any, live: Any, path: str, secret: bool = False) -> Iterator[Edit]:
    if isinstance(wanted, Mapping) and isinstance(live, Mapping):
        for key in sorted(wanted.keys() | live.keys()):
            inner = f"{path}{'' if not path or path.endswith(':') else '.'}{key}"
            yield from _differences(wanted.get(key), live.get(key), inner, secret or key in _SECRET)
    elif wanted != live and not (_empty(wanted) and _empty(live)):
        if _empty(live):
            shown_live = None
        elif not secret and not _empty(wanted) and _is_plain(live):
            shown_live = live
        else:
            shown_live = _hidden(live)
        yield Edit(path, shown_live, None if _empty(wanted) else _wanted(wanted, secret))


def _empty(value: Any) -> bool:
    return value in (None, "", False, 0, [], {})


def _is_plain(value: Any) -> bool:
    """Return whether a value is a scalar or a list of scalars, and so cannot contain a secret key."""
    return not any(
        isinstance(item, (Mapping, list)) for item in (value if isinstance(value, list) else [value])
    )


def _wanted(value: Any, secret: bool = False) -> Any:
    if isinstance(value, Mapping):
        return {key: _wanted(child, secret or key in _SECRET) for key, child in value.items()}
    if isinstance(value, list):
        return [_wanted(item, secret) for item in value]
    return _hidden(value) if secret else value


def _hidden(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a machine configuration")
