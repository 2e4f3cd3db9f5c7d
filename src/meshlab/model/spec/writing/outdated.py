"""Update the comments and anchors of an edited spec that refer to what it no longer has.

A comment's meaning is unknown, so names decide. A comment follows a rename. A sentence is deleted if it names something
that has left the spec, or has left the machine in whose entry it stands.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Mapping
from typing import Any

import yaml

from meshlab.model.data_files import data_file
from meshlab.model.profiles import CHAINS

Entry = dict[str, Any]

_NAMING_KEYS = ("name", "role", "region", "instance-type", "chain-network")
_IDENTIFYING_KEYS = ("address", "network", "subnet", "machines")
_COMMENT_PATTERN = re.compile(r"(?m)(?:^[ \t]*|(?<=\S)[ \t]+)#.*")
_PARAGRAPH_PATTERN = re.compile(r"(?m)^# [A-Z].*\n(?:# .*\n)*#\n")
_SENTENCE_END_PATTERN = re.compile(r"[.!?#]\s*$|^\s*#\s*(- |[\w-]+:)")
"""Also matches YAML that is commented out, which is judged line by line."""


def find_renames(old: Entry, new: Entry) -> dict[str, str]:
    """Return the new name of each entry that has lost its name, but is recognisable by its other values."""
    before, after = ({entry["name"]: (key, entry) for key, entry in _iter_named(spec)} for spec in (old, new))
    added = {name: item for name, item in after.items() if name not in before}
    renames = {old["name"]: new["name"]} if old["name"] != new["name"] else {}
    for name, (section, entry) in before.items():
        if name in after:
            continue
        matches = (
            other["name"] for key, other in added.values() if key == section and _is_same(entry, other)
        )
        if match := next(matches, None):
            renames[name] = match
            del added[match]
    return renames


def _is_same(old: Entry, new: Entry) -> bool:
    if old.get("role") != new.get("role"):
        return False
    shares_identity = any(old.get(key) and old[key] == new.get(key) for key in _IDENTIFYING_KEYS)
    return shares_identity or old | {"name": new["name"]} == new


def _iter_named(parent: Entry) -> Iterator[tuple[str, Entry]]:
    for key, value in parent.items():
        for entry in value if isinstance(value, list) else [value]:
            if isinstance(entry, dict) and "name" in entry:
                yield key, entry
                if key == "sites":
                    yield from _iter_named(entry)


def _list_words(entry: Entry) -> set[str]:
    words = {str(entry.get(key, "")) for key in _NAMING_KEYS}
    words.add(entry.get("image", "").rpartition("/")[2].partition(":")[0])
    if "machines" in entry and entry.get("role") not in (None, "vault"):
        words.add(entry.get("chain-network", "mainnet"))
    return words - {""}


def _list_words_by_entry(spec: Entry) -> dict[str, set[str]]:
    """Return the words that describe each entry. Those of a machine include its place and workloads."""
    words = {entry["name"]: _list_words(entry) for _, entry in _iter_named(spec)}
    for machine in spec["machines"]:
        words[machine["name"]].add(machine.get("zone") or machine["site"])
    for workload in spec.get("workloads", ()):
        for machine in workload.get("machines", ()):
            words[machine] |= words[workload["name"]]
    return words


def update_annotations(text: str, old: Entry, new: Entry) -> str:
    """Return the text of `new`, which was edited from that of `old`, without outdated comments and anchors."""
    before, after = _list_words_by_entry(old), _list_words_by_entry(new)
    if before == after:
        return text
    gone = set().union(*before.values()) - set().union(*after.values())
    renames = find_renames(old, new)
    text = _drop_example_claims(text, old, new, renames)
    lost = {renames.get(name, name): words for name, words in before.items()}
    lost = {name: words - after[name] for name, words in lost.items() if name in after}
    text = _rename_anchors(text, gone, lost)
    return _update_comments(text, gone, lost, {name: renames[name] for name in renames.keys() & gone})


def _drop_example_claims(text: str, old: Entry, new: Entry, renames: Mapping[str, str]) -> str:
    """Delete what may no longer hold of a bundled example's first paragraph, which describes the whole design."""
    before, after = _describe_structure(old, renames), _describe_structure(new, {})
    if before == after:
        return text
    text = text.replace(_read_first_paragraph("reference"), "", 1)
    *redundancy_claims, site_claim, separator = _read_first_paragraph("hardened").splitlines(keepends=True)
    # Removing a whole chain or an idle worker leaves the rest as redundant as it was.
    is_as_redundant = after <= before and all(role in ("worker", *CHAINS) for role, *_ in before - after)
    claims = [] if is_as_redundant else redundancy_claims
    worker_sites = {machine.get("site") for machine in new["machines"] if machine["role"] == "worker"}
    if len(worker_sites) != 1 or None in worker_sites:
        claims.append(site_claim)
    shortened = text
    for claim in claims:
        shortened = shortened.replace(claim, "", 1)
    return text if shortened == text else shortened.removeprefix(separator)


