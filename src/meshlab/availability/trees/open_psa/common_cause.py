"""Expand common-cause failure groups into one basic event for each subset of members that can fail together."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import combinations
from math import comb, fsum, isclose, prod

from meshlab.availability.trees.fault_tree import Formula
from meshlab.availability.trees.open_psa.elements import only, parts, text, whole, wrong
from meshlab.availability.trees.open_psa.expressions import Expressions
from meshlab.availability.trees.open_psa.names import Definition, Names, members

_MODELS = ("beta-factor", "MGL", "alpha-factor", "phi-factor")
_MOST_CAUSES = 100_000


def common_causes(
    group: Definition, names: Names, expressions: Expressions
) -> tuple[dict[str, Formula], dict[str, float]]:
    """Return a group's members as gates and their failure causes as events. Raise InputError if it is invalid."""
    element = group.element
    model = text(group.element, "model")
    if model not in _MODELS:
        raise wrong(element, f"unsupported common-cause model {model!r}", f"known: {', '.join(_MODELS)}")
    definitions = (
        names.events.find(text(member, "name"), group.scope, "event") for member in members(element)
    )
    member_names = [member.name for member in definitions if member]
    if len(member_names) < 2:
        raise wrong(
            element, f"common-cause group {group.name!r} has {len(member_names)} members", "add at least two"
        )
    total = None
    factors = {}
    level = _first_level(model, len(member_names)) - 1
    for part in parts(element):
        if part.tag == "distribution":
            total = expressions.probability(only(part), group.scope)
        if part.tag not in ("factors", "factor"):
            continue
        for factor in parts(part) if part.tag == "factors" else [part]:
            level = whole(factor, "level") if text(factor, "level") else level + 1
            if level in factors:
                raise wrong(factor, f"duplicate common-cause factor for level {level}", "keep one per level")
            factors[level] = expressions.probability(only(factor), group.scope)
    if total is None:
        raise wrong(
            element,
            f"common-cause group {group.name!r} has no distribution",
            "add a <distribution> with the members' failure probability",
        )
    try:
        return spread(member_names, shares(model, len(member_names), factors), total)
    except ValueError as error:
        raise wrong(element, f"group {group.name!r}: {error}") from None


def _first_level(model: str, members: int) -> int:
    return {"beta-factor": members, "MGL": 2}.get(model, 1)


def shares(model: str, members: int, factors: Mapping[int, float]) -> dict[int, float]:
    """Return, for each k, the fraction of a member's probability due to one event that fails k specific members.

    Parameters
    ----------
    factors
        Factors by level, the number of members that fail together. The beta factor's level is the group size.
        Multiple Greek letter (MGL) factors start at level 2, and alpha and phi factors at level 1.

    Raises
    ------
    ValueError
        A factor is missing, or its level is invalid for the model.

    References
    ----------
    Open-PSA Model Exchange Format 2.0d, Meta-Logical Layer, Common Cause Groups.
    """
    first = _first_level(model, members)
    last = max(factors, default=0)
    if sorted(factors) != list(range(first, last + 1)) or not first <= last <= members:
        levels = f"level {first}" if first == members else f"each level from {first}, to {members} at most"
        raise ValueError(f"{model} of {members} members needs a factor of {levels}")
    match model:
        case "beta-factor":
            return {1: 1 - factors[members], members: factors[members]}
        case "MGL":
            reaches_level = {k: prod(factors[j] for j in range(2, k + 1)) for k in range(1, last + 1)}
            stops_at_level = {k: 1 - factors.get(k + 1, 0.0) for k in reaches_level}
            return {k: reaches_level[k] * stops_at_level[k] / comb(members - 1, k - 1) for k in reaches_level}
        case "alpha-factor":
            total = fsum(k * factor for k, factor in factors.items())
            if not total:
                raise ValueError("all factors are 0; at least one <factor> must be positive")
            return {k: k * a / total / comb(members - 1, k - 1) for k, a in sorted(factors.items())}
        case _:
            if not isclose(fsum(factors.values()), 1, abs_tol=1e-4):
                raise ValueError("the common-cause factors must add up to 1")
            return dict(sorted(factors.items()))


def spread(
    members: list[str], levels: Mapping[int, float], total: float
) -> tuple[dict[str, Formula], dict[str, float]]:
    """Return an OR gate per member and an event per cause. The event ``[a b]`` fails both a and b.

    `levels` comes from `compute_level_shares`, and `total` is a member's failure probability. Raise ValueError
    if there are too many causes.
    """
    count = sum(comb(len(members), k) for k in levels)
    if count > _MOST_CAUSES:
        raise ValueError(f"the group expands to {count} member combinations; the limit is {_MOST_CAUSES}")
    events: dict[str, float] = {}
    causes_by_member: dict[str, list[str]] = {member: [] for member in members}
    for k, share in levels.items():
        for subset in combinations(members, k):
            name = f"[{' '.join(subset)}]"
            events[name] = share * total
            for member in subset:
                causes_by_member[member].append(name)
    return {member: Formula("or", tuple(names)) for member, names in causes_by_member.items()}, events
