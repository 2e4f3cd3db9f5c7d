"""The fault catalogue: the built-in entries of ``data/faults/`` and the user's rules."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from meshlab.base.environment.plugins import load_plugins
from meshlab.base.errors import InputError, Problem
from meshlab.incident.catalogue import patterns
from meshlab.incident.catalogue.interface import LEVELS, PRIORS, FaultDefinition, Signature
from meshlab.incident.catalogue.schema import RuleReader
from meshlab.incident.parse.kinds import KINDS
from meshlab.model.profiles import CHAIN_BY_PROGRAM, CHAINS
from meshlab.model.spec import data_file

GROUPS = ("etcd", "vault", "talos", "kubernetes", "objects", "machines", "network", "chains", "harmless")
"""The built-in files. Among equally specific signatures, the earlier one wins."""
MAX_SIGNATURES = 500
"""The maximum number of signatures in a user's rules."""


@dataclass(frozen=True, eq=False)
class Matcher:
    """A signature with its fault. `role` is ``fault``, ``harmless``, ``recovery`` or ``confirmation``."""

    fault: FaultDefinition
    signature: Signature
    role: str

    def accepts(self, program: str, event: str, level: str, file: str) -> bool:
        """Return whether a record meets the conditions other than the patterns."""
        signature = self.signature
        if (signature.event and event not in signature.event) or program in signature.not_program:
            return False
        if signature.level and level not in LEVELS[LEVELS.index(signature.level) :]:
            return False
        if not signature.program or program in signature.program:
            return True
        if "chain-client" in signature.program and (program in CHAINS or program in CHAIN_BY_PROGRAM):
            return True
        # A user's program is unknown to the parsers, so the path of its log identifies it.
        if not self.fault.group and any(
            name.lower() in f"{program} {file}".lower() for name in signature.program
        ):
            return True
        # If the program is unknown, only a signature with both patterns is specific enough.
        return not program and bool(signature.operation and signature.error)


class Catalogue:
    """Faults and harmless messages, with their signatures compiled on first use."""

    def __init__(self, entries: Mapping[str, FaultDefinition]) -> None:
        self.entries = dict(entries)
        self.faults = {name: fault for name, fault in entries.items() if fault.role != "harmless"}
        self.matchers = sorted(_build_matchers(entries.values()), key=_get_precedence)
        self.events = sorted({event for matcher in self.matchers for event in matcher.signature.event})

    @cached_property
    def prefilters(self) -> list[Any]:
        """Expressions that find candidate lines. User patterns are separate, so they cannot slow built-in ones."""
        groups: dict[bool, list[str]] = {}
        for matcher in (matcher for matcher in self.matchers if not matcher.signature.event):
            groups.setdefault(bool(matcher.fault.group), []).append(
                patterns.get_required_patterns(matcher.signature)[0]
            )
        return [patterns.compile_alternation(dict.fromkeys(group)) for group in groups.values()]

    @cached_property
    def _patterns(self) -> list[str]:
        signatures = [matcher.signature for matcher in self.matchers]
        return sorted(
            {
                text
                for signature in signatures
                for text in (signature.operation, signature.error, signature.unless)
                if text
            }
        )

    @cached_property
    def _pattern_set(self) -> Any:
        return patterns.compile_set(self._patterns)

    @cached_property
    def _matchers_by_hits(self) -> dict[tuple[frozenset[int], str], list[Matcher]]:
        """A cache of candidate matchers, keyed by the indexes of the matching patterns and the event."""
        return {}

    def classify(
        self, text: bytes, program: str = "", event: str = "", level: str = "", file: str = ""
    ) -> list[Matcher]:
        """Return the best fault or harmless matcher for a record, and any recovery or confirmation matchers."""
        key = frozenset(self._pattern_set.Match(text) or ()), event
        if key not in self._matchers_by_hits:
            hits = {self._patterns[index] for index in key[0]}
            self._matchers_by_hits[key] = [
                matcher
                for matcher in self.matchers
                if hits.issuperset(patterns.get_required_patterns(matcher.signature))
                and matcher.signature.unless not in hits
                if not matcher.signature.event or event in matcher.signature.event
            ]
        accepted = [
            matcher for matcher in self._matchers_by_hits[key] if matcher.accepts(program, event, level, file)
        ]
        primary = [matcher for matcher in accepted if matcher.role in ("fault", "harmless")]
        if primary and primary[0].role == "harmless":
            return primary[:1]
        return [*primary[:1], *(matcher for matcher in accepted if matcher not in primary)]

    def is_harmless(self, text: str, program: str = "") -> bool:
        """Return whether a line is a known harmless message."""
        return any(
            matcher.role == "harmless" for matcher in self.classify(patterns.encode_text(text), program)
        )


