"""The `incident keep` and `incident recheck` commands, which save incidents as regression cases and rerun them."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.base.errors import CheckFailed, InputError
from meshlab.base.messages.sanitize import format_count
from meshlab.commands.incidents.evidence import Folder
from meshlab.commands.options import Json, Overwrite
from meshlab.commands.output import print_result, progress_bar
from meshlab.views.text_table import text_table

if TYPE_CHECKING:
    from meshlab.incident.cases import CaseResult


def keep(
    folder: Folder,
    causes: Annotated[
        list[str],
        typer.Option("--cause", metavar="KIND=PART", help="confirmed cause (repeatable), or `nothing`"),
    ],
    as_json: Json = False,
    overwrite: Overwrite = False,
) -> None:
    """Save an incident and its confirmed cause as a regression case.

    Later reports open with that cause. Example: `meshlab incident keep incident --cause machine-lost=master-1`
    """
    from meshlab.incident import cases
    from meshlab.incident.edits.model import parse_known_cause

    evaluation, scenario = cases.save_case(
        folder, [parse_known_cause(cause) for cause in causes], overwrite=overwrite
    )
    if evaluation.rank == 1:
        diagnosis = "The diagnosis ranks the confirmed cause first"
    else:
        position = f"has rank {evaluation.rank}" if evaluation.rank else "is not ranked"
        diagnosis = f"The top diagnosis is: {evaluation.first}. The confirmed cause {position}"
    scenario_note = f"Simulation scenario: {scenario}" if scenario else "No scenario was saved."
    message = f"Saved {folder} as a regression case. {diagnosis}.\n{scenario_note}"
    print_result({**asdict(evaluation), "scenario": str(scenario) if scenario else None}, as_json, message)


def recheck(
    paths: Annotated[list[Path], typer.Argument(metavar="PATH", help="saved cases or their parent folders")],
    accept: Annotated[
        bool, typer.Option("--accept", help="save the causes' new ranks as the baseline")
    ] = False,
    as_json: Json = False,
) -> None:
    """Diagnose saved cases again and compare the ranks. Example: `meshlab incident recheck incident`"""
    from meshlab.incident import cases

    folders = cases.find_cases(paths)
    if not folders:
        raise InputError.single(
            paths[0], "no saved cases found", "save one with: meshlab incident keep FOLDER --cause …"
        )
    results = []
    with progress_bar("diagnosing") as progress:
        for done, folder in enumerate(folders):
            progress(done, len(folders), str(folder))
            results.append((folder, *cases.recheck(folder, accept=accept)))
    rows = [
        [
            str(folder),
            ", ".join(map(str, confirmed_causes)),
            f"{_format_rank(old_result)} → {_format_rank(new_result)}",
            "" if new_result.rank == 1 else new_result.first,
        ]
        for folder, confirmed_causes, old_result, new_result in results
    ]
    ranks = [new_result.rank for *_, new_result in results if new_result.rank]
    top_one = ranks.count(1)
    top_three = sum(rank <= 3 for rank in ranks)
    text = text_table("", ["incident", "cause", "rank", "ranked first instead"], rows)
    entries = [
        {
            "incident": str(folder),
            "causes": list(map(str, confirmed_causes)),
            "old": asdict(old_result),
            "new": asdict(new_result),
        }
        for folder, confirmed_causes, old_result, new_result in results
    ]
    print_result(
        {"incidents": entries},
        as_json,
        f"The confirmed cause ranks first in {top_one} of {format_count(len(results), 'case')},"
        f" and in the top three in {top_three}.\n\n{text}",
    )
    if not accept and (
        regressions := [
            str(folder) for folder, _, old_result, new_result in results if new_result.is_worse(old_result)
        ]
    ):
        raise CheckFailed(
            f"the confirmed cause now ranks lower in: {', '.join(regressions)}; --accept saves the new ranks"
        )


def _format_rank(evaluation: CaseResult) -> str:
    return "none" if evaluation.rank is None else str(evaluation.rank)
