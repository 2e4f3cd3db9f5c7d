"""Import machines from list items, such as ``- master-1: 10.0.0.11 (4 cores)``, and hosts file lines."""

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
_BRACKETS = re.compile(r"(.+?)\s*\(([a-z][\w.-]*\d)\)", re.IGNORECASE)
_BESIDE = re.compile(
    r"load[- ]?balanc|haproxy|proxies|monitor|storage|database|bastion|ansible", re.IGNORECASE
)


def items(words: str, file: str) -> tuple[Part, ...]:
    """Return the machines of all lists. Unnamed ones are kept only for roles without a named machine."""
    machines = with_nodes(list(_found(words, file)))
    named_roles = {part.get("role") for part in machines if part.named and part.get("role")}
    unnamed = [part for part in machines if not part.named]
    if named_roles:
        unnamed = [part for part in unnamed if part.get("role") not in named_roles]
    elif all(re.search(r"[a-z]$", part.name) for part in unnamed):
        unnamed = []  # "Master node: it runs the API server" explains Kubernetes, and lists no machine
    return united(part for part in machines if part.named or part in unnamed)


def _found(words: str, file: str) -> Iterator[Part]:
    heading = ""
    above = [(-1, "")]
    for number, line in enumerate(words.split("\n"), 1):
        item = _ITEM.fullmatch(line) or _HOSTS.fullmatch(line)
        if not item:
            if match := _HEADING.fullmatch(line.strip()):
                heading = next(filter(None, match.groups()), "")
                above = [(-1, "")]
            continue
        indent = len(item["indent"]) if "indent" in item.re.groupindex else 0
        text = _MARKS.sub("", item["text"]).strip()
        above = [entry for entry in above if entry[0] < indent] or [(-1, "")]
        context = [entry for _, entry in reversed(above)] + [heading]
        above.append((indent, text))
        if not any(_NEEDS.search(entry) for entry in (text, *context)):
            yield from _machines(text, context, f"{file}:{number}")


def _machines(text: str, around: list[str], where: str) -> Iterator[Part]:
    first = _FIRST.fullmatch(text)
    head, rest = _parted(first[2] if first else text)
    facts = machine_facts(text)
    named = _named(head, addressed="address" in facts)
    if named is None and _COUNTED.match(head):  # "5 servers (3 masters, 2 workers)"
        for entry in filter(None, (_named(piece.strip(), addressed=False) for piece in _PIECES.split(text))):
            yield from (Part(Machine, name, {"role": entry.role}, where, named=False) for name in entry.names)
    nearest_context = next((entry for entry in around if entry), "")
    if named is None or (_BESIDE.search(f"{head} {nearest_context}") and not named.role):
        return
    roles = (first_role(entry) for entry in (rest, *(entry for entry in around if entry)))
    role: Role = named.role or next(filter(None, roles), "")
    if not role and not facts:
        return
    known = addresses(text)
    if named.several and len(known) > 1:  # "nodes: 10.0.0.7 10.0.0.8"
        stem = named.names[0].removesuffix("s")
        for i, address in enumerate(known, 1):
            fields = {"address": address, **({"role": role} if role else {})}
            yield Part(Machine, f"{stem}-{i}", fields, where, named=False)
        return
    if len(named.names) > 1 or len(known) > 1:
        facts.pop("address", None)
    for name in named.names:
        yield Part(
            Machine, name, {**({"role": role} if role else {}), **facts}, where, named=not named.counted
        )


def _parted(text: str) -> tuple[str, str]:
    """Split an item into its subject and description. A hostname may follow a role in parentheses."""
    if (match := _BRACKETS.match(text)) and (role := role_of(match[1])):
        return match[2], f"{role} {text[match.end() :]}"
    match = _HEAD.search(text)
    return (text[: match.start()], text[match.end() :]) if match else (text, "")


def _named(head: str, *, addressed: bool) -> Named | None:
    """Parse the machines in an item's subject. Any word is a hostname if the item has an address."""
    if len(head.split()) > _MOST_WORDS:
        return None
    if count := _COUNTED.match(head):
        count_word = count[0].strip().lower()
        named = machines_named(f"{_WORDS.get(count_word, count_word)} {head[count.end() :]}")
        return named if named and named.counted and named.role else None
    named = machines_named(head)
    if named:
        return None if named.counted and not named.role else named
    plain = unnumbered(re.sub(r"^(?:kubernetes|k[38]s)\s+", "", head, flags=re.IGNORECASE))
    if plain and not _BESIDE.search(head) and (addressed or (plain.role and not plain.several)):
        return plain if addressed else replace(plain, counted=True)
    word = re.fullmatch(r"[A-Za-z][\w.-]*", head.split(" ")[0]) if addressed or host_like(head) else None
    return Named((host_like(word[0]) or word[0].lower(),), role_of(word[0])) if word else None
