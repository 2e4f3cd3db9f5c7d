"""Show the changes of an edit or a save to a spec. A notebook stores them, so possible secrets are hidden."""

from __future__ import annotations

import difflib
from collections.abc import Iterator
from html import escape

import yaml

from meshlab.base.masking.text import mask_text
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Topology
from meshlab.provision.plan.changes import Change
from meshlab.provision.run.spec_edits import compare_specs

_PRIVATE_KEYS = ("patches", "args", "consensus-args", "initial-data")
_STYLE = "max-height:240px;overflow:auto;white-space:pre-wrap;word-break:normal;font:12px/1.3 monospace"
_BACKGROUNDS = {"+": "rgba(0,160,0,.15)", "-": "rgba(220,0,0,.15)"}


def describe_edit(before: Topology, after: Topology) -> list[str]:
    """Return a line for each component that differs. Those with the same differences share one."""
    phrases: dict[str, list[str]] = {}
    for change in compare_specs(before, after):
        phrases.setdefault(change.component, []).append(_describe_change(change))
    components: dict[str, list[str]] = {}
    for component, texts in phrases.items():
        components.setdefault("; ".join(texts), []).append(component)
    return [f"{join_truncated(names)}: {text}" for text, names in components.items()]


def _describe_change(change: Change) -> str:
    if change.action == "edit":
        return f"{change.field} {change.before or 'not set'} → {change.after or 'not set'}"
    if not change.field:
        return "added" if change.action == "add" else "removed"
    if change.action == "add":
        return f"{change.after} added to {change.field}"
    return f"{change.before} removed from {change.field}"


def render_difference(old: str, new: str) -> str:
    """Return the changed lines of a spec as HTML, with the lines around them."""
    hidden: dict[str, int] = {}
    before, after = (_hide_private_values(text, hidden).splitlines() for text in (old, new))
    lines = list(difflib.unified_diff(before, after, n=2, lineterm=""))[2:]  # after the file names
    rows = (
        f'<span style="background:{_BACKGROUNDS.get(line[0], "none")}">{escape(mask_text(line))}</span>\n'
        for line in lines
    )
    return f'<pre class="meshlab-difference" tabindex="0" style="{_STYLE}">{"".join(rows)}</pre>'


def _hide_private_values(text: str, numbers: dict[str, int]) -> str:
    """Replace each private value by a number, which shows whether it has changed."""
    text = text.removeprefix("\ufeff")  # libyaml's positions do not count a byte order mark
    spans = set(_iter_private_spans(yaml.compose(text, Loader=yaml.CSafeLoader), is_private=False))
    for start, end in sorted(spans, reverse=True):
        value = text[start:end].rstrip()
        text = f"{text[:start]}(hidden {numbers.setdefault(value, len(numbers) + 1)}){text[start + len(value) :]}"
    return text


def _iter_private_spans(node: yaml.Node | None, is_private: bool) -> Iterator[tuple[int, int]]:
    if isinstance(node, yaml.MappingNode):
        for key, value in node.value:
            yield from _iter_private_spans(value, is_private or key.value in _PRIVATE_KEYS)
    elif isinstance(node, yaml.SequenceNode):
        for item in node.value:
            yield from _iter_private_spans(item, is_private)
    elif node and is_private:
        yield node.start_mark.index, node.end_mark.index