def _build_matchers(entries: Iterable[FaultDefinition]) -> Iterator[Matcher]:
    for fault in entries:
        role = "harmless" if fault.role == "harmless" else "fault"
        yield from (Matcher(fault, signature, role) for signature in fault.signatures)
        yield from (Matcher(fault, signature, "recovery") for signature in fault.recovery)
        yield from (Matcher(fault, signature, "confirmation") for signature in fault.confirmation)


def _get_precedence(matcher: Matcher) -> tuple[bool, bool, float]:
    """Sort fallbacks last and user rules first; then harmless lines, causes and symptoms."""
    return matcher.signature.fallback, bool(matcher.fault.group), -PRIORS.get(matcher.fault.role, 1.0)


def _load_built_in() -> Catalogue:
    readers = [RuleReader.read(data_file(f"faults/{group}.yaml"), group) for group in GROUPS]
    if problems := [problem for reader in readers for problem in reader.problems]:
        raise InputError(problems)
    return Catalogue({name: fault for reader in readers for name, fault in reader.faults.items()})


BUILT_IN = _load_built_in()
FAULTS = BUILT_IN.faults
"""The built-in faults by id. For a finding use `get_fault_definition`, which also covers user rules."""


def load_catalogue(rules: str | Path | Iterable[str | Path] | None = None) -> Catalogue:
    """Return the built-in catalogue, extended by plug-ins and by the user's rules.

    Parameters
    ----------
    rules
        YAML files, or directories searched for ``*.yaml`` and ``*.yml``.

    Raises
    ------
    InputError
        A rule is invalid or contradicts its own examples. Lists every problem with its file and line.

    Examples
    --------
    >>> load_catalogue().faults["slow-disk"].role
    'cause'
    """
    paths = [rules] if isinstance(rules, (str, Path)) else list(rules or ())
    plugin_paths: list[Path] = []
    for plugin in load_plugins("meshlab.diagnoses", Path):
        if plugin.value is not None:
            try:
                _extend_built_in([*plugin_paths, plugin.value])
                plugin_paths.append(plugin.value)
            except InputError as error:
                plugin.report(error)
    return _extend_built_in([*plugin_paths, *paths])


def _extend_built_in(paths: list[str | Path]) -> Catalogue:
    if not paths:
        return BUILT_IN
    readers: list[RuleReader] = []
    problems: list[Problem] = []
    for file in dict.fromkeys(file for path in paths for file in _list_rule_files(Path(path).expanduser())):
        try:
            readers.append(RuleReader.read(file))
        except InputError as error:
            problems += error.problems
    user_faults = {name: fault for reader in readers for name, fault in reader.faults.items()}
    if (count := len(list(_build_matchers(user_faults.values())))) > MAX_SIGNATURES:
        raise InputError.single(paths[0], f"{count} signatures exceed the limit of {MAX_SIGNATURES}")
    entries = BUILT_IN.entries | user_faults
    origin_by_id = dict.fromkeys(BUILT_IN.entries, "the built-in catalogue")
    for reader in readers:
        reader.verify(KINDS, {*KINDS, *entries, *(entry.kind for entry in entries.values())})
        for name in reader.faults:
            if origin_by_id.setdefault(name, reader.file) != reader.file:
                reader.report(
                    reader.document, name, f"rule {name!r} is already defined in {origin_by_id[name]}"
                )
        problems += reader.problems
    if problems:
        raise InputError(problems)
    for name, fault in user_faults.items():  # consequences are matched by kind
        kinds = (entries[other].kind if other in entries else other for other in fault.leads_to)
        entries[name] = replace(fault, leads_to=tuple(dict.fromkeys(kinds)))
    return Catalogue(entries)


def _list_rule_files(path: Path) -> list[Path]:
    if not path.exists():
        raise InputError.single(path, "no such rule file or directory")
    if not path.is_dir():
        return [path]
    files = sorted(
        file for file in path.iterdir() if file.suffix in (".yaml", ".yml") and file.name[0] != "."
    )
    if not files:
        raise InputError.single(path, "contains no rule files", "add a *.yaml file; see docs/faults.md")
    return files
