"""What all models of the spec schema share."""

from typing import Annotated

from pydantic import BaseModel, ConfigDict, PlainValidator, StringConstraints, WithJsonSchema

from meshlab.model.components import AssumedValue

Name = Annotated[str, StringConstraints(pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]*$", max_length=63)]


def _parse_assumed_values(values: object) -> tuple[tuple[str, AssumedValue], ...]:
    if not isinstance(values, dict) or not all(isinstance(value, AssumedValue) for value in values.values()):
        raise ValueError("expected a mapping of fields to single values, such as {nat: true}")
    return tuple((str(field), value) for field, value in values.items())


AssumedValues = Annotated[
    tuple[tuple[str, AssumedValue], ...],
    PlainValidator(_parse_assumed_values),
    WithJsonSchema({"type": "object"}),
]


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
