"""Write an edited design in the layout of the text that it came from, so that the diff shows only the edits."""

import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from yaml import YAMLError

from meshlab.base.errors import InputError
from meshlab.model.spec.load import parse
from meshlab.model.spec.writing.comments import list_user_comments
from meshlab.model.spec.writing.outdated import update_annotations
from meshlab.model.spec.writing.renames import find_renames
from meshlab.model.spec.writing.text_edit import edit_text
from meshlab.model.spec.writing.text_layout import CannotEdit
from meshlab.model.spec.writing.write import dump, to_saved_document
from meshlab.model.topology import Topology

_MAX_ROUNDS = 3
"""An edit can change a default or uncover a merged value, which the next round corrects."""
_BYTE_ORDER_MARK = "\ufeff"
_NEWLINE_PATTERN = re.compile(r"\r\n?|\n")
_MOVED_COMMENTS_HEADING = "# Comments from before meshlab formatted this file again:"


class RewrittenSpec(NamedTuple):
    """The new text of a spec. If its layout was not kept, the user's comments are at its end."""

    text: str
    keeps_layout: bool


def dump_like(topology: Topology, text: str, file: str, renames: Mapping[str, str]) -> RewrittenSpec:
    """Return the spec as an edit of `text`, with its byte order mark and line endings.

    `file` is where `text` was read, and `renames` has the new names of components that are known to be renamed.
    """
    mark = _BYTE_ORDER_MARK if text.startswith(_BYTE_ORDER_MARK) else ""
    line_endings = Counter(_NEWLINE_PATTERN.findall(text))
    newline = max(line_endings, key=line_endings.__getitem__, default="\n")
    # libyaml's positions do not count the mark, and the editor looks for line feeds.
    text = _NEWLINE_PATTERN.sub("\n", text.removeprefix(mark)).removesuffix("\n") + "\n"
    try:
        edited, keeps_layout = _edit(topology, text, file, renames), True
    except CannotEdit, InputError, YAMLError:
        edited, keeps_layout = _dump_with_comments(topology, text), False
    return RewrittenSpec(mark + edited.replace("\n", newline), keeps_layout)


def _edit(topology: Topology, text: str, file: str, known_renames: Mapping[str, str]) -> str:
    saved = parse(text, file)
    # A version that the file states stays stated.
    stated = set(topology.versions.unstated).difference(saved.versions.unstated)
    versions = topology.versions.state(**{key: getattr(topology.versions, key) for key in stated})
    current = to_saved_document(saved)
    wanted = to_saved_document(replace(topology, versions=versions))
    required_comments = Counter(list_user_comments(text))
    for _ in range(_MAX_ROUNDS):
        renames = find_renames(current, wanted, known_renames)
        known_renames = {}  # the first round applies them
        edited = edit_text(text, current, wanted, renames)
        required_comments -= Counter(edited.removed_comments)
        text = update_annotations(edited.text, current, wanted, renames)
        current = to_saved_document(parse(text, topology.origin))
        if current == wanted and required_comments <= Counter(list_user_comments(text)):
            return text
    raise CannotEdit


def _dump_with_comments(topology: Topology, old_text: str) -> str:
    text = dump(topology, compact=True)
    with suppress(YAMLError):  # libyaml rejects a few texts that `parse` accepts
        if comments := list_user_comments(old_text):
            text += "\n".join(["", _MOVED_COMMENTS_HEADING, *comments, ""])
    return text
