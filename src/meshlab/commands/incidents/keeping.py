"""`incident keep`, `incident recheck`: an incident as a scenario, and as a case that later answers are held against."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from meshlab.commands.incidents.evidence import Folder
from meshlab.commands.output import Json, answer, say, table
from meshlab.model import CheckFailed, InputError

if TYPE_CHECKING:
    from meshlab.incident.cases import Judged


def keep(
    folder: Folder,
    causes: Annotated[
        list[str],
        typer.Option("--cause", metavar="KIND=PART", help="confirmed cause (repeatable), or `nothing`"),
    ],
    as_json: Json = False,
) -> None:
    """Save an incident and its confirmed cause as a regression case.

    Example: `meshlab incident keep incident --cause machine-lost=master-1`
    """
    from meshlab.incident import cases

    judged, scenario = cases.keep(folder, [cases.truth_of(one) for one in causes])
    played = f"; simulation scenario: {scenario}" if scenario else "; no scenario was saved"
    said = f"saved; rank of the confirmed cause: {_rank(judged)}; top diagnosis: {judged.first}{played}"
    answer({**asdict(judged), "scenario": str(scenario) if scenario else None}, as_json, said)


def recheck(
    paths: Annotated[list[Path], typer.Argument(metavar="PATH", help="saved cases or their parent folders")],
    accept: Annotated[
        bool, typer.Option("--accept", help="save the causes' new ranks as the baseline")
    ] = False,
    as_json: Json = False,
) -> None:
    """Diagnose saved cases again and compare the ranks. Example: `meshlab incident recheck incident`"""
    from meshlab.incident import cases

    folders = cases.cases_in(paths)
    if not folders:
        raise InputError.single(
            paths[0], "no saved cases found", "save one with: meshlab incident keep FOLDER --cause …"
        )
    found = []
    for number, folder in enumerate(folders, 1):
        say(f"{number} of {len(folders)}: {folder}")
        found.append((folder, *cases.recheck(folder, accept=accept)))
    rows = [
        [
            str(folder),
            ", ".join(map(str, truths)),
            f"{_rank(old)} → {_rank(new)}",
            "" if new.rank == 1 else new.first,
        ]
        for folder, truths, old, new in found
    ]
    first, three = (sum(0 < (new.rank or 0) <= most for *_, new in found) for most in (1, 3))
    text = table("saved cases", ["incident", "cause", "rank", "ranked first instead"], rows)
    told = [
        {"incident": str(folder), "causes": list(map(str, truths)), "old": asdict(old), "new": asdict(new)}
        for folder, truths, old, new in found
    ]
    answer(
        {"incidents": told},
        as_json,
        f"{text}\nof {len(found)} confirmed causes: {first} ranked first, {three} in the top three",
    )
    if not accept and (worse := [str(folder) for folder, _, old, new in found if new.is_worse(old)]):
        raise CheckFailed(
            f"the confirmed cause now ranks lower in: {', '.join(worse)}; --accept saves the new ranks"
        )


def _rank(judged: Judged) -> str:
    return "none" if judged.rank is None else str(judged.rank)
