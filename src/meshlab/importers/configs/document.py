"""One document of a configuration file, read key by key: what was read is known, so the rest can be listed.

No value of a document gets into a message: a file of this kind is full of keys and tokens.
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
"""How a value begins that SOPS has encrypted."""

_VARIABLE = re.compile(r"\$\{(\w+)\}")


class Document:
    """A map of keys with the lines that they stand on.

    `file` is what messages call the file. `before` counts the lines that stand above the text in its file: a patch may
    stand as a text in another document. `named` stands before the keys in messages. `clock` ends a reading that takes
    too long.
    """

    def __init__(
        self, data: Any, file: str, before: int = 0, named: str = "", clock: Clock | None = None
    ) -> None:
        self.data = data if isinstance(data, Map) else Map()
        self.filled: Mapping[str, str] = {}
        """What is known of the values that another tool fills in, by their names."""
        self.file = file
        self.before = before
        self.named = named
        self._clock = clock
        self._read: set[Keys] = set()
        self._looked: set[Keys] = set()
        self._odd: dict[Keys, str] = {}

    @property
    def kind(self) -> str:
        """What the document says that it is."""
        kind = self.data.get("kind")
        return kind if isinstance(kind, str) else ""

    def has(self, *keys: str | int) -> bool:
        """Whether something stands at these keys."""
        self._looked.add(keys)
        return self._at(keys) is not None

    def deletes(self, *keys: str | int) -> bool:
        """Whether a patch takes away what stands at these keys: ``$patch: delete``."""
        value = self._at(keys)
        found = isinstance(value, Map) and value.get("$patch") == "delete"
        if found:
            self._read.add(keys)
        return found

    def text(self, *keys: str | int) -> str:
        """Gives a word or a number as it is written; nothing where there is none."""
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
        """Gives a yes or no; None where neither is said."""
        value: bool | None = self._taken(keys, (bool,))
        return value

    def texts(self, *keys: str | int) -> tuple[str, ...]:
        """Gives the words of a list, or the one word that stands in its place."""
        if isinstance(self._at(keys), (str, int)):
            return tuple(filter(None, (self.text(*keys),)))
        return tuple(filter(None, (self.text(*keys, i) for i in range(self.count(*keys)))))

    def count(self, *keys: str | int) -> int:
        """Gives how many items a list has."""
        self._looked.add(keys)
        value = self._at(keys)
        if isinstance(value, List):
            return len(value)
        if value is not None:
            self._odd[keys] = "is not a list"
        return 0

    def keys(self, *keys: str | int) -> tuple[str, ...]:
        """Gives the keys of a map."""
        self._looked.add(keys)
        value = self._at(keys)
        return tuple(value) if isinstance(value, Map) else ()

    def value(self, *keys: str | int) -> Any:
        """Gives what stands at these keys, all of it read."""
        self._read.add(keys)
        return self._at(keys)

    def part(self, *keys: str | int) -> Document:
        """Gives the map at these keys as a document of its own; what is read of it counts as read here."""
        self._read.add(keys)
        return Document(self._at(keys), self.file, self.before, self.path(keys), self._clock)

    def line(self, *keys: str | int) -> int:
        """Gives the line of the innermost of these keys that is there."""
        holder = self.data
        line = min((place[0] for place in self.data.places.values()), default=1)
        for key in keys:
            if not isinstance(holder, (Map, List)) or key not in holder.places:
                break
            line = holder.places[key][0]
            holder = holder[key]  # type: ignore[index]
        return line + self.before

    def at(self, *keys: str | int) -> str:
        """Gives the place of a key, as messages say it: ``controlplane.yaml:12``."""
        return f"{self.file}:{self.line(*keys)}"

    def path(self, keys: Keys) -> str:
        """Gives keys as a person writes them: ``machine.network.interfaces``."""
        return ".".join(filter(None, (self.named, *(key for key in keys if isinstance(key, str)))))

    def left(self, passed_over: Iterable[str] = ()) -> Iterator[str]:
        """Gives what the document has and nobody read, each with its place.

        `passed_over` are the paths that say nothing of a design: keys, tokens, what every file of the kind has.
        """
        patterns = re.compile("|".join(passed_over) or r"(?!)")
        for keys, why in self._odd.items():
            yield f"{self.at(*keys)}: {self.path(keys)} {why}"
        seen = {keys[:i] for keys in self._read | self._looked for i in range(len(keys) + 1)}
        listed: dict[str, str] = {}
        for keys in self._unread((), seen):
            path = self.path(keys)
            if not patterns.fullmatch(path):
                listed.setdefault(path, f"{self.at(*keys)}: {path}")
        yield from listed.values()

    def _unread(self, keys: Keys, seen: set[Keys]) -> Iterator[Keys]:
        """The outermost keys below these of which nothing was read."""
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
    """Gives the documents of a YAML text that are maps; empty ones are left out.

    Raises
    ------
    InputError
        It is not YAML, a document is no map of keys, or all of it is encrypted.
    """
    name = Path(file).name
    found = []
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
        found.append(Document(data, name, before, kind if isinstance(kind, str) else "", clock))
    return found


def _encrypted(value: Any) -> Iterator[bool]:
    """Whether each word and number of a document is encrypted, but for what SOPS itself keeps there."""
    if isinstance(value, Map):
        for key, one in value.items():
            yield from () if key == "sops" else _encrypted(one)
    elif isinstance(value, List):
        for one in value:
            yield from _encrypted(one)
    elif value is not None and value != "":
        yield isinstance(value, str) and value.startswith(_ENCRYPTED)
