"""A YAML document that tracks which keys were read, so that unused keys can be reported.

Messages never include values, because these files contain private keys and tokens.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, Clock, List, Map, parse_yaml_documents
from meshlab.model.parsing.problems import without_values

Keys = tuple[str | int, ...]
_PLACEHOLDER = re.compile(r"\$\{|\{\{")
"""A value that another tool puts in later: ``${domain}``, ``{{ .Domain }}``."""

_ENCRYPTED = "ENC[AES256_GCM,"
"""The prefix of a SOPS-encrypted value."""

_VARIABLE = re.compile(r"\$\{(\w+)\}")


class Document:
    """A YAML mapping with the line number of each key.

    `file` is the name used in messages. `before` is the line offset of a text embedded in another document,
    such as a patch. `named` is the prefix of key paths in messages. `clock` enforces the read timeout.
    """

    def __init__(
        self, data: Any, file: str, before: int = 0, named: str = "", clock: Clock | None = None
    ) -> None:
        self.data = data if isinstance(data, Map) else Map()
        self.filled: Mapping[str, str] = {}
        """Known values of ``${name}`` placeholders."""
        self.file = file
        self.before = before
        self.named = named
        self._clock = clock
        self._read: set[Keys] = set()
        self._looked: set[Keys] = set()
        self._odd: dict[Keys, str] = {}

    @property
    def kind(self) -> str:
        """The document's ``kind``, or an empty string."""
        kind = self.data.get("kind")
        return kind if isinstance(kind, str) else ""

    def has(self, *keys: str | int) -> bool:
        """Return whether the path has a value."""
        self._looked.add(keys)
        return self._at(keys) is not None

    def deletes(self, *keys: str | int) -> bool:
        """Return whether the path holds ``$patch: delete``."""
        value = self._at(keys)
        is_deletion = isinstance(value, Map) and value.get("$patch") == "delete"
        if is_deletion:
            self._read.add(keys)
        return is_deletion

    def text(self, *keys: str | int) -> str:
        """Return a string or number as text, or an empty string if there is none."""
        value = self._taken(keys, (str, int, float))
        if isinstance(value, str) and self.filled:
            value = _VARIABLE.sub(lambda name: self.filled.get(name[1], name[0]), value)
        if isinstance(value, str) and _PLACEHOLDER.search(value):
            self._odd[keys] = "is filled in by another tool"
            return ""
        if isinstance(value, str) and value.startswith(_ENCRYPTED):
            self._odd[keys] = "is encrypted"
            return ""
        return "" if value is None or isinstance(value, bool) else str(value)

    def flag(self, *keys: str | int) -> bool | None:
        """Return a boolean, or None if it is unset."""
        value: bool | None = self._taken(keys, (bool,))
        return value

    def texts(self, *keys: str | int) -> tuple[str, ...]:
        """Return a list's items as text. A scalar counts as a list of one."""
        if isinstance(self._at(keys), (str, int)):
            return tuple(filter(None, (self.text(*keys),)))
        return tuple(filter(None, (self.text(*keys, i) for i in range(self.count(*keys)))))

    def count(self, *keys: str | int) -> int:
        """Return the length of a list."""
        self._looked.add(keys)
        value = self._at(keys)
        if isinstance(value, List):
            return len(value)
        if value is not None:
            self._odd[keys] = "is not a list"
        return 0

    def keys(self, *keys: str | int) -> tuple[str, ...]:
        """Return the keys of a mapping."""
        self._looked.add(keys)
        value = self._at(keys)
        return tuple(value) if isinstance(value, Map) else ()

    def value(self, *keys: str | int) -> Any:
        """Return the raw value and mark its whole subtree as read."""
        self._read.add(keys)
        return self._at(keys)

    def part(self, *keys: str | int) -> Document:
        """Return a nested mapping as its own document, and mark it as read."""
        self._read.add(keys)
        return Document(self._at(keys), self.file, self.before, self.path(keys), self._clock)

    def line(self, *keys: str | int) -> int:
        """Return the line of the deepest existing key on the path."""
        holder = self.data
        line = min((place[0] for place in self.data.places.values()), default=1)
        for key in keys:
            if not isinstance(holder, (Map, List)) or key not in holder.places:
                break
            line = holder.places[key][0]
            holder = holder[key]  # type: ignore[index]
        return line + self.before

    def at(self, *keys: str | int) -> str:
        """Return a key's source location, such as ``controlplane.yaml:12``."""
        return f"{self.file}:{self.line(*keys)}"

    def path(self, keys: Keys) -> str:
        """Return a dotted path, such as ``machine.network.interfaces``."""
        return ".".join(filter(None, (self.named, *(key for key in keys if isinstance(key, str)))))

    def left(self, passed_over: Iterable[str] = ()) -> Iterator[str]:
        """Yield each unread or unusable key with its location.

        `ignored_paths` are patterns for keys irrelevant to the design, such as credentials and boilerplate.
        """
        patterns = re.compile("|".join(passed_over) or r"(?!)")
        for keys, reason in self._odd.items():
            yield f"{self.at(*keys)}: {self.path(keys)} {reason}"
        seen = {keys[:i] for keys in self._read | self._looked for i in range(len(keys) + 1)}
        listed: dict[str, str] = {}
        for keys in self._unread((), seen):
            path = self.path(keys)
            if not patterns.fullmatch(path):
                listed.setdefault(path, f"{self.at(*keys)}: {path}")
        yield from listed.values()

    def _unread(self, keys: Keys, seen: set[Keys]) -> Iterator[Keys]:
        """Yield the roots of the unread subtrees below a path."""
        value = self._at(keys)
        if keys in self._read or value is None:
            return
        if keys not in seen and keys:
            yield keys
        elif isinstance(value, (Map, List)):
            for key in value if isinstance(value, Map) else range(len(value)):
                yield from self._unread((*keys, key), seen)

    def _at(self, keys: Keys) -> Any:
        value: Any = self.data
        for key in keys:
            if isinstance(value, Map) and isinstance(key, str):
                value = value.get(key)
            elif isinstance(value, List) and isinstance(key, int) and key < len(value):
                value = value[key]
            else:
                return None
        return value

    def _taken(self, keys: Keys, kinds: tuple[type, ...]) -> Any:
        if self._clock:
            self._clock.check()
        value = None if keys and self.deletes(*keys) else self._at(keys)
        self._read.add(keys)
        if value is not None and not isinstance(value, kinds):
            self._odd[keys] = "has an unsupported format"
            return None
        return value