def _read_first_paragraph(example: str) -> str:
    paragraph = _PARAGRAPH_PATTERN.search(data_file(f"{example}.yaml").read_text(encoding="utf-8"))
    return paragraph[0] if paragraph else ""


def _describe_structure(spec: Entry, renames: Mapping[str, str]) -> set[tuple[str, ...]]:
    """Return the role, the name and the location of each machine, workload and uplink, under the new names."""
    structure = set()
    for section, entry in _iter_named(spec):
        if section in ("machines", "workloads", "uplinks"):
            names = [entry["name"], entry.get("zone") or entry.get("site", ""), *entry.get("machines", ())]
            structure.add((entry.get("role", section), *(renames.get(name, name) for name in names)))
    return structure


def _find_owners(text: str) -> dict[int, str]:
    """Return the name of the list entry that each line belongs to, including the comments above the entry."""
    lines = text.split("\n")
    owners: dict[int, str] = {}
    for _, section in yaml.compose(text, Loader=yaml.CSafeLoader).value:
        for entry in section.value if isinstance(section, yaml.SequenceNode) else ():
            if isinstance(entry, yaml.MappingNode):
                name = next((value.value for key, value in entry.value if key.value == "name"), "")
                start, end = entry.start_mark.line, entry.end_mark.line + bool(entry.flow_style)
                while lines[start - 1].lstrip().startswith("#"):
                    start -= 1
                while lines[end - 1].lstrip()[:1] in ("#", ""):
                    end -= 1
                owners |= dict.fromkeys(range(start, end), name)
    return owners


def _rename_anchors(text: str, gone: set[str], lost: Mapping[str, set[str]]) -> str:
    owners = _find_owners(text)
    tokens: list[Any] = [
        token
        for token in yaml.scan(text, Loader=yaml.CSafeLoader)
        if isinstance(token, yaml.AnchorToken | yaml.AliasToken)
    ]
    names = {token.value: token.value for token in tokens}
    for token in tokens:
        owner = owners.get(token.start_mark.line, "")
        parts = f"-{token.value.lower().replace('_', '-')}-"
        words = gone | lost.get(owner, set())
        if isinstance(token, yaml.AnchorToken) and any(f"-{word.lower()}-" in parts for word in words):
            stem = owner.replace(".", "-") or "shared"
            choices = itertools.chain([stem], (f"{stem}-{number}" for number in itertools.count(2)))
            del names[token.value]
            names[token.value] = next(name for name in choices if name not in names.values())
    for token in reversed(tokens):
        text = text[: token.start_mark.index + 1] + names[token.value] + text[token.end_mark.index :]
    return text


def _find_comments(text: str) -> dict[int, int]:
    """Return the column at which the comment of each line starts, with the space before it."""
    characters = list(text)
    for token in yaml.scan(text, Loader=yaml.CSafeLoader):
        if isinstance(token, yaml.ScalarToken):  # a `#` inside a value starts no comment
            span = slice(token.start_mark.index, token.end_mark.index)
            characters[span] = text[span].replace("#", "x")
    matches = map(_COMMENT_PATTERN.search, "".join(characters).split("\n"))
    return {number: match.start() for number, match in enumerate(matches) if match}


def _update_comments(
    text: str, gone: set[str], lost: Mapping[str, set[str]], renames: Mapping[str, str]
) -> str:
    owners, columns = _find_owners(text), _find_comments(text)
    lines = dict(enumerate(text.split("\n")))
    sentences: list[list[int]] = []
    for number, column in columns.items():
        comment = lines[number][column:]
        for old, new in renames.items():
            comment = re.sub(_build_word_pattern(old), new, comment)
        lines[number] = lines[number][:column] + comment
        follows_comment = column == 0 and columns.get(number - 1) == 0
        if not follows_comment or _SENTENCE_END_PATTERN.search(lines[number - 1]):
            sentences.append([])
        sentences[-1].append(number)
    for numbers in sentences:
        sentence = " ".join(lines[number][columns[number] :] for number in numbers)
        words = gone | lost.get(owners.get(numbers[0], ""), set())
        if any(re.search(_build_word_pattern(word), sentence, re.IGNORECASE) for word in words):
            for number in numbers:
                lines[number] = lines[number][: columns[number]]
                if not lines[number]:
                    del lines[number]
    return "\n".join(lines.values())


def _build_word_pattern(word: str) -> str:
    return rf"(?<![\w-]){re.escape(word)}(?![\w-])"
