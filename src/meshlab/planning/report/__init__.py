"""The capacity plan: a report in which every number links to its method and sources.

Start with `compute_answers`, which runs the analyses, and `capacity_plan`, which builds the sections in `chapters/`.
"""

from __future__ import annotations

from meshlab.planning.report.answers import STEPS, Answers, compute_answers
from meshlab.planning.report.build import capacity_plan
from meshlab.planning.report.chapters.signed import Signature
from meshlab.planning.report.document import Figure, Report, Section, Sentence, Source, Table, numbered
from meshlab.planning.report.pages import html, markdown

__all__ = [
    "STEPS",
    "Answers",
    "Figure",
    "Report",
    "Section",
    "Sentence",
    "Signature",
    "Source",
    "Table",
    "capacity_plan",
    "compute_answers",
    "html",
    "markdown",
    "numbered",
]
