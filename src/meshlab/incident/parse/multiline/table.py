"""The registry of multi-line layouts, in the order in which they are tried."""

from __future__ import annotations

from meshlab.incident.parse.multiline.descriptions import begin_description
from meshlab.incident.parse.multiline.documents import begin_document
from meshlab.incident.parse.multiline.forms import begin_form
from meshlab.incident.parse.multiline.interface import Begin
from meshlab.incident.parse.multiline.journal_export import begin_entry
from meshlab.incident.parse.multiline.tables import begin_box, begin_columns, begin_narrow
from meshlab.incident.parse.multiline.two_lines import begin_two_lines
from meshlab.incident.parse.multiline.yaml_documents import begin_documents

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
