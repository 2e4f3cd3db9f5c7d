"""Machines that a list in the words names: ``- master-1: 10.0.0.11 (4 cores)``, or a line of a hosts file."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace

from meshlab.importers.diagrams.facts import addresses, machine_facts
from meshlab.importers.diagrams.host_lists.tables import with_nodes
from meshlab.importers.diagrams.names import (
    Named,
    Role,
    first_role,
    host_like,
    machines_named,
    role_of,
    unnumbered,
)
from meshlab.importers.partial_spec import Part, united
from meshlab.model.components import Machine

_ITEM = re.compile(r"(?P<indent>[ \t>]*)(?:[-*+•]|\d{1,3}[.)])[ \t]+(?:\[[ xX]\][ \t]+)?(?P<text>\S.{0,400})")
_ADDRESS = r"(?:\d{1,3}\.){3}\d{1,3}(?:/\d{1,2})?"
_HOSTS = re.compile(
    rf"\s*(?P<text>{_ADDRESS}[ \t]+[A-Za-z][\w.-]*(?:[ \t].{{0,200}})?"
    rf"|[A-Za-z][\w.-]*[ \t]*[:=][ \t]*{_ADDRESS}.{{0,200}})"
)
"""A line of a hosts file, or one like ``k8s-master: 10.0.0.2``."""
_FIRST = re.compile(rf"({_ADDRESS})[\s:=→>–—-]+(.+)")
_HEAD = re.compile(r"\s*(?::|\s[-–—=→]+>?\s|\(|,|\s@\s|\sat\s|\sis\s)\s*")
_HEADING = re.compile(r"#{1,6}\s+(.*)|\*\*(.{1,80})\*\*:?|(.{1,80}):")
_MARKS = re.compile(r"`|\*\*|__|<[^>]{1,40}>")
_COUNTED = re.compile(r"(?:an? |one |two |three |\d{1,3}\s*[x×*]?\s*)", re.IGNORECASE)
_PIECES = re.compile(r"[(),;+]|\band\b")
_WORDS = {"one": "1", "two": "2", "three": "3", "a": "1", "an": "1"}
_NEEDS = re.compile(r"minimum|recommended|require|prereq|example|at least", re.IGNORECASE)
_MOST_WORDS = 5
"""Words before an item's colon, in what is still a name."""
_BRACKETS = re.compile(r"(.+?)\s*\(([a-z][\w.-]*\d)\)", re.IGNORECASE)
_BESIDE = re.compile(
    r"load[- ]?balanc|haproxy|proxies|monitor|storage|database|bastion|ansible", re.IGNORECASE
)
"""What machines of another trade are listed under."""


def items(words: str, file: str) -> tuple[Part, ...]:
    """Gives the machines of all lists; those that are only counted, or called after their role, where none is named."""
    found = with_nodes(list(_found(words, file)))
    named = {part.get("role") for part in found if part.named and part.get("role")}
    plain = [part for part in found if not part.named]
    if named:
        plain = [part for part in plain if part.get("role") not in named]
    elif all(re.search(r"[a-z]$", part.name) for part in plain):
        plain = []  # "Master node: it runs the API server" explains Kubernetes, and lists no machine
    return united(part for part in found if part.named or part in plain)


def _found(words: str, file: str) -> Iterator[Part]:
    heading = ""
    above = [(-1, "")]
    for number, line in enumerate(words.split("\n"), 1):
        item = _ITEM.fullmatch(line) or _HOSTS.fullmatch(line)
        if not item:
            if found := _HEADING.fullmatch(line.strip()):
                heading = next(filter(None, found.groups()), "")
                above = [(-1, "")]
            continue
        indent = len(item["indent"]) if "indent" in item.re.groupindex else 0
        text = _MARKS.sub("", item["text"]).strip()
        above = [one for one in above if one[0] < indent] or [(-1, "")]
        around = [one for _, one in reversed(above)] + [heading]
        above.append((indent, text))
        if not any(_NEEDS.search(one) for one in (text, *around)):
            yield from _machines(text, around, f"{file}:{number}")


def _machines(text: str, around: list[str], where: str) -> Iterator[Part]:
    first = _FIRST.fullmatch(text)
    head, rest = _parted(first[2] if first else text)
    facts = machine_facts(text)
    named = _named(head, addressed="address" in facts)
    if named is None and _COUNTED.match(head):  # "5 servers (3 masters, 2 workers)"
        for one in filter(None, (_named(piece.strip(), addressed=False) for piece in _PIECES.split(text))):
            yield from (Part(Machine, name, {"role": one.role}, where, named=False) for name in one.names)
    beside = next((one for one in around if one), "")
    if named is None or (_BESIDE.search(f"{head} {beside}") and not named.role):
        return
    told = (first_role(one) for one in (rest, *(one for one in around if one)))
    role: Role = named.role or next(filter(None, told), "")
    if not role and not facts:
        return
    known = addresses(text)
    if named.several and len(known) > 1:  # "nodes: 10.0.0.7 10.0.0.8"
        stem = named.names[0].removesuffix("s")
        for i, address in enumerate(known, 1):
            said = {"address": address, **({"role": role} if role else {})}
            yield Part(Machine, f"{stem}-{i}", said, where, named=False)
        return
    if len(named.names) > 1 or len(known) > 1:
        facts.pop("address", None)
    for name in named.names:
        yield Part(
            Machine, name, {**({"role": role} if role else {}), **facts}, where, named=not named.counted
        )


def _parted(text: str) -> tuple[str, str]:
    """What an item is about, and what it says of it; a host's name may stand in brackets behind its role."""
    if (found := _BRACKETS.match(text)) and (role := role_of(found[1])):
        return found[2], f"{role} {text[found.end() :]}"
    found = _HEAD.search(text)
    return (text[: found.start()], text[found.end() :]) if found else (text, "")


def _named(head: str, *, addressed: bool) -> Named | None:
    """The machines that an item is about; a single word is a host where an address stands beside it."""
    if len(head.split()) > _MOST_WORDS:
        return None
    if count := _COUNTED.match(head):
        many = count[0].strip().lower()
        named = machines_named(f"{_WORDS.get(many, many)} {head[count.end() :]}")
        return named if named and named.counted and named.role else None
    named = machines_named(head)
    if named:
        return None if named.counted and not named.role else named
    plain = unnumbered(re.sub(r"^(?:kubernetes|k[38]s)\s+", "", head, flags=re.IGNORECASE))
    if plain and not _BESIDE.search(head) and (addressed or (plain.role and not plain.several)):
        return plain if addressed else replace(plain, counted=True)
    word = re.fullmatch(r"[A-Za-z][\w.-]*", head.split(" ")[0]) if addressed or host_like(head) else None
    return Named((host_like(word[0]) or word[0].lower(),), role_of(word[0])) if word else None
