"""Common-cause groups: each member fails of its own or with others, and each such cause is an event."""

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
    """Gives the members of a group as gates, and the causes that fail them as events; InputError where it is none."""
    element = group.element
    model = text(group.element, "model")
    if model not in _MODELS:
        raise wrong(element, f"unsupported common-cause model {model!r}", f"known: {', '.join(_MODELS)}")
    found = (names.events.find(text(one, "name"), group.scope, "event") for one in members(element))
    failing = [one.name for one in found if one]
    if len(failing) < 2:
        raise wrong(
            element, f"common-cause group {group.name!r} has {len(failing)} members", "add at least two"
        )
    total = None
    factors = {}
    last = _first_level(model, len(failing)) - 1
    for part in parts(element):
        if part.tag == "distribution":
            total = expressions.probability(only(part), group.scope)
        for factor in parts(part) if part.tag == "factors" else [part] if part.tag == "factor" else []:
            last = whole(factor, "level") if text(factor, "level") else last + 1
            if last in factors:
                raise wrong(factor, f"duplicate common-cause factor for level {last}", "keep one per level")
            factors[last] = expressions.probability(only(factor), group.scope)
    if total is None:
        raise wrong(
            element,
            f"common-cause group {group.name!r} has no distribution",
            "add a <distribution> with the members' failure probability",
        )
    try:
        return spread(failing, shares(model, len(failing), factors), total)
    except ValueError as error:
        raise wrong(element, f"group {group.name!r}: {error}") from None


def _first_level(model: str, members: int) -> int:
    return {"beta-factor": members, "MGL": 2}.get(model, 1)


def shares(model: str, members: int, factors: Mapping[int, float]) -> dict[int, float]:
    """Gives what part of a member's probability belongs to each event that fails a certain set of k members.

    Parameters
    ----------
    factors
        By level: how many members they are about. The beta factor has the level of all members; the factors of MGL
        begin with 2, those of alpha and phi with 1.

    Raises
    ------
    ValueError
        A factor is missing, or has a level that the model does not have.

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
            passed = {k: prod(factors[j] for j in range(2, k + 1)) for k in range(1, last + 1)}
            stay = {k: 1 - factors.get(k + 1, 0.0) for k in passed}
            return {k: passed[k] * stay[k] / comb(members - 1, k - 1) for k in passed}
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
    """Gives each member as a gate over the causes that fail it, and the causes as events: ``[a b]`` fails both.

    `levels` are the `shares` of the members' probability `total`. ValueError where there are too many causes.
    """
    count = sum(comb(len(members), k) for k in levels)
    if count > _MOST_CAUSES:
        raise ValueError(f"the group expands to {count} member combinations; the limit is {_MOST_CAUSES}")
    events: dict[str, float] = {}
    failing: dict[str, list[str]] = {member: [] for member in members}
    for k, share in levels.items():
        for some in combinations(members, k):
            name = f"[{' '.join(some)}]"
            events[name] = share * total
            for member in some:
                failing[member].append(name)
    return {member: Formula("or", tuple(names)) for member, names in failing.items()}, events
