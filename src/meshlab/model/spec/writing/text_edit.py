"""Apply the difference between two spec documents to the text of a spec, and leave the other text as it is.

ruamel.yaml's round trip cannot do this. It stores a comment with the value before it, so removing a list item deletes
the comment above the next one. It also drops the comments inside flow collections.

The editor walks the YAML nodes together with their `old` and `new` values. Each mapping or list is split into entries
by a `Layout`, which keeps, adds, removes or rewrites one entry, and joins them again. Where a value cannot be edited in
place, `CannotEdit` rises to the enclosing entry, which is then formatted again as a whole.

YAML merges need care, because a change to an anchor's mapping reaches every mapping that merges it. ``<<: *a`` takes
values from elsewhere. ``<<: &a {...}`` defines "shared" values in place, for its own mapping and later ones.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from difflib import SequenceMatcher
from itertools import zip_longest
from typing import Any, NamedTuple

from pydantic import ValidationError

from meshlab.model.spec.schemas.cluster import LinkSpec, MachineSpec, SiteSpec
from meshlab.model.spec.schemas.workloads import ApplicationSpec, WorkloadSpec
from meshlab.model.spec.writing import compact
from meshlab.model.spec.writing.comments import Comment
from meshlab.model.spec.writing.renames import iter_named_entries
from meshlab.model.spec.writing.text_layout import MERGE_KEY, CannotEdit, Entry, Layout, Node, Source

_ABSENT: Any = object()
_ENTRY_SCHEMAS = (MachineSpec, LinkSpec, SiteSpec, ApplicationSpec, WorkloadSpec)


class EditedText(NamedTuple):
    """The new text of a spec, and the comments that went with the entries that were removed from it."""

    text: str
    removed_comments: list[str]


def edit_text(text: str, old: dict[str, Any], new: dict[str, Any], renames: Mapping[str, str]) -> EditedText:
    """Change the text of the document `old` to `new`. The caller must parse the result to confirm it."""
    source = Source(text)
    editor = _Editor(source, renames, {entry["name"] for _, entry in iter_named_entries(new)})
    edited = text[: source.root.start] + editor.edit(source.root, old, new) + text[source.root.end :]
    return EditedText(edited, [comment.text for comment in editor.removed_comments])


def _get_name(item: Any) -> str:
    """Return the name of a component or a link, and an empty string for any other list item."""
    if not isinstance(item, dict):
        return ""
    return str(item.get("name") or "--".join(item.get("between", ())))


def _identify(item: Any, renames: Mapping[str, str]) -> str:
    """Return what a list item has in common with its edited form."""
    identity = item
    if _get_name(item):
        identity = item.get("name") or item["between"]
    names = []
    for name in identity if isinstance(identity, list) else [identity]:
        if isinstance(name, str) and name in renames:
            names.append(renames[name])
        elif name in renames.values():  # it was removed, and another component has taken its name
            names.append(f"former {name}")
        else:
            names.append(name)
    return repr(names)


def _align(before: list[str], after: list[str], new: list[Any]) -> Iterator[tuple[int, Any]]:
    """Pair each old index with its item in `new`, by their identities. One side is absent if it has no partner."""
    matcher = SequenceMatcher(None, before, after, autojunk=False)
    for tag, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        indexes, items = range(old_start, old_end), new[new_start:new_end]
        if tag == "replace" and _get_name(items[0]):
            # Another component must not inherit the comments and the anchor.
            items = [*(_ABSENT for _ in indexes), *items]
        yield from zip_longest(indexes, items, fillvalue=_ABSENT)


class _Editor:
    """Edits nodes in document order, so that an alias can tell what happened to its anchor."""

    def __init__(self, source: Source, renames: Mapping[str, str], new_names: set[str]) -> None:
        self.removed_comments: set[Comment] = set()
        self._source = source
        self._text = source.text
        self._renames = renames
        self._new_names = new_names
        self._anchor_values: dict[str, tuple[Any, Any]] = {}
        """The old and the new value of each anchor that has been visited."""
        self._removed_anchors: set[str] = set()
        self._siblings: dict[int, list[Any]] = {}
        """The new items of the list that a node is in, by the node's start."""

    def edit(self, node: Node, old: Any, new: Any) -> str:
        """Return the new text of a node, or raise `CannotEdit`."""
        if node.is_alias:
            before, after = self._resolve(node)
            if before != after:  # The alias already has the anchor's new value.
                old = after
        elif node.event.anchor:
            self._anchor_values[node.event.anchor] = (old, new)
        if node.children and type(old) is type(new):
            if node.is_mapping and isinstance(old, dict):
                return self._edit_mapping(node, old, new)
            if not node.is_mapping and isinstance(old, list) and len(old) == len(node.children):
                return self._edit_list(node, old, new)
        if old != new:
            raise CannotEdit
        return self._text[node.start : node.end]

    def _resolve(self, alias: Node) -> tuple[Any, Any]:
        if alias.event.anchor in self._removed_anchors:
            raise CannotEdit
        return self._anchor_values.get(alias.event.anchor, ({}, {}))

    def _remove(self, node: Node) -> None:
        if node.event.anchor and not node.is_alias:
            self._removed_anchors.add(node.event.anchor)
        for child in node.children:
            self._remove(child)

    def _edit_mapping(self, node: Node, old: dict[str, Any], new: dict[str, Any]) -> str:
        layout = Layout(self._source, node)
        names = node.keys
        merged_keys = node.values[names.index(MERGE_KEY)].list_supplied_keys() if MERGE_KEY in names else ()
        inherited = dict(old)  # The values that keys without a line of their own have after the edit
        entries = []
        for index, (name, value) in enumerate(zip(node.keys, layout.values, strict=True)):
            if name == MERGE_KEY and value.is_mapping:
                changes = self._find_shared_changes(node, value, old, new)
                entries.append(layout.replace_value(index, self._edit_shared(value, old, changes)))
                inherited |= changes
            elif name == MERGE_KEY and not self._can_keep_merge(value, old, new):
                if node.is_flow:  # all its keys would not fit on its line
                    raise CannotEdit
                entries.append(layout.remove(index, ""))
                names.remove(MERGE_KEY)
                inherited = {}
            elif name == MERGE_KEY:
                inherited |= self._find_merged_changes(value)
                entries.append(layout.replace_value(index, self._text[value.start : value.end]))
            elif name in old and name not in new:
                uncovers_merged_value = name in merged_keys and inherited.get(name) is not None
                if uncovers_merged_value and (default := _find_default(new, name)) is not _ABSENT:
                    entries.append(self._edit_entry(layout, index, name, old[name], default))
                else:
                    entries.append(self._remove_key(layout, index, name, old[name]))
            else:
                entries.append(self._edit_entry(layout, index, name, old.get(name), new.get(name)))
        for name in new | inherited:
            if name in names or inherited.get(name) == new.get(name):
                continue
            if name in new:
                entries.append(layout.add(name, new[name]))
            elif MERGE_KEY in names:
                cancelling = _find_cancelling_value(new, name, inherited[name])
                if cancelling is _ABSENT:
                    raise CannotEdit
                entries.append(layout.add(name, cancelling))
        return layout.join(entries)

    def _can_keep_merge(self, merged: Node, old: dict[str, Any], new: dict[str, Any]) -> bool:
        """A merge must go if its anchor has, or if it supplies an unwanted value that no override can undo."""
        if any(alias.event.anchor in self._removed_anchors for alias in merged.children or [merged]):
            return False
        # The old value of a key that the mapping overrides has the same type as the merged one.
        supplied = {key: old.get(key) for key in merged.list_supplied_keys()}
        supplied |= self._find_merged_changes(merged)
        unwanted = {key: value for key, value in supplied.items() if key not in new and value is not None}
        return all(_find_cancelling_value(new, key, value) is not _ABSENT for key, value in unwanted.items())

    def _find_merged_changes(self, merged: Node) -> dict[str, Any]:
        """Return the values that have changed in the anchors of ``<<: *a`` or ``<<: [*a, *b]``; None if removed."""
        changes: dict[str, Any] = {}
        for alias in reversed(merged.children or [merged]):  # the first anchor takes precedence
            before, after = self._resolve(alias)
            changes |= {key: after.get(key) for key in before | after if before.get(key) != after.get(key)}
        return changes

    def _remove_key(self, layout: Layout, index: int, key: str, old: Any) -> Entry:
        """Remove a key. Its comments stay, unless they are inside a component that is removed with it."""
        value = layout.values[index]
        self._remove(value)
        discarded = []
        if self._is_removed_component(old):
            discarded = layout.list_comments_inside(index)
        elif value.children and isinstance(old, list) and len(old) == len(value.children):
            items = Layout(self._source, value)
            for position, item in enumerate(old):
                if self._is_removed_component(item):
                    discarded += items.list_comments_inside(position)
        self.removed_comments.update(discarded)
        return layout.remove(index, key, discarded)

    def _is_removed_component(self, item: Any) -> bool:
        """A component can also move to another section, such as from `applications` to `workloads`."""
        name = _get_name(item)
        return bool(name) and self._renames.get(name, name) not in self._new_names

    def _find_shared_changes(
        self, owner: Node, shared: Node, old: dict[str, Any], new: dict[str, Any]
    ) -> dict[str, Any]:
        """Return the new values for ``<<: &anchor {...}``: those that are renamed, or that no entry has any more."""
        siblings = self._siblings.get(owner.start, [new])
        changes = {}
        for name, value in zip(shared.keys, shared.values, strict=True):
            text = getattr(value.event, "value", "")
            if name in ("site", "zone", "host") and text in self._renames:
                changes[name] = self._renames[text]
            elif name in old and name in new and name not in owner.keys:
                mappings = (sibling for sibling in siblings if isinstance(sibling, dict))
                is_old_value_in_use = any(mapping.get(name) == old[name] for mapping in mappings)
                if not is_old_value_in_use:
                    changes[name] = new[name]
        return changes

    def _edit_shared(self, node: Node, old: dict[str, Any], changes: dict[str, Any]) -> str:
        if not changes:
            return self._text[node.start : node.end]
        if node.event.anchor:
            self._anchor_values[node.event.anchor] = ({}, changes)
        layout = Layout(self._source, node)
        entries = []
        for index, (name, value) in enumerate(zip(node.keys, layout.values, strict=True)):
            if name in changes:
                before = getattr(value.event, "value", old.get(name))
                entries.append(self._edit_entry(layout, index, name, before, changes[name]))
            else:
                entries.append(layout.replace_value(index, self._text[value.start : value.end]))
        return layout.join(entries)

    def _edit_list(self, node: Node, old: list[Any], new: list[Any]) -> str:
        items = node.children
        layout = Layout(self._source, node)
        before = [_identify(item, self._renames) for item in old]
        after = [_identify(item, {}) for item in new]
        has_only_removals = set(after) <= set(before)
        templates: dict[str, dict[str, Any]] = {}
        entries = []
        for index, item in _align(before, after, new):
            if index is _ABSENT:
                entries.append(layout.add(None, compact.merge_with_anchor(item, templates)))
            elif item is _ABSENT:
                self._remove(items[index])
                # An item that has lost its place may have moved. One without a name may also have been edited.
                name = _get_name(old[index])
                is_gone = self._is_removed_component(old[index]) if name else has_only_removals
                is_removed = is_gone and before[index] not in after
                discarded = self._list_own_comments(layout, index) if is_removed else []
                self.removed_comments.update(discarded)
                entries.append(layout.remove(index, name or "an item", discarded))
            else:
                self._siblings[items[index].start] = new
                entries.append(self._edit_entry(layout, index, None, old[index], item))
                anchor = items[index].event.anchor
                if anchor and anchor not in self._removed_anchors and isinstance(item, dict):
                    templates[anchor] = item
        return layout.join(entries)

    def _list_own_comments(self, layout: Layout, index: int) -> list[Comment]:
        """Return the comments in a list item. Those in ``<<: &anchor {...}`` are about other items too."""
        comments = layout.list_comments_inside(index)
        item = layout.values[index]
        if item.is_mapping and MERGE_KEY in item.keys:
            shared = Layout(self._source, item)
            position = item.keys.index(MERGE_KEY)
            if shared.values[position].is_mapping:
                kept = shared.list_comments_inside(position)
                comments = [comment for comment in comments if comment not in kept]
        return comments

    def _edit_entry(self, layout: Layout, index: int, key: str | None, old: Any, new: Any) -> Entry:
        node = layout.values[index]
        try:
            entry = layout.replace_value(index, self.edit(node, old, new))
        except CannotEdit:
            self._remove(node)
            # A generated comment on a single value explains that value, so it does not apply to another.
            is_renamed = isinstance(old, str) and self._renames.get(old) == new
            still_applies = is_renamed or isinstance(old, dict | list)
            return layout.rewrite(index, key, new, keeps_generated_comments=still_applies)
        is_no_longer_plural = isinstance(old, list) and len(old) > 1 and len(new) == 1
        return Entry(layout.get_gap_for_new_value(index), entry.text) if is_no_longer_plural else entry


def _find_cancelling_value(entry: dict[str, Any], key: str, inherited: Any) -> Any:
    """Return the value that undoes a merged one, or `_ABSENT`. YAML cannot remove a merged key."""
    if isinstance(inherited, bool):
        return not inherited
    if isinstance(inherited, dict | list):
        return type(inherited)()
    return _find_default(entry, key)


def _find_default(entry: dict[str, Any], key: str) -> Any:
    """Return a value that the entry's schema reads as if `key` were omitted, or `_ABSENT`."""
    for schema in _ENTRY_SCHEMAS:
        field = schema.model_fields.get(key.replace("-", "_"))
        if field is None or not isinstance(field.default, str | int | float | None):
            continue
        # Zero can stand for an unknown amount, which the loader rejects if it is stated.
        if field.default == 0:
            continue
        with suppress(ValidationError):
            stated = schema.model_validate(entry | {key: field.default})
            if vars(stated) == vars(schema.model_validate(entry)):
                return field.default
    return _ABSENT
