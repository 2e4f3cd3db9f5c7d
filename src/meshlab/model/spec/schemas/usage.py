"""The schema of a spec's measurements."""

from typing import Annotated, Any

from pydantic import BeforeValidator, ConfigDict, Field, StringConstraints, model_validator

from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.scheduling_values import Date

FileName = Annotated[str, StringConstraints(min_length=1)]


class UsageSpec(SpecModel):
    """Measurements. A bare file name is short for `{files: [NAME]}`."""

    files: tuple[FileName, ...] = Field(min_length=1, description="CSV or JSON files, relative to the spec.")
    measured_on: str = Field("", description="Written by meshlab: the spec before it was edited.")
    until: Date = Field("", description="`measured-on` is ignored once the files have later samples.")
    renamed: dict[Name, Name] = Field({}, description="The current names of components of `measured-on`.")

    @model_validator(mode="before")
    @classmethod
    def _expand(cls, value: Any) -> Any:
        return {"files": [value]} if isinstance(value, str) else value

    model_config = ConfigDict(json_schema_extra={"type": ["object", "string"]})


UsageList = Annotated[
    tuple[UsageSpec, ...], BeforeValidator(lambda value: [value] if isinstance(value, str) else value)
]
