"""Delete the comments, and rename the anchors, that `meshlab init` wrote and that an edit has made untrue.

A comment's meaning is unknown, so names decide. A sentence is deleted if it names something that has left the spec, or
has left the machine in whose entry it stands. The user's comments and anchors are not touched.
"""

import itertools
import re
from collections.abc import Iterable, Mapping
from typing import Any

import yaml

from meshlab.model.data_files import data_file
from meshlab.model.profiles import CHAINS
from meshlab.model.spec.writing.comments import Comment, find_comments, read_examples
from meshlab.model.spec.writing.renames import Entry, iter_named_entries

_NAMING_KEYS = ("name", "role", "region", "instance-type", "chain-network")
_PARAGRAPH_PATTERN = re.compile(r"(?m)^# [A-Z].*\n(?:# .*\n)*#\n")
_ANCHOR_PATTERN = re.compile(r"&([\w-]+)")


def _list_words(entry: Entry) -> set[str]:
    """Return the words by which a comment could refer to an entry."""
    words = {str(entry.get(key, "")) for key in _NAMING_KEYS}
    _, _, image_with_tag = entry.get("image", "").rpartition("/")
    image_name, _, _ = image_with_tag.partition(":")
    words.add(image_name)
    if "machines" in entry and entry.get("role") not in (None, "vault"):
        words.add(entry.get("chain-network", "mainnet"))
    return words - {""}


def _list_words_by_entry(spec: Entry) -> dict[str, set[str]]:
    """Return the words that describe each entry. Those of a machine include its place and workloads."""
    words = {entry["name"]: _list_words(entry) for _, entry in iter_named_entries(spec)}
    for machine in spec["machines"]:
        words[machine["name"]].add(machine.get("zone") or machine["site"])
    for workload in spec.get("workloads", ()):
        for machine in workload.get("machines", ()):
            words[machine] |= words[workload["name"]]
    return words


def update_annotations(text: str, old: Entry, new: Entry, renames: Mapping[str, str]) -> str:
    """Return the text of `new`, which was edited from that of `old`, without outdated comments and anchors."""
    before, after = _list_words_by_entry(old), _list_words_by_entry(new)
    if before == after:
        return text
    gone = set().union(*before.values()) - set().union(*after.values())  # from the whole spec
    old_words = {renames.get(name, name): words for name, words in before.items()}
    lost = {name: words - after[name] for name, words in old_words.items() if name in after}  # by entry
    text = _rename_anchors(text, gone, lost)
    comments = find_comments(text)
    generated = [comment for comment in comments if comment.is_generated]
    claims = _list_uncertain_claims(old, new, renames)
    outdated = {comment for comment in generated if comment.text.rstrip() in claims}
    owners = _find_owners(text)
    for sentence in _group_sentences(text, generated):
        line = text.count("\n", 0, sentence[0].start)
        owner = owners.get(line, "")
        if _mentions(sentence, gone | lost.get(owner, set())):
            outdated.update(sentence)
    return _delete_comments(text, [*outdated, *_list_spare_separators(comments, outdated)])


def _list_uncertain_claims(old: Entry, new: Entry, renames: Mapping[str, str]) -> list[str]:
    """Return what may no longer hold of a bundled example's first paragraph, which describes the whole design."""
    before, after = _describe_structure(old, renames), _describe_structure(new, {})
    if before == after:
        return []
    claims = _read_first_paragraph("reference")
    *redundancy_claims, site_claim = _read_first_paragraph("hardened")
    # Removing a whole chain or an idle worker leaves the rest as redundant as it was.
    removed_roles = {role for role, *_ in before - after}
    is_as_redundant = after <= before and removed_roles <= {"worker", *CHAINS}
    if not is_as_redundant:
        claims += redundancy_claims
    worker_sites = {machine.get("site") for machine in new["machines"] if machine["role"] == "worker"}
    if len(worker_sites) != 1 or None in worker_sites:
        claims.append(site_claim)
    return claims


def _read_first_paragraph(example: str) -> list[str]:
    paragraph = _PARAGRAPH_PATTERN.search(data_file(f"{example}.yaml").read_text(encoding="utf-8"))
    return paragraph[0].splitlines()[:-1] if paragraph else []  # without the separator


