"""One screen of an incident made of files, for who was woken by it: what is known since when, and what is not."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from textwrap import wrap
from typing import Any

from meshlab.commands.output import table
from meshlab.incident.report.files.known import (
    CHANGES,
    Known,
    Times,
    brief,
    cause_lines,
    clock_lines,
    covered,
    first_sign,
    group_line,
    lasted,
    missing,
    parted,
    read,
    seal_line,
)
from meshlab.views.terminal import width

MOST = 12
"""Rows under one heading: more do not fit on a screen."""
LONGEST = 400
"""Characters of a text: some lines are pages."""
LABEL = 12
FEW = 3
"""Rows of what is not explained, where there are facts above them."""
COMPLAINTS, UNEXPLAINED = "errors in the logs", "other errors in the logs"
NOTHING = f"{'found':{LABEL}}no known failure pattern; this does not rule out a failure"


ELSEWHERE = "causes are ranked by `meshlab incident FOLDER`, which compares the recording with simulations"


def document(known: Known) -> dict[str, Any]:
    """Gives the same for programs: what is known, with the causes; or none, where they are ranked elsewhere."""
    told = {name: part for name, part in known.items() if name != "ranking"}
    return {
        **told,
        **({"causes": [], "why_no_causes": ELSEWHERE} if known.get("watched") else known["ranking"]),
    }


def screen(known: Known) -> str:
    """Gives the screen of what `Gathered.to_dict` gives."""
    elsewhere = ELSEWHERE if known.get("watched") else ""
    times = Times(known)
    found, changed = parted(known["findings"])
    first = first_sign(known)
    began = f"{times.since(first)}  {_of(first)}{brief(first['text'])}" if first else ""
    head = [
        *([] if elsewhere else _causes(known["ranking"])),
        *labelled("first sign", filter(None, [began])),
        *labelled("read", [read(known), covered(known)]),
        *labelled("clocks", [*clock_lines(known["clocks"]), *known.get("contradictions", ())]),
    ]
    left = known["unexplained"]
    silent = ", ".join(known["silent"])
    foot = [
        *labelled("members", map(group_line, known["members"])),
        *labelled("seals", (seal_line(one, times) for one in known["seals"])),
        *labelled("no logs for", [f"{silent} (not in any timestamped line)"] if silent else []),
        *labelled("missing", missing(known)),
        *labelled("causes", [elsewhere.removeprefix("causes ")] if elsewhere else []),
    ]
    parts = [
        "\n".join(head),
        _found(found, times) if found else NOTHING,
        _unexplained(left, times, bool(found)) if left else "",
        _changed(changed, times) if changed else "",
        "\n".join(foot),
    ]
    return "\n\n".join(filter(None, parts))


def _causes(ranking: Known) -> list[str]:
    """Gives the likeliest causes, and what to do about the first of them."""
    advice = ranking["advice"]
    return [
        *labelled("causes", cause_lines(ranking)),
        *labelled("to confirm", (one["command"] for one in ranking["decide_by"])),
        *labelled("to do", (f"{one['do']} ({one['why']})" for one in advice)),
        *labelled("never", (one["never"].removeprefix("do not ") for one in advice if one["never"])),
    ]


def labelled(label: str, texts: Iterable[str]) -> list[str]:
    """Gives texts under one label, and how many there are more; long ones are broken beside it."""
    said = list(texts)
    room = max(width() - LABEL, LABEL)
    lines = [
        line for text in [*said[:MOST], *_more(said)] for line in wrap(text, room, break_on_hyphens=False)
    ]
    return [f"{'' if number else label:{LABEL}}{line}" for number, line in enumerate(lines)]


def _of(finding: Known) -> str:
    """Gives what a finding is of, where its text does not say it."""
    return "" if finding["component"] in finding["text"] else f"{finding['component']}: "


def _more(of: Sequence[object], most: int = MOST) -> list[str]:
    return [f"and {len(of) - most} more: --json has all"] if len(of) > most else []


def _found(found: Sequence[Known], times: Times) -> str:
    rows = [[times.since(one) or "-", lasted(one), one["component"], _cited(one)] for one in found[:MOST]]
    return "\n".join(
        [table("found", ["since", "for", "where", "finding [source line]"], rows), *_more(found)]
    )


def _changed(changed: Sequence[Known], times: Times) -> str:
    rows = [[times.since(one) or "-", _cited(one)] for one in changed[:MOST]]
    return "\n".join([table(CHANGES, ["at", "finding [source line]"], rows), *_more(changed)])


def _unexplained(left: Sequence[Known], times: Times, found: bool) -> str:
    """Gives where to look on: what programs complain of, the gravest first, and no fact explains."""
    most = FEW if found else MOST
    rows = [
        [times(one["at"]), str(one["count"]) if one["count"] > 1 else "", one["component"], _cited(one)]
        for one in left[:most]
    ]
    text = table(UNEXPLAINED if found else COMPLAINTS, ["first at", "times", "where", "message"], rows)
    return "\n".join([text, *_more(left, most)])


def _cited(one: Known) -> str:
    text = one["text"] if len(one["text"]) <= LONGEST else f"{one['text'][:LONGEST]} …"
    return f"{text} [{one['proof'][0]}]" if one["proof"] else text
