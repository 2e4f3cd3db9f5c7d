"""Apply the difference between two spec documents to the text of a spec, and leave the other text as it is.

A YAML library's round trip would reflow the whole file, so only the text of changed values is replaced.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from itertools import zip_longest
from typing import Any, NamedTuple

import yaml

from meshlab.model.spec.writing import compact
from meshlab.model.spec.writing.outdated import find_renames

_ABSENT: Any = object()
_MERGE_KEY = "<<"
_GENERAL_COMMENT_PATTERN = re.compile(r"\s*# (All|Each|Every|Both) ")
"""Starts a comment that is about more entries than the one below it."""


class CannotEdit(Exception):
    """A value has to be written again as a whole."""


@dataclass
class _Node:
    """A YAML value and its place in the text. A mapping's `children` alternate between keys and values."""

    event: Any
    start: int
    end: int
    children: list[_Node] = field(default_factory=list)

    @property
    def is_flow(self) -> bool:
        return bool(getattr(self.event, "flow_style", False))

    @property
    def keys(self) -> list[str]:
        return [getattr(key.event, "value", "") for key in self.children[::2]]

    @property
    def is_alias(self) -> bool:
        return isinstance(self.event, yaml.AliasEvent)


class _Entry(NamedTuple):
    """The text of a key with its value, or of a list item, and the separator and comments before it."""

    gap: str
    text: str


def edit_text(text: str, old: dict[str, Any], new: dict[str, Any]) -> str:
    """Return the text of the document `old`, changed to `new`. The caller must parse the result to confirm it."""
    try:
        events = list(yaml.parse(text, Loader=yaml.CSafeLoader))
    except yaml.YAMLError:
        raise CannotEdit from None
    root = next(_read_nodes(iter(events[2:]), text))  # after the starts of the stream and the document
    editor = _Editor(text, {getattr(event, "anchor", "") for event in events}, find_renames(old, new))
    return text[: root.start] + editor.edit(root, old, new) + text[root.end :]


def _read_nodes(events: Iterator[Any], text: str, parent: _Node | None = None) -> Iterator[_Node]:
    for event in events:
        start, end = event.start_mark.index, event.end_mark.index
        if parent and isinstance(event, yaml.CollectionEndEvent):
            parent.end = end
            return
        node = _Node(event, start, start + len(text[start:end].rstrip()))
        if isinstance(event, yaml.CollectionStartEvent):
            node.children = list(_read_nodes(events, text, node))
            if not node.is_flow:
                node.end = text.index("\n", node.children[-1].end)
        yield node


def _identify(item: Any, renames: dict[str, str]) -> str:
    identity = item.get("name") or item.get("between") or item if isinstance(item, dict) else item
    names = identity if isinstance(identity, list) else [identity]
    return repr([renames.get(name, name) if isinstance(name, str) else name for name in names])


def _align(old: list[Any], new: list[Any], renames: dict[str, str]) -> Iterator[tuple[int, Any]]:
    """Pair each index of `old` with its item in `new`. One side is absent for an added or removed item."""
    before, after = [_identify(item, renames) for item in old], [_identify(item, {}) for item in new]
    matcher = SequenceMatcher(None, before, after, autojunk=False)
    for tag, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        indexes, items = range(old_start, old_end), new[new_start:new_end]
        if tag == "replace" and isinstance(items[0], dict) and "name" in items[0]:
            # Another component must not inherit the comments and the anchor.
            items = [*(_ABSENT for _ in indexes), *items]
        yield from zip_longest(indexes, items, fillvalue=_ABSENT)