def _describe_structure(spec: Entry, renames: Mapping[str, str]) -> set[tuple[str, ...]]:
    """Return the role, the name and the location of each machine, workload and uplink, under the new names."""
    structure = set()
    for section, entry in iter_named_entries(spec):
        if section in ("machines", "workloads", "uplinks"):
            names = [entry["name"], entry.get("zone") or entry.get("site", ""), *entry.get("machines", ())]
            structure.add((entry.get("role", section), *(renames.get(name, name) for name in names)))
    return structure


def _find_owners(text: str) -> dict[int, str]:
    """Return the name of the list entry that each line belongs to, including the comments above the entry."""
    lines = text.split("\n")
    owners: dict[int, str] = {}
    for _, section in yaml.compose(text, Loader=yaml.CSafeLoader).value:
        if not isinstance(section, yaml.SequenceNode):
            continue
        for entry in section.value:
            if not isinstance(entry, yaml.MappingNode):
                continue
            name = next((value.value for key, value in entry.value if key.value == "name"), "")
            start, end = entry.start_mark.line, entry.end_mark.line
            if entry.flow_style:  # A flow mapping ends on its last line, and a block after it.
                end += 1
            while lines[start - 1].lstrip().startswith("#"):
                start -= 1
            while lines[end - 1].lstrip()[:1] in ("#", ""):
                end -= 1
            owners |= dict.fromkeys(range(start, end), name)
    return owners


def _rename_anchors(text: str, gone: set[str], lost: Mapping[str, set[str]]) -> str:
    """Name a generated anchor after its entry if its old name has a word that is `gone`, or that the entry `lost`."""
    owners = _find_owners(text)
    tokens: list[Any] = [
        token
        for token in yaml.scan(text, Loader=yaml.CSafeLoader)
        if isinstance(token, yaml.AnchorToken | yaml.AliasToken)
    ]
    names = {token.value: token.value for token in tokens}
    generated_names = set(_ANCHOR_PATTERN.findall("".join(read_examples())))
    for token in tokens:
        if not isinstance(token, yaml.AnchorToken) or token.value not in generated_names:
            continue
        owner = owners.get(token.start_mark.line, "")
        parts = f"-{token.value.lower().replace('_', '-')}-"
        words = gone | lost.get(owner, set())
        if any(f"-{word.lower()}-" in parts for word in words):
            stem = owner.replace(".", "-") or "shared"
            choices = itertools.chain([stem], (f"{stem}-{number}" for number in itertools.count(2)))
            del names[token.value]
            names[token.value] = next(name for name in choices if name not in names.values())
    for token in reversed(tokens):
        text = text[: token.start_mark.index + 1] + names[token.value] + text[token.end_mark.index :]
    return text


def _group_sentences(text: str, comments: list[Comment]) -> list[list[Comment]]:
    """Group the comments of consecutive lines that form one sentence."""
    sentences: list[list[Comment]] = []
    for comment in comments:
        previous = sentences[-1][-1] if sentences else None
        if previous and _is_continued(text, previous, comment):
            sentences[-1].append(comment)
        else:
            sentences.append([comment])
    return sentences


def _is_continued(text: str, first: Comment, second: Comment) -> bool:
    between = text[first.start + len(first.text) : second.start]
    is_adjacent = between.strip(" ") == "\n"
    return is_adjacent and _stands_alone(text, first) and not first.text.rstrip().endswith(".")


def _stands_alone(text: str, comment: Comment) -> bool:
    line_start = text.rfind("\n", 0, comment.start) + 1
    return not text[line_start : comment.start].strip()


def _mentions(sentence: list[Comment], words: set[str]) -> bool:
    content = " ".join(comment.text for comment in sentence)
    return any(re.search(rf"(?<![\w-]){re.escape(word)}(?![\w-])", content, re.IGNORECASE) for word in words)


def _list_spare_separators(comments: list[Comment], outdated: set[Comment]) -> list[Comment]:
    """Return each bare ``#`` that ends a paragraph of which nothing remains."""
    separators = []
    paragraph: set[Comment] = set()
    for comment in comments:
        if comment.text != "#":
            paragraph.add(comment)
            continue
        if paragraph and paragraph <= outdated:
            separators.append(comment)
        paragraph = set()
    return separators


def _delete_comments(text: str, comments: Iterable[Comment]) -> str:
    for comment in sorted(comments, reverse=True):
        before, after = text[: comment.start].rstrip(" \t"), text[comment.start + len(comment.text) :]
        text = before + (after.removeprefix("\n") if _stands_alone(text, comment) else after)
    return text
