"""Split the text of a YAML mapping or list into entries, and join the edited entries again.

This is where the user's comments are kept. An entry's text is discarded only in `Layout.rewrite` and `Layout.remove`,
and both move the comments in it to lines of their own.

A "gap" is the text before an entry: the separator and any comments. A comment is "generated" if meshlab wrote it, and
otherwise the user's. A flow collection is written with brackets, and a block collection with indentation.
"""

import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import yaml

from meshlab.model.spec.writing import compact
from meshlab.model.spec.writing.comments import Comment, find_comments

MERGE_KEY = "<<"
_GENERAL_COMMENT_PATTERN = re.compile(r"# (All|Each|Every|Both) ")
"""Starts a generated comment that is about more entries than the one below it."""
_COMMA_PATTERN = re.compile(r"^((?:\s|#.*\n)*),")
"""The comma between two flow entries, and what precedes it. A comment can contain other commas."""
_FINAL_COMMENT_PATTERN = re.compile(r",?( +#.*)")
"""The comment on the line of a flow collection's last entry."""


class CannotEdit(Exception):
    """A value has to be written again as a whole."""


@dataclass
class Node:
    """A YAML value and its place in the text. A mapping's `children` alternate between keys and values."""

    event: Any
    start: int
    end: int
    children: list[Node] = field(default_factory=list)
    target: Node | None = None
    """The value that an alias stands for."""

    @property
    def is_flow(self) -> bool:
        return bool(getattr(self.event, "flow_style", False))

    @property
    def is_mapping(self) -> bool:
        return isinstance(self.event, yaml.MappingStartEvent)

    @property
    def is_alias(self) -> bool:
        return isinstance(self.event, yaml.AliasEvent)

    @property
    def keys(self) -> list[str]:
        return [getattr(key.event, "value", "") for key in self.children[::2]]

    @property
    def values(self) -> list[Node]:
        """The values of a mapping, in the order of its `keys`."""
        return self.children[1::2]

    def list_supplied_keys(self) -> set[str]:
        """Return the keys that a mapping gets by merging this alias, mapping or list of them."""
        if self.target:
            return self.target.list_supplied_keys()
        if not self.is_mapping:
            return {key for item in self.children for key in item.list_supplied_keys()}
        keys = set(self.keys) - {MERGE_KEY}
        if MERGE_KEY in self.keys:
            merged = self.values[self.keys.index(MERGE_KEY)]
            keys |= merged.list_supplied_keys()
        return keys


class Entry(NamedTuple):
    """The text of a key with its value, or of a list item, and the separator and comments before it.

    What remains of a removed entry has only comments, and no `text`.
    """

    gap: str
    text: str
    is_new: bool = False


class Source:
    """The text of a spec, with its values, anchors and comments."""

    def __init__(self, text: str) -> None:
        _stream_start, _document_start, *events = yaml.parse(text, Loader=yaml.CSafeLoader)
        self.text = text
        self._anchors: dict[str, Node] = {}
        self.root = next(self._read_nodes(iter(events)))
        self.anchor_names = set(self._anchors)
        self._comments = find_comments(text)
        self._comment_starts = [comment.start for comment in self._comments]

    def list_comments(self, start: int, end: int) -> list[Comment]:
        """Return the comments that start in a span of the text."""
        first, last = bisect_left(self._comment_starts, start), bisect_left(self._comment_starts, end)
        return self._comments[first:last]

    def get_column(self, index: int) -> int:
        return index - self.text.rfind("\n", 0, index) - 1

    def find_dash(self, item: Node) -> int:
        """Return where an item of a block list starts. A comment between its dash and its value can have dashes."""
        dash = self.text.rindex("-", 0, item.start)
        while comments := self.list_comments(dash - self.get_column(dash), dash):
            dash = self.text.rindex("-", 0, comments[0].start)
        return dash

    def _read_nodes(self, events: Iterator[Any], parent: Node | None = None) -> Iterator[Node]:
        for event in events:
            start, end = event.start_mark.index, event.end_mark.index
            if parent and isinstance(event, yaml.CollectionEndEvent):
                parent.end = end
                return
            node = Node(event, start, start + len(self.text[start:end].rstrip()))
            if node.is_alias:
                node.target = self._anchors.get(event.anchor)
            elif event.anchor:
                self._anchors[event.anchor] = node
            if isinstance(event, yaml.CollectionStartEvent):
                node.children = list(self._read_nodes(events, node))
                if not node.is_flow:
                    node.end = self._find_block_end(node, parent)
            yield node

    def _find_block_end(self, node: Node, parent: Node | None) -> int:
        """Return the end of a block's last line. An item of a list includes the comment lines that continue it."""
        end = self.text.index("\n", node.children[-1].end)
        if parent is None or parent.is_mapping or not node.is_mapping:
            return end
        column = self.get_column(node.children[0].start)
        continuation = re.compile(rf"(?:\n {{{column},}}#.*)+").match(self.text, end)
        return continuation.end() if continuation else end


