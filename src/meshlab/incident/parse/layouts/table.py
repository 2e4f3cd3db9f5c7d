"""The layouts of records that take several lines, in the order in which a line is offered to them."""

from __future__ import annotations

from meshlab.incident.parse.layouts.descriptions import begin_description
from meshlab.incident.parse.layouts.documents import begin_document
from meshlab.incident.parse.layouts.forms import begin_form
from meshlab.incident.parse.layouts.interface import Begin
from meshlab.incident.parse.layouts.journal_export import begin_entry
from meshlab.incident.parse.layouts.tables import begin_box, begin_columns, begin_narrow
from meshlab.incident.parse.layouts.two_lines import begin_two_lines
from meshlab.incident.parse.layouts.yaml_documents import begin_documents

LAYOUTS: tuple[Begin, ...] = (
    begin_document,
    begin_box,
    begin_form,
    begin_two_lines,
    begin_narrow,
    begin_columns,
    begin_description,
    begin_entry,
    begin_documents,
)