class _Editor:
    """Edits nodes in document order, so that an alias can tell what happened to its anchor."""

    def __init__(self, text: str, anchor_names: set[str], renames: dict[str, str]) -> None:
        self._text = text
        self._renames = renames
        self._anchor_names = anchor_names
        self._anchor_values: dict[str, tuple[Any, Any]] = {}
        self._removed_anchors: set[str] = set()
        self._siblings: dict[int, list[Any]] = {}
        """The new items of the list that a node is in, by the node's start."""

    def edit(self, node: _Node, old: Any, new: Any) -> str:
        """Return the new text of a node, or raise `CannotEdit`."""
        if node.is_alias:
            before, after = self._resolve(node)
            old = old if before == after else after
        elif node.event.anchor:
            self._anchor_values[node.event.anchor] = (old, new)
        is_mapping = isinstance(node.event, yaml.MappingStartEvent)
        if node.children and type(old) is type(new):
            if is_mapping and isinstance(old, dict):
                return self._edit_mapping(node, old, new)
            if not is_mapping and isinstance(old, list) and len(old) == len(node.children):
                return self._edit_list(node, old, new)
        if old != new:
            raise CannotEdit
        return self._text[node.start : node.end]

    def _resolve(self, alias: _Node) -> tuple[Any, Any]:
        if alias.event.anchor in self._removed_anchors:
            raise CannotEdit
        return self._anchor_values.get(alias.event.anchor, ({}, {}))

    def _remove(self, node: _Node) -> None:
        if node.event.anchor and not node.is_alias:
            self._removed_anchors.add(node.event.anchor)
        for child in node.children:
            self._remove(child)

    def _edit_mapping(self, node: _Node, old: dict[str, Any], new: dict[str, Any]) -> str:
        keys, values = node.children[::2], node.children[1::2]
        names = node.keys
        layout = _Layout(self._text, node, [key.start for key in keys], values, self._anchor_names)
        inherited = dict(old)
        entries = []
        for index, (name, value) in enumerate(zip(names, values, strict=True)):
            if name == _MERGE_KEY and isinstance(value.event, yaml.MappingStartEvent):
                changes = self._find_shared_changes(node, value, old, new)
                entries.append(layout.replace_value(index, self._edit_shared(value, old, changes)))
                inherited |= changes
                continue
            if name == _MERGE_KEY:
                before, after = self._resolve(value)
                inherited |= {
                    key: after.get(key) for key in before | after if before.get(key) != after.get(key)
                }
            if name in old and name not in new:
                self._remove(value)
            else:
                entries.append(self._edit_entry(layout, index, name, old.get(name), new.get(name)))
        for name in new | inherited:
            if name in names or inherited.get(name) == new.get(name):
                continue
            if name in new:
                entries.append(layout.add(name, new[name]))
            elif _MERGE_KEY in names:
                entries.append(layout.add(name, _get_cancelling_value(inherited[name])))
        return layout.join(entries)

    def _find_shared_changes(
        self, owner: _Node, shared: _Node, old: dict[str, Any], new: dict[str, Any]
    ) -> dict[str, Any]:
        """Return the new values for ``<<: &anchor {...}``: those that are renamed, or that no entry has any more."""
        siblings = self._siblings.get(owner.start, [new])
        changes = {}
        for name, value in zip(shared.keys, shared.children[1::2], strict=True):
            text = getattr(value.event, "value", "")
            if name in ("site", "zone", "host") and text in self._renames:
                changes[name] = self._renames[text]
            elif (
                name in old
                and name in new
                and name not in owner.keys
                and all(sibling.get(name) != old[name] for sibling in siblings if isinstance(sibling, dict))
            ):
                changes[name] = new[name]
        return changes

    def _edit_shared(self, node: _Node, old: dict[str, Any], changes: dict[str, Any]) -> str:
        if not changes:
            return self._text[node.start : node.end]
        if node.event.anchor:
            self._anchor_values[node.event.anchor] = ({}, changes)
        values = node.children[1::2]
        layout = _Layout(
            self._text, node, [key.start for key in node.children[::2]], values, self._anchor_names
        )
        entries = []
        for index, (name, value) in enumerate(zip(node.keys, values, strict=True)):
            if name in changes:
                before = getattr(value.event, "value", old.get(name))
                entries.append(self._edit_entry(layout, index, name, before, changes[name]))
            else:
                entries.append(layout.replace_value(index, self._text[value.start : value.end]))
        return layout.join(entries)

    def _edit_list(self, node: _Node, old: list[Any], new: list[Any]) -> str:
        items = node.children
        starts = [item.start if node.is_flow else self._text.rindex("-", 0, item.start) for item in items]
        layout = _Layout(self._text, node, starts, items, self._anchor_names)
        templates: dict[str, dict[str, Any]] = {}
        entries = []
        for index, item in _align(old, new, self._renames):
            if index is _ABSENT:
                entries.append(layout.add(None, compact.merge_with_anchor(item, templates)))
            elif item is _ABSENT:
                self._remove(items[index])
                layout.pass_on_general_comment(index)
            else:
                self._siblings[items[index].start] = new
                entries.append(self._edit_entry(layout, index, None, old[index], item))
                anchor = items[index].event.anchor
                if anchor and anchor not in self._removed_anchors and isinstance(item, dict):
                    templates[anchor] = item
        return layout.join(entries)

    def _edit_entry(self, layout: _Layout, index: int, key: str | None, old: Any, new: Any) -> _Entry:
        node = layout.values[index]
        if key == _MERGE_KEY:
            return layout.replace_value(index, self._text[node.start : node.end])
        try:
            entry = layout.replace_value(index, self.edit(node, old, new))
        except CannotEdit:
            self._remove(node)
            # A comment on a single value explains that value, so it does not apply to another.
            is_renamed = isinstance(old, str) and self._renames.get(old) == new
            return layout.rewrite(index, key, new, keeps_comments=is_renamed or isinstance(old, dict | list))
        is_no_longer_plural = isinstance(old, list) and len(old) > 1 and len(new) == 1
        return layout.drop_leading_comment(entry) if is_no_longer_plural else entry


