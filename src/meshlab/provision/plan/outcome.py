"""The outcomes of probing a resource, and the errors that operations raise."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, Self

from meshlab.model import LiveError
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.settings import read_settings, setting, write_settings


@dataclass(frozen=True, kw_only=True)
class Result:
    """The output of an operation, which the journal stores as JSON. It never holds secrets.

    A value that a later step reads is a field, here or in a subclass. The `details` are stored beside the fields.
    Ownership checks, billing and timelines read some of them from the journal, so their keys must not change.
    """

    message: str = setting(key="said", default="")
    passed: bool | None = setting(key="holds", default=None)
    """Whether a check passed."""
    resource_id: str = setting(key="id", default="")
    request_id: str = ""
    stored_secret: str = setting(key="kept", default="")
    """The entry that the step wrote to the secret store."""
    unchecked_reason: str = setting(key="unchecked", default="")
    details: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def from_stored(cls, data: Mapping[str, Any]) -> Self:
        """Read a result from the journal of any release. Keys that are no field of this class become `details`."""
        result = read_settings(cls, data)
        field_keys = write_settings(result).keys()
        return replace(result, details={key: value for key, value in data.items() if key not in field_keys})

    def to_stored(self) -> dict[str, Any]:
        """Return the result as the journal stores it."""
        stored = write_settings(self)
        return {**stored.pop("details", {}), **stored}

    def read_as[T: Result](self, result_type: type[T]) -> T:
        """Return the same values as another class. The journal does not record a result's class."""
        return result_type.from_stored(self.to_stored())

    def merge(self, other: Result) -> Result:
        """Return the values of both results. Those of `other` take precedence."""
        return Result.from_stored(self.to_stored() | other.to_stored())


@dataclass(frozen=True)
class Found:
    """The resource exists. `differs` lists the fields that do not match the step."""

    result: Result = field(default_factory=Result)
    differs: tuple[FieldDiff, ...] = ()

    @classmethod
    def with_details(cls, message: str = "", /, **details: Any) -> Self:
        """Return a match whose result has only a message and details."""
        return cls(Result(message=message, details=details))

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
    unresponsive
        The remote system did not respond.
    """

    def __init__(
        self,
        message: str,
        reaction: Reaction = "stop",
        request_id: str = "",
        *,
        spent: bool = False,
        unresponsive: bool = False,
    ) -> None:
        super().__init__(message)
        self.unresponsive = unresponsive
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
