"""Import machines from list items, such as ``- master-1: 10.0.0.11 (4 cores)``, and hosts file lines."""

import re
from collections.abc import Iterator
from dataclasses import replace

from meshlab.importers.diagrams.host_lists.tables import assume_worker_roles
from meshlab.importers.diagrams.label_fields import find_addresses, parse_machine_fields
from meshlab.importers.diagrams.names import (
    MachineNames,
    Role,
    detect_role,
    expand_machines,
    parse_hostname,
    parse_machine_names,
    parse_unnumbered_name,
    parse_word_as_name,
    primary_role,
)
from meshlab.importers.partial_spec import PartialComponent, merge_duplicates
from meshlab.model.components import Machine

_ITEM = re.compile(r"(?P<indent>[ \t>]*)(?:[-*+•]|\d{1,3}[.)])[ \t]+(?:\[[ xX]\][ \t]+)?(?P<text>\S.{0,400})")
_ADDRESS = r"(?:\d{1,3}\.){3}\d{1,3}(?:/\d{1,2})?"
_HOSTS_FILE_LINE = re.compile(
    rf"\s*(?P<text>{_ADDRESS}[ \t]+[A-Za-z][\w.-]*(?:[ \t].{{0,200}})?"
    rf"|[A-Za-z][\w.-]*[ \t]*[:=][ \t]*{_ADDRESS}.{{0,200}})"
)
"""A line of a hosts file, or one like ``k8s-master: 10.0.0.2``."""
_LEADING_ADDRESS = re.compile(rf"({_ADDRESS})[\s:=→>–—-]+(.+)")
_SUBJECT_SEPARATOR = re.compile(r"\s*(?::|\s[-–—=→]+>?\s|\(|,|\s@\s|\sat\s|\sis\s)\s*")
_HEADING = re.compile(r"#{1,6}\s+(.*)|\*\*(.{1,80})\*\*:?|(.{1,80}):")
_MARKUP_PATTERN = re.compile(r"`|\*\*|__|<[^>]{1,40}>")
_COUNT_PREFIX = re.compile(r"(?:an? |one |two |three |\d{1,3}\s*[x×*]?\s*)", re.IGNORECASE)
_CLAUSE_SEPARATOR = re.compile(r"[(),;+]|\band\b")
_NUMBER_WORDS = {"one": "1", "two": "2", "three": "3", "a": "1", "an": "1"}
_REQUIREMENTS = re.compile(r"minimum|recommended|require|prereq|example|at least", re.IGNORECASE)
_MAX_NAME_WORDS = 5
_PARENTHESIZED_HOSTNAME = re.compile(r"(.+?)\s*\(([a-z][\w.-]*\d)\)", re.IGNORECASE)
_NON_CLUSTER_HEADING = re.compile(
    r"load[- ]?balanc|haproxy|proxies|monitor|storage|database|bastion|ansible", re.IGNORECASE
)


def parse_host_lists(prose: str, file: str) -> tuple[PartialComponent, ...]:
    """Return the machines of all lists. Unnamed ones are kept only for roles without a named machine."""
    machines = assume_worker_roles(list(_scan_lists(prose, file)))
    named_roles = {
        machine.get("role") for machine in machines if machine.has_explicit_name and machine.get("role")
    }
    unnamed = [machine for machine in machines if not machine.has_explicit_name]
    if named_roles:
        unnamed = [machine for machine in unnamed if machine.get("role") not in named_roles]
    elif all(re.search(r"[a-z]$", machine.name) for machine in unnamed):
        unnamed = []  # "Master node: it runs the API server" explains Kubernetes, and lists no machine
    return merge_duplicates(
        machine for machine in machines if machine.has_explicit_name or machine in unnamed
    )


