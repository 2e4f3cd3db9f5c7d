"""Expand the common-cause failure groups of an Open-PSA fault tree.

Such a group lists components that one cause can fail together. Each subset of its members that can fail
together becomes a separate basic event.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import combinations
from math import comb, fsum, isclose, prod

from meshlab.availability.trees.fault_tree import GateFormula
from meshlab.availability.trees.open_psa.elements import (
    error_at,
    get_attribute,
    get_children,
    get_only_child,
    parse_integer,
)
from meshlab.availability.trees.open_psa.expressions import ExpressionEvaluator
from meshlab.availability.trees.open_psa.names import Definition, DefinitionIndex, list_members

_MODELS = ("beta-factor", "MGL", "alpha-factor", "phi-factor")
_MAX_CAUSES = 100_000


def expand_common_cause_group(
    group: Definition, names: DefinitionIndex, expressions: ExpressionEvaluator
) -> tuple[dict[str, GateFormula], dict[str, float]]:
    """Return a group's members as gates and their failure causes as events. Raise InputError if it is invalid."""
    element = group.element
    model = get_attribute(group.element, "model")
    if model not in _MODELS:
        raise error_at(element, f"unsupported common-cause model {model!r}", f"known: {', '.join(_MODELS)}")
    definitions = (
        names.events.find(get_attribute(member, "name"), group.scope, "event")
        for member in list_members(element)
    )
    member_names = [member.name for member in definitions if member]
    if len(member_names) < 2:
        raise error_at(
            element, f"common-cause group {group.name!r} has {len(member_names)} members", "add at least two"
        )
    member_probability = None
    factors = {}
    level = _get_first_level(model, len(member_names)) - 1
    for child in get_children(element):
        if child.tag == "distribution":
            member_probability = expressions.evaluate_probability(get_only_child(child), group.scope)
        if child.tag not in ("factors", "factor"):
            continue
        for factor in get_children(child) if child.tag == "factors" else [child]:
            level = parse_integer(factor, "level") if get_attribute(factor, "level") else level + 1
            if level in factors:
                raise error_at(
                    factor, f"duplicate common-cause factor for level {level}", "keep one per level"
                )
            factors[level] = expressions.evaluate_probability(get_only_child(factor), group.scope)
    if member_probability is None:
        raise error_at(
            element,
            f"common-cause group {group.name!r} has no distribution",
            "add a <distribution> with the members' failure probability",
        )
    try:
        return build_cause_events(
            member_names, compute_level_shares(model, len(member_names), factors), member_probability
        )
    except ValueError as error:
        raise error_at(element, f"group {group.name!r}: {error}") from None


def _get_first_level(model: str, member_count: int) -> int:
    return {"beta-factor": member_count, "MGL": 2}.get(model, 1)


def compute_level_shares(model: str, member_count: int, factors: Mapping[int, float]) -> dict[int, float]:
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
    first_level = _get_first_level(model, member_count)
    last_level = max(factors, default=0)
    if (
        sorted(factors) != list(range(first_level, last_level + 1))
        or not first_level <= last_level <= member_count
    ):
        levels = (
            f"level {first_level}"
            if first_level == member_count
            else f"each level from {first_level}, to {member_count} at most"
        )
        raise ValueError(f"{model} of {member_count} members needs a factor of {levels}")
    match model:
        case "beta-factor":
            return {1: 1 - factors[member_count], member_count: factors[member_count]}
        case "MGL":
            reaches_level = {k: prod(factors[j] for j in range(2, k + 1)) for k in range(1, last_level + 1)}
            stops_at_level = {k: 1 - factors.get(k + 1, 0.0) for k in reaches_level}
            return {
                k: reaches_level[k] * stops_at_level[k] / comb(member_count - 1, k - 1) for k in reaches_level
            }
        case "alpha-factor":
            total = fsum(k * factor for k, factor in factors.items())
            if not total:
                raise ValueError("all factors are 0; at least one <factor> must be positive")
            return {
                k: k * alpha / total / comb(member_count - 1, k - 1) for k, alpha in sorted(factors.items())
            }
        case _:
            if not isclose(fsum(factors.values()), 1, abs_tol=1e-4):
                raise ValueError("the common-cause factors must add up to 1")
            return dict(sorted(factors.items()))


def build_cause_events(
    members: list[str], levels: Mapping[int, float], total: float
) -> tuple[dict[str, GateFormula], dict[str, float]]:
    """Return an OR gate per member and an event per cause. The event ``[a b]`` fails both a and b.

    `levels` comes from `compute_level_shares`, and `total` is a member's failure probability. Raise ValueError
    if there are too many causes.
    """
    count = sum(comb(len(members), k) for k in levels)
    if count > _MAX_CAUSES:
        raise ValueError(f"the group expands to {count} member combinations; the limit is {_MAX_CAUSES}")
    events: dict[str, float] = {}
    causes_by_member: dict[str, list[str]] = {member: [] for member in members}
    for k, share in levels.items():
        for subset in combinations(members, k):
            name = f"[{' '.join(subset)}]"
            events[name] = share * total
            for member in subset:
                causes_by_member[member].append(name)
    return {member: GateFormula("or", tuple(names)) for member, names in causes_by_member.items()}, events
