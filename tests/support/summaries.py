"""Summaries of incidents that need no evidence."""

from dataclasses import replace
from typing import Any

from meshlab.incident.summary.causes import Ranking
from meshlab.incident.summary.records import Summary

_EMPTY = Summary(
    format="",
    files=(),
    unread=(),
    not_understood={},
    clocks=(),
    heard={},
    silent=(),
    findings=(),
    members=(),
    seals=(),
    ranking=Ranking(),
)


def make_summary(**fields: Any) -> Summary:
    return replace(_EMPTY, **fields)
