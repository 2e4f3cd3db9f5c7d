"""The outcomes of probing a resource, and the errors that operations raise."""

from dataclasses import dataclass, field
from typing import Any, Literal

from meshlab.model import LiveError
from meshlab.provision.plan.field_diff import FieldDiff

Result = dict[str, Any]
"""The output of an operation for later steps: ids and addresses as plain JSON, never secrets.

Three keys have a fixed meaning: `said` is the message shown to the user, `holds` is whether a check passed, and
`kept` marks a step that wrote to the secret store.
"""


@dataclass(frozen=True)
class Found:
    """The resource exists. `differs` lists the fields that do not match the step."""

    result: Result = field(default_factory=dict)
    differs: tuple[FieldDiff, ...] = ()

    @property
    def reason(self) -> str:
        """A description of the differences."""
        return "; ".join(map(str, self.differs))


@dataclass(frozen=True)
class Absent:
    """The probe did not find the resource. `reason` is shown to the user.

    `hint` is repair advice. The same state occurs during a healthy start, so a wait shows it only on timeout.
    """

    reason: str = ""
    hint: str = ""


@dataclass(frozen=True)
class Unclear:
    """The probe was inconclusive: the answer was missing, ambiguous or contradictory."""

    reason: str


@dataclass(frozen=True)
class Unreachable:
    """The system did not respond, so the resource may or may not exist."""

    reason: str


Probe = Found | Absent | Unclear | Unreachable


Reaction = Literal["retry", "unknown", "stop", "needs-you"]


class StepFailed(LiveError):
    """An operation failed.

    Parameters
    ----------
    reaction
        How the executor responds. ``retry``: nothing changed, so repeat the call after a pause.
        ``unknown``: the call may have taken effect, so find out first. ``stop``: stop the run, which stays
        resumable. ``needs-you``: the user must make the decision that the message describes.
    spent
        The client token is used up, so the next attempt needs a new one.
    silent
        The remote system did not respond.
    """

    def __init__(
        self,
        message: str,
        reaction: Reaction = "stop",
        request_id: str = "",
        *,
        spent: bool = False,
        silent: bool = False,
    ) -> None:
        super().__init__(message)
        self.silent = silent
        self.reaction: Reaction = reaction
        self.request_id = request_id
        self.spent = spent


class MissingPrerequisiteError(StepFailed):
    """A probe cannot run because the resource it inspects, or a credential it needs, does not exist.

    ``missing`` is the id of the step that creates it, or the name of the missing secret.
    """

    def __init__(self, missing: str) -> None:
        super().__init__(f"this step requires {missing}, which does not exist")
        self.missing = missing
