"""Reword the problems of a spec for the Python call that caused them.

The `file` of a problem from an edit holds the call, such as ``update('worker-1')``, in place of a file name.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from meshlab.base.errors import Problem

_MAX_LISTED_KEYS = 10
_MISSING_LINK_PATTERN = re.compile(r"no link connects (\S+) and (\S+)")


def adapt_problems(problems: Iterable[Problem], spec: dict[str, Any]) -> set[Problem]:
    """Return the problems without their lines, and with hints in Python if they come from a call."""
    return {_adapt_missing_link(_adapt_problem(problem), spec) for problem in problems}


def _adapt_problem(problem: Problem) -> Problem:
    """Drop a problem's line. In a call, spell an unknown key as a keyword, and do not list dozens of others."""
    problem = replace(problem, line=0, column=0)
    method, parenthesis, _ = problem.file.partition("(")
    if not (parenthesis and problem.message.startswith("unknown key")):
        return problem
    hint = problem.hint.replace("-", "_")
    if hint.count(",") >= _MAX_LISTED_KEYS:
        hint = f"help(meshlab.{'' if method == 'new_cluster' else 'Cluster.'}{method}) describes the keys"
    return replace(problem, message=problem.message.replace("-", "_"), hint=hint)


def _adapt_missing_link(problem: Problem, spec: dict[str, Any]) -> Problem:
    """Name the call that adds the link. The missing links to the zones of one site become the same problem."""
    match = _MISSING_LINK_PATTERN.fullmatch(problem.message)
    if not match or "(" not in problem.file:
        return problem
    sites = {zone["name"]: site["name"] for site in spec["sites"] for zone in site.get("zones") or ()}
    a, b = sorted(str(sites.get(place, place)) for place in match.groups())
    if a == b:
        return replace(problem, hint=f"first call add_link({match[1]!r}, {match[2]!r}, latency='0.4ms')")
    hint = f"pass latency= to add_site(), or first call add_link({a!r}, {b!r}, latency='4ms')"
    return replace(problem, message=f"no link connects {a} and {b}", hint=hint)