class Layout:
    """The entries of one mapping or list. New entries are formatted in the same style."""

    def __init__(self, source: Source, node: Node) -> None:
        self._source = source
        self._text = source.text
        self._node = node
        if node.is_mapping:
            self.values = node.values
            self._starts = [key.start for key in node.children[::2]]
        else:
            self.values = node.children
            self._starts = [item.start if node.is_flow else source.find_dash(item) for item in self.values]
        self._ends = [
            value.end if node.is_flow else self._text.index("\n", value.end) for value in self.values
        ]
        self._indent = " " * source.get_column(self._starts[0])
        self._separator = ", " if node.is_flow else f"\n{self._indent}"

    def replace_value(self, index: int, text: str) -> Entry:
        """Return an entry with another text for its value."""
        value = self.values[index]
        key = self._text[self._starts[index] : value.start]
        comment = self._text[value.end : self._ends[index]]
        return Entry(self._get_gap(index), key + text + comment)

    def add(self, key: str | None, value: Any) -> Entry:
        """Return a new key with its value or, without `key`, a new list item."""
        indent = None if self._node.is_flow else self._indent
        text = compact.format_member(key, value, indent, self._source.anchor_names)
        return Entry(self._separator, text, is_new=True)

    def rewrite(self, index: int, key: str | None, value: Any, *, keeps_generated_comments: bool) -> Entry:
        """Format an entry again. The comment after it stays on its line, and those inside it move above it."""
        old_value = self.values[index]
        trailing = self._text[old_value.end : self._ends[index]]
        if not keeps_generated_comments and not self._list_user_comments(old_value.end, self._ends[index]):
            trailing = ""
        first_line, newline, other_lines = self.add(key, value).text.partition("\n")
        gap = self._get_gap(index) if keeps_generated_comments else self.get_gap_for_new_value(index)
        for comment in self._list_user_comments(self._starts[index], old_value.end):
            space = "" if gap[-1].isspace() else " "
            gap += f"{space}{comment.text}\n{self._indent}"
        return Entry(gap, first_line + trailing + newline + other_lines)

    def get_gap_for_new_value(self, index: int) -> str:
        """Return the gap before an entry without a generated comment on its old value. A section keeps its heading."""
        comments = self._list_comments_above(index)
        is_generated = bool(comments) and all(comment.is_generated for comment in comments)
        if is_generated and self._indent and not self._node.is_flow:
            return self._separator
        return self._get_gap(index)

    def list_comments_inside(self, index: int) -> list[Comment]:
        """Return the comments from an entry's first line to its last."""
        return self._source.list_comments(self._starts[index], self._ends[index])

    def remove(self, index: int, name: str, discarded: Sequence[Comment] = ()) -> Entry:
        """Return what remains of an entry: the user's comments above it and in it, except those `discarded`."""
        above = self._list_comments_above(index)
        comments = [*above, *self.list_comments_inside(index)]
        lines = [item.text for item in comments if not item.is_generated and item not in discarded]
        if self._node.is_flow:
            return Entry("".join(f"  {line}\n{self._indent}" for line in lines), "")
        if name and (lines or self._follows_user_comment(index)):
            # Otherwise the comments would seem to be about the next entry.
            lines.append(f"# ({name} was removed here)")
        lines += [
            item.text for item in above if item.is_generated and _GENERAL_COMMENT_PATTERN.match(item.text)
        ]
        return Entry("".join(self._separator + line for line in lines), "")

    def join(self, entries: list[Entry]) -> str:
        """Return the text of the collection with these entries."""
        if not any(entry.text for entry in entries):
            raise CannotEdit
        opening = self._text[self._node.start : self._starts[0]]
        closing = self._text[self._ends[-1] : self._node.end]
        final_comment = _FINAL_COMMENT_PATTERN.match(closing) if self._node.is_flow else None
        if final_comment and entries[-1].is_new:
            # The comment is about the old last entry, so the new ones go below it.
            old_indexes = [index for index, entry in enumerate(entries) if not entry.is_new]
            position = old_indexes[-1] + 1 if old_indexes else 0
            comment = Entry(f"{final_comment[1]}\n{self._indent}", "")
            entries = [*entries[:position], comment, *entries[position:]]
            closing = closing[final_comment.end() :]
        parts: list[str] = []
        comments = ""  # of the removed entries since the last part
        for entry in entries:
            if entry.text:
                parts.append(self._merge_gap(comments, entry.gap, is_first=not parts) + entry.text)
                comments = ""
            else:
                comments += entry.gap
        if comments and closing.startswith(","):  # a trailing comma stays on the last entry's line
            comments, closing = f",{comments}", closing.removeprefix(",")
        return opening + "".join(parts) + comments + closing

    def _merge_gap(self, comments: str, gap: str, *, is_first: bool) -> str:
        """Return the gap before an entry, with the `comments` that removed entries have left before it."""
        if not self._node.is_flow:
            return (comments + gap).lstrip() if is_first else comments + gap
        if not comments and not is_first:
            return gap
        merged = comments + _COMMA_PATTERN.sub(r"\1", gap).lstrip()
        if merged.startswith("#"):  # a comment needs a space before it
            merged = f"  {merged}"
        return merged if is_first else f",{merged}"

    def _get_gap(self, index: int) -> str:
        # The comments above the first entry are outside the collection's text, so no edit of it touches them.
        return self._text[self._ends[index - 1] : self._starts[index]] if index else self._separator

    def _list_comments_above(self, index: int) -> list[Comment]:
        return self._source.list_comments(self._ends[index - 1], self._starts[index]) if index else []

    def _follows_user_comment(self, index: int) -> bool:
        """Return whether the line above an entry consists of a comment of the user's."""
        line_end = max(self._text.rfind("\n", 0, self._starts[index]), 0)
        line_start = self._text.rfind("\n", 0, line_end) + 1
        is_comment_line = self._text[line_start:line_end].lstrip().startswith("#")
        return is_comment_line and bool(self._list_user_comments(line_start, line_end))

    def _list_user_comments(self, start: int, end: int) -> list[Comment]:
        return [comment for comment in self._source.list_comments(start, end) if not comment.is_generated]
