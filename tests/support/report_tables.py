"""Look up the tables of a capacity report."""

from __future__ import annotations

from meshlab.base.reporting.blocks import Table, to_plain_text
from meshlab.capacity.report.document import Report


def find_table(report: Report, prefix: str) -> Table:
    """Return the first table whose caption starts with `prefix`."""
    blocks = (block for section in report.sections for block in section.blocks)
    tables = (block for block in blocks if isinstance(block, Table))
    return next(table for table in tables if to_plain_text(table.caption).startswith(prefix))
