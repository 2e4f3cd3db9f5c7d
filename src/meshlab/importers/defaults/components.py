"""Build a component from its specified fields and a template.

Each assumed value is recorded as a gap, a "field: reason" note on the component.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, NamedTuple

from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import Component

FROM_REFERENCE = "copied from meshlab's reference cluster"
NO_RATES = f"fails: the design gives no failure rates; {FROM_REFERENCE}"


class FieldDefault(NamedTuple):
    """The value to assume for an unspecified field, and the gap that reports it."""

    field: str
    value: Any
    gap: str


def build_component[C: Component](
    template: C,
    part: PartialComponent,
    missing: Iterable[FieldDefault] = (),
    gaps: Iterable[str] = (),
    **known: Any,
) -> C:
    """Return a copy of the template with the name and fields of a partial component.

    Parameters
    ----------
    template
        The source of all remaining fields.
    part
        The specified fields.
    missing
        Values for unspecified fields. None keeps the template's value. An empty gap marks a derived value.
    gaps
        Additional gaps.
    known
        Fields derived from other components.
    """
    unspecified = [default for default in missing if default.field not in part.fields]
    assumed = {default.field: default.value for default in unspecified if default.value is not None}
    assumptions = [
        f"{default.field.replace('_', '-')}: {default.gap}" for default in unspecified if default.gap
    ]
    all_gaps = (*assumptions, *part.gaps, *gaps)
    return replace(
        template,
        **{**assumed, **part.fields, **known, "name": part.name, "gaps": tuple(dict.fromkeys(all_gaps))},
    )
