"""What all models of the spec schema share."""

from __future__ import annotations

from typing import Annotated

from pydantic import BaseModel, ConfigDict, StringConstraints

Name = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]*$", max_length=63)]


class SpecModel(BaseModel):
    """Base class for spec models. Keys are hyphenated, and unknown keys are rejected."""

    model_config = ConfigDict(
        defer_build=True,  # Most models are validated only as part of the whole spec.
        extra="forbid",
        frozen=True,
        populate_by_name=False,
        alias_generator=lambda name: name.replace("_", "-"),
        arbitrary_types_allowed=True,
    )
