"""One model parameter, and the text of its distribution."""

from dataclasses import dataclass

from meshlab.base.distribution import Distribution


@dataclass(frozen=True)
class Parameter:
    """A named quantity with its distribution, unit, plausible bounds and source.

    ``source`` starts with a tag: [S] documented, [D] derived, [R] unverified, [E] estimate, [M] measured or
    [T] from the spec. `meshlab.capacity.provenance.describe` turns it into a citation.
    """

    name: str
    value: Distribution
    unit: str
    low: float
    high: float
    source: str
    meaning: str = ""

    @classmethod
    def from_distribution(
        cls, name: str, value: Distribution, unit: str, source: str, meaning: str = ""
    ) -> Parameter:
        """Return a parameter whose bounds are the 5th and 95th percentiles of its distribution."""
        low, high = value.quantile(0.05), value.quantile(0.95)
        return cls(name, value, unit, low, high, source=source, meaning=meaning)


_ARGUMENT_COUNTS = {
    "constant": 1,
    "uniform": 2,
    "lognormal": 2,
    "exponential": 1,
    "triangular": 3,
    "gamma": 2,
}


def parse_distribution(text: str, source: str = "") -> Distribution:
    """Parse a distribution's kind and arguments, such as ``lognormal 90 0.35``.

    Raises
    ------
    ValueError
        The kind is unknown, or the number or values of the arguments are invalid.
    """
    kind, *numbers = text.split()
    if _ARGUMENT_COUNTS.get(kind) != len(numbers):
        valid_kinds = ", ".join(f"{name} ({count} numbers)" for name, count in _ARGUMENT_COUNTS.items())
        raise ValueError(f"invalid distribution {text!r}; use one of: {valid_kinds}")
    a, b, c = [*(float(number) for number in numbers), 0.0, 0.0][:3]
    return Distribution(kind, a, b, c, source)  # type: ignore[arg-type]


def format_distribution(value: Distribution) -> str:
    """Format a distribution so that `parse_distribution` restores it exactly."""
    numbers = (value.a, value.b, value.c)[: _ARGUMENT_COUNTS[value.kind]]
    return " ".join([value.kind, *(repr(float(number)) for number in numbers)])
