"""Write an edited design in the layout of the file that it came from, so that the diff shows only the edits."""

from __future__ import annotations

import logging
import os
from contextlib import suppress

from yaml import YAMLError

from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML_LIMITS, read_text
from meshlab.model.spec.load import parse
from meshlab.model.spec.writing.outdated import update_annotations
from meshlab.model.spec.writing.text_edit import CannotEdit, edit_text
from meshlab.model.spec.writing.write import dump, to_saved_document
from meshlab.model.topology import Topology

_LOG = logging.getLogger(__name__)
_MAX_ROUNDS = 3
"""An edit can change a default or uncover a merged value, which the next round corrects."""


def dump_like(topology: Topology, original: str, text: str = "") -> str:
    """Return the spec as an edit of the file `original`, or in the compact layout if that is not a YAML spec.

    `text` is the file's content, if it has been read before.
    """
    if not original.endswith((".yaml", ".yml")):
        return dump(topology, compact=True)
    if not text and os.path.isfile(original):  # noqa: PTH113 - never raises
        with suppress(InputError):
            text = read_text(original, YAML_LIMITS)
    try:
        current = to_saved_document(parse(text, original), pin_versions=True)
    except InputError:
        return dump(topology, compact=True)
    wanted = to_saved_document(topology, pin_versions=True)
    newline = "\r\n" if "\r\n" in text else "\n"
    text = text.replace("\r\n", "\n").removesuffix("\n") + "\n"
    with suppress(CannotEdit, InputError, YAMLError):
        for _ in range(_MAX_ROUNDS):
            text = update_annotations(edit_text(text, current, wanted), current, wanted)
            current = to_saved_document(parse(text, topology.origin), pin_versions=True)
            if current == wanted:
                return text.replace("\n", newline)
    _LOG.warning("The comments and layout of %s could not be kept.", original)
    return dump(topology, compact=True)