def _scan_lists(prose: str, file: str) -> Iterator[PartialComponent]:
    heading = ""
    parent_items = [(-1, "")]
    for line_number, line in enumerate(prose.split("\n"), 1):
        item = _ITEM.fullmatch(line) or _HOSTS_FILE_LINE.fullmatch(line)
        if not item:
            if match := _HEADING.fullmatch(line.strip()):
                heading = next(filter(None, match.groups()), "")
                parent_items = [(-1, "")]
            continue
        indent = len(item["indent"]) if "indent" in item.re.groupindex else 0
        text = _MARKUP_PATTERN.sub("", item["text"]).strip()
        parent_items = [entry for entry in parent_items if entry[0] < indent] or [(-1, "")]
        context = [entry for _, entry in reversed(parent_items)] + [heading]
        parent_items.append((indent, text))
        if not any(_REQUIREMENTS.search(entry) for entry in (text, *context)):
            yield from _parse_item(text, context, f"{file}:{line_number}")


def _parse_item(text: str, context: list[str], where: str) -> Iterator[PartialComponent]:
    address_match = _LEADING_ADDRESS.fullmatch(text)
    subject, description = _split_item(address_match[2] if address_match else text)
    machine_fields = parse_machine_fields(text)
    machine_names = _parse_subject(subject, has_address="address" in machine_fields)
    if machine_names is None and _COUNT_PREFIX.match(subject):  # "5 servers (3 masters, 2 workers)"
        for clause in _CLAUSE_SEPARATOR.split(text):
            if entry := _parse_subject(clause.strip(), has_address=False):
                yield from (
                    PartialComponent(Machine, name, {"role": entry.role}, where, has_explicit_name=False)
                    for name in entry.names
                )
    nearest_context = next((entry for entry in context if entry), "")
    if machine_names is None or (
        _NON_CLUSTER_HEADING.search(f"{subject} {nearest_context}") and not machine_names.role
    ):
        return
    roles = (primary_role(entry) for entry in (description, *(entry for entry in context if entry)))
    role: Role = machine_names.role or next(filter(None, roles), "")
    if not role and not machine_fields:
        return
    addresses = find_addresses(text)
    if machine_names.count_unknown and len(addresses) > 1:  # "nodes: 10.0.0.7 10.0.0.8"
        stem = machine_names.names[0].removesuffix("s")
        for i, address in enumerate(addresses, 1):
            yield from expand_machines([f"{stem}-{i}"], role, {"address": address}, where, is_named=False)
        return
    if len(addresses) > 1:
        machine_fields.pop("address", None)
    yield from expand_machines(
        machine_names.names, role, machine_fields, where, is_named=not machine_names.from_count
    )


def _split_item(text: str) -> tuple[str, str]:
    """Split an item into its subject and description. A hostname may follow a role in parentheses."""
    if (match := _PARENTHESIZED_HOSTNAME.match(text)) and (role := detect_role(match[1])):
        return match[2], f"{role} {text[match.end() :]}"
    match = _SUBJECT_SEPARATOR.search(text)
    return (text[: match.start()], text[match.end() :]) if match else (text, "")


def _parse_subject(subject: str, *, has_address: bool) -> MachineNames | None:
    """Parse the machines in an item's subject. Any word is a hostname if the item has an address."""
    if len(subject.split()) > _MAX_NAME_WORDS:
        return None
    if count := _COUNT_PREFIX.match(subject):
        count_word = count[0].strip().lower()
        machine_names = parse_machine_names(
            f"{_NUMBER_WORDS.get(count_word, count_word)} {subject[count.end() :]}"
        )
        return machine_names if machine_names and machine_names.from_count and machine_names.role else None
    machine_names = parse_machine_names(subject)
    if machine_names:
        return None if machine_names.from_count and not machine_names.role else machine_names
    unnumbered_name = parse_unnumbered_name(
        re.sub(r"^(?:kubernetes|k[38]s)\s+", "", subject, flags=re.IGNORECASE)
    )
    if (
        unnumbered_name
        and not _NON_CLUSTER_HEADING.search(subject)
        and (has_address or (unnumbered_name.role and not unnumbered_name.count_unknown))
    ):
        return unnumbered_name if has_address else replace(unnumbered_name, from_count=True)
    word = subject.split(" ")[0]
    name = parse_word_as_name(word) if has_address or parse_hostname(subject) else ""
    return MachineNames((name,), detect_role(word)) if name else None
