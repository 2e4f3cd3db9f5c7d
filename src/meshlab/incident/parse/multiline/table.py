"""The registry of multi-line layouts, in the order in which they are tried."""

from meshlab.incident.parse.multiline.descriptions import begin_description
from meshlab.incident.parse.multiline.documents import begin_json
from meshlab.incident.parse.multiline.forms import begin_form
from meshlab.incident.parse.multiline.interface import BlockFactory
from meshlab.incident.parse.multiline.journal_export import begin_journal_entry
from meshlab.incident.parse.multiline.tables import begin_aligned_table, begin_box_table, begin_compact_table
from meshlab.incident.parse.multiline.two_lines import begin_two_lines
from meshlab.incident.parse.multiline.yaml_documents import begin_yaml

LAYOUTS: tuple[BlockFactory, ...] = (
    begin_json,
    begin_box_table,
    begin_form,
    begin_two_lines,
    begin_compact_table,
    begin_aligned_table,
    begin_description,
    begin_journal_entry,
    begin_yaml,
)