def _get_cancelling_value(inherited: Any) -> Any:
    """Return the value that undoes a merged one. YAML cannot remove a merged key."""
    if isinstance(inherited, bool):
        return not inherited
    if isinstance(inherited, dict | list):
        return type(inherited)()
    raise CannotEdit


class _Layout:
    """Splits the text of a mapping or list into entries, and formats new entries in the same style."""

    def __init__(
        self, text: str, node: _Node, starts: list[int], values: list[_Node], anchors: set[str]
    ) -> None:
        self.values = values
        self._text = text
        self._node = node
        self._anchors = anchors
        self._starts = starts
        self._ends = [value.end if node.is_flow else text.index("\n", value.end) for value in values]
        self._indent = " " * (starts[0] - text.rfind("\n", 0, starts[0]) - 1)
        self._separator = ", " if node.is_flow else f"\n{self._indent}"
        self._passed_comments: dict[int, str] = {}

    def _get_gap(self, index: int) -> str:
        gap = self._text[self._ends[index - 1] : self._starts[index]] if index else self._separator
        return self._passed_comments.get(index, "") + gap

    def pass_on_general_comment(self, index: int) -> None:
        """Move the comment above a removed entry to the next one, if it is about that one too."""
        gap = self._passed_comments.get(index) or self._get_gap(index)
        if not self._node.is_flow and _GENERAL_COMMENT_PATTERN.match(gap):
            self._passed_comments[index + 1] = gap.rstrip()

    def replace_value(self, index: int, text: str) -> _Entry:
        value = self.values[index]
        key = self._text[self._starts[index] : value.start]
        comment = self._text[value.end : self._ends[index]]
        return _Entry(self._get_gap(index), key + text + comment)

    def rewrite(self, index: int, key: str | None, value: Any, *, keeps_comments: bool) -> _Entry:
        if not keeps_comments:
            return self.drop_leading_comment(_Entry(self._get_gap(index), self.add(key, value).text))
        first_line, newline, other_lines = self.add(key, value).text.partition("\n")
        comment = self._text[self.values[index].end : self._ends[index]]
        return _Entry(self._get_gap(index), first_line + comment + newline + other_lines)

    def drop_leading_comment(self, entry: _Entry) -> _Entry:
        """Remove the comment above an entry, unless it heads a section of the spec."""
        has_own_comment = "#" in entry.gap and self._indent and not self._node.is_flow
        return _Entry(self._separator, entry.text) if has_own_comment else entry

    def add(self, key: str | None, value: Any) -> _Entry:
        indent = None if self._node.is_flow else self._indent
        return _Entry(self._separator, compact.format_member(key, value, indent, self._anchors))

    def join(self, entries: list[_Entry]) -> str:
        if not entries:
            raise CannotEdit
        body = "".join(entry.gap + entry.text for entry in entries).lstrip(", \n")
        return (
            self._text[self._node.start : self._starts[0]]
            + body
            + self._text[self._ends[-1] : self._node.end]
        )
