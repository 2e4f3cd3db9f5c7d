"""The capacity plan: a report in which every number links to its method and sources.

Start with `compute_answers`, which runs the analyses, and `capacity_plan`, which builds the sections in `chapters/`.
"""

from meshlab.base.reporting.blocks import Sentence, Table
from meshlab.capacity.report.answers import STEPS, Answers, compute_answers
from meshlab.capacity.report.build import Signature, capacity_plan
from meshlab.capacity.report.document import Report, numbered
from meshlab.capacity.report.pages import html, markdown

__all__ = [
    "STEPS",
    "Answers",
    "Report",
    "Sentence",
    "Signature",
    "Table",
    "capacity_plan",
    "compute_answers",
    "html",
    "markdown",
    "numbered",
]
