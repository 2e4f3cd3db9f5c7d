"""A component made of what is said of it and, for the rest, of one like it; each thing assumed is a gap."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, NamedTuple, TypeVar

from meshlab.importers.partial_spec import Part
from meshlab.model.components import Component

C = TypeVar("C", bound=Component)

AS_THERE = "copied from meshlab's reference cluster"
NO_RATES = f"fails: the design gives no failure rates; {AS_THERE}"


class Missing(NamedTuple):
    """A field that a design may leave open: what is assumed then, and the gap that says so."""

    field: str
    value: Any
    gap: str


def filled(like: C, part: Part, missing: Iterable[Missing] = (), gaps: Iterable[str] = (), **known: Any) -> C:
    """Gives a component of the template's class, called as the part.

    Parameters
    ----------
    like
        What everything comes from that is neither said, known nor listed as missing.
    part
        What is said; a field that is said has no gap.
    missing
        What to assume for fields that are not said. Without a value (None) the template's stays; without a gap the
        value follows from what is said elsewhere.
    gaps
        Further gaps.
    known
        Fields that follow from other parts of the design.
    """
    open_ = [one for one in missing if one.field not in part.said]
    assumed = {one.field: one.value for one in open_ if one.value is not None}
    told = (*(f"{one.field.replace('_', '-')}: {one.gap}" for one in open_ if one.gap), *part.doubts, *gaps)
    return replace(
        like, **{**assumed, **part.said, **known, "name": part.name, "gaps": tuple(dict.fromkeys(told))}
    )
