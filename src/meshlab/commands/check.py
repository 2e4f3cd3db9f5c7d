"""The `check` command, which gates a pull request."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import InputError
from meshlab.commands.capacity import search
from meshlab.commands.output import (
    Json,
    Spec,
    Verbose,
    errors_as_options,
    load_topology,
    print_json,
    print_unwrapped,
    progress_bar,
)
from meshlab.commands.strict import Problems, Strict

if TYPE_CHECKING:
    from meshlab.model import Topology


def check(
    spec: Spec,
    against: Annotated[Path | None, typer.Option(metavar="BASE", help="the spec before the change")] = None,
    budget: search.Budget = None,
    horizon: search.ForecastPeriod = "24mo",
    on: search.ReferenceDate = None,
    as_json: Json = False,
    verbose: Verbose = False,
    strict: Strict = False,
) -> None:
    """Check a change to a spec for regressions. Example: `meshlab check cluster.yaml --against main.yaml`

    Prints a Markdown comment on review findings, quorum, N+1 and other capacity, downtime, cost and the plan.
    Exits with 1 on a regression, on a change that cannot be applied, or on a question that cannot be checked.
    Exits with 2 if a spec is invalid, or if `plan` refuses the spec although the change is not the reason.
    """
    from meshlab.api.analysis.check import DesignCheck
    from meshlab.model.reference_date import today

    horizon_s = search.parse_horizon(horizon)
    with errors_as_options(), progress_bar("checking") as progress:
        topology = load_topology(spec)
        base = None if against is None else _load_base(against, spec)
        result = DesignCheck(topology, base, budget, horizon=horizon_s, day=on or today(), progress=progress)
    if as_json:
        print_json(result.to_dict())
    else:
        print_unwrapped(result.to_markdown(verbose))
    failed = result._list_failed_questions()
    # A regression keeps its code. Otherwise a spec that cannot be planned has the code that `plan` gives it.
    refused = ["the spec cannot be planned"] if failed == ["plan"] and result._is_unplannable else []
    Problems(refused, failed, unchecked=result._list_unknown_answers()).exit_if_any(strict=strict)


def _load_base(base: Path, spec: Path) -> Topology:
    """Load the base. A missing one without a suffix was probably meant as a Git revision."""
    try:
        return load_topology(base)
    except InputError:
        if base.suffix or base.exists():
            raise
        # The spec alone would refer to today's patches and files, and so hide their edits.
        command = f"git worktree add --detach ../base {shlex.quote(str(base))}"
        hint = f"for a Git revision, make a copy with `{command}`, and pass the {spec.name} in that copy"
        raise InputError.single(base, "no such file or bundled spec", hint) from None
