"""The mutable form of a workload while it is being imported."""

from dataclasses import dataclass, field
from typing import Any

from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.snapshot import Record
from meshlab.model.platform.profiles import PlatformProfile

UNRESOLVED_REASON = "the manifest uses a variable that another tool substitutes"


@dataclass
class WorkloadDraft:
    """The pods of one controller that have the same requests.

    `profile` is the role of Vault or a blockchain node, and `software` the profile of platform software. `gaps` are
    "field: reason" notes on values that had to be assumed.
    """

    group: PodSet
    pods: list[Record]
    spec: dict[str, Any] = field(repr=False)
    labels: dict[str, str]
    profile: str = ""
    software: PlatformProfile | None = None
    fields: dict[str, Any] = field(default_factory=dict)
    gaps: list[str] = field(default_factory=list)
