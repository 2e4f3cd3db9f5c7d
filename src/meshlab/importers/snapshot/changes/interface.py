"""A change to one object, and the kubectl commands that undo it."""

import re
import shlex
from dataclasses import dataclass

from meshlab.importers.snapshot.changes.fields import Difference
from meshlab.importers.snapshot.records import Key

_NAME_PATTERN = re.compile(r"[a-z0-9][a-z0-9.-]{0,252}")


@dataclass(frozen=True)
class ObjectChange:
    """Something that was done to an object.

    Attributes
    ----------
    action
        ``rollout``, ``scaling``, ``edit``, ``cordon``, ``reboot``, ``upgrade``, ``creation`` or ``deletion``.
    at
        Unix time; None if the evidence does not show it.
    undo
        The command that reverts it; empty if there is none, or a later change has replaced it.
    is_repair
        Whether it restores an earlier revision, or starts a workload that had no replicas.
    undo_note
        What `undo` does not restore, or why there is no command.
    """

    key: Key
    action: str
    at: float | None
    text: str
    source: str
    undo: str = ""
    differences: tuple[Difference, ...] = ()
    is_repair: bool = False
    undo_note: str = ""


def format_object(key: Key) -> str:
    """Return a label such as ``Deployment shop/api``."""
    kind, namespace, name = key
    return f"{kind} {namespace}/{name}" if namespace else f"{kind} {name}"


def build_kubectl(verb: str, key: Key, *arguments: str) -> str:
    """Return a command that can be pasted into a shell; empty if the evidence has a name that Kubernetes rejects."""
    kind, namespace, name = key
    if not all(map(_NAME_PATTERN.fullmatch, (kind.lower(), namespace or "default", name))):
        return ""
    scope = ("-n", namespace) if namespace else ()
    return shlex.join(("kubectl", *scope, *verb.split(), f"{kind.lower()}/{name}", *arguments))