def documents(text: str, file: str, before: int = 0) -> list[Document]:
    """Parse the non-empty documents of a YAML text.

    Raises
    ------
    InputError
        It is not YAML, a document is no map of keys, or all of it is encrypted.
    """
    name = Path(file).name
    results = []
    try:
        parsed = parse_yaml_documents(text, file)
    except InputError as error:
        raise without_values(error, before) from None
    clock = YAML.raised().clock(file)
    for data in parsed:
        if data is None:
            continue
        if not isinstance(data, Map):
            raise InputError.single(
                file, "a YAML document is not a mapping", "begin it with `key: value`", before + 1
            )
        if "sops" in data and all(_encrypted(data)):
            raise InputError.single(
                file, "the file is encrypted with SOPS", "decrypt it first: `sops decrypt FILE`", before + 1
            )
        kind = data.get("kind")
        results.append(Document(data, name, before, kind if isinstance(kind, str) else "", clock))
    return results


def _encrypted(value: Any) -> Iterator[bool]:
    """Yield whether each scalar is encrypted, skipping the SOPS metadata."""
    if isinstance(value, Map):
        for key, item in value.items():
            yield from () if key == "sops" else _encrypted(item)
    elif isinstance(value, List):
        for item in value:
            yield from _encrypted(item)
    elif value is not None and value != "":
        yield isinstance(value, str) and value.startswith(_ENCRYPTED)
