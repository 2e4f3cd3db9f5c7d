"""The schema of the fields that all components share."""

from pydantic import Field

from meshlab.base.distribution import Distribution
from meshlab.model.components import Reliability
from meshlab.model.spec.schemas.base import AssumedValues, Name, SpecModel
from meshlab.model.spec.schemas.values import DurationDistribution, Frequency


class ComponentSpec(SpecModel):
    """The fields that all components share: name, failure rate, repair time and provenance."""

    name: Name = Field(description="Unique name.")
    fails: Frequency | None = Field(
        None, description="Failure rate, for example 0.1/y. If omitted, the component never fails at random."
    )
    fails_between: tuple[Frequency, Frequency] | None = Field(
        None, description="90 % interval of `fails`, as [low, high]."
    )
    repair: DurationDistribution | None = Field(
        None, description="Time to recover from a failure; 1h if omitted."
    )
    source: str = Field("", description="Where the numbers come from.")
    gaps: tuple[str, ...] = Field(
        (), description="Values that were assumed, each as `field` or `field: reason`."
    )
    assumed: AssumedValues = Field(
        (),
        description="Written by meshlab: the value of each gap. A gap ends when its field has another value.",
    )

    def reliability(self) -> Reliability | None:
        if self.fails is None:
            return None
        low, high = self.fails_between or (self.fails, self.fails)
        return Reliability(self.fails, self.repair or Distribution.constant(3600.0), low, high, self.source)
