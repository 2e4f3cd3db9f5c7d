"""A YAML document that tracks which keys were read, so that unused keys can be reported.

Messages never include values, because these files contain private keys and tokens.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, ParseTimer, YamlList, YamlMap, parse_yaml_documents
from meshlab.base.parsing.problems import redact_parse_error

Keys = tuple[str | int, ...]
_PLACEHOLDER = re.compile(r"\$\{|\{\{")
"""A value that another tool puts in later: ``${domain}``, ``{{ .Domain }}``."""

_SOPS_PREFIX = "ENC[AES256_GCM,"
"""The prefix of a SOPS-encrypted value."""

_VARIABLE = re.compile(r"\$\{(\w+)\}")


class Document:
    """A YAML mapping with the line number of each key.

    `file` is the name used in messages. `line_offset` applies to a text embedded in another document, such as a
    patch. `path_prefix` precedes the key paths in messages, and `timer` enforces the read timeout.
    """

    def __init__(
        self,
        data: Any,
        file: str,
        line_offset: int = 0,
        path_prefix: str = "",
        timer: ParseTimer | None = None,
    ) -> None:
        self.data = data if isinstance(data, YamlMap) else YamlMap()
        self.variables: Mapping[str, str] = {}
        """Known values of ``${name}`` placeholders."""
        self.file = file
        self.line_offset = line_offset
        self.path_prefix = path_prefix
        self._timer = timer
        # A read path counts as used with its whole subtree. A visited path can still have unread children.
        self._read_paths: set[Keys] = set()
        self._visited_paths: set[Keys] = set()
        self._unusable_reasons: dict[Keys, str] = {}

    @property
    def kind(self) -> str:
        """The document's ``kind``, or an empty string."""
        kind = self.data.get("kind")
        return kind if isinstance(kind, str) else ""

    def has(self, *keys: str | int) -> bool:
        """Return whether the path has a value."""
        self._visited_paths.add(keys)
        return self._lookup(keys) is not None

    def is_deletion(self, *keys: str | int) -> bool:
        """Return whether the path holds ``$patch: delete``."""
        value = self._lookup(keys)
        is_deletion = isinstance(value, YamlMap) and value.get("$patch") == "delete"
        if is_deletion:
            self._read_paths.add(keys)
        return is_deletion

    def text(self, *keys: str | int) -> str:
        """Return a string or number as text, or an empty string if there is none."""
        value = self._consume(keys, (str, int, float))
        if isinstance(value, str) and self.variables:
            value = _VARIABLE.sub(lambda name: self.variables.get(name[1], name[0]), value)
        if isinstance(value, str) and _PLACEHOLDER.search(value):
            self._unusable_reasons[keys] = "is filled in by another tool"
            return ""
        if isinstance(value, str) and value.startswith(_SOPS_PREFIX):
            self._unusable_reasons[keys] = "is encrypted"
            return ""
        return "" if value is None or isinstance(value, bool) else str(value)

    def flag(self, *keys: str | int) -> bool | None:
        """Return a boolean, or None if it is unset."""
        value: bool | None = self._consume(keys, (bool,))
        return value

    def texts(self, *keys: str | int) -> tuple[str, ...]:
        """Return a list's items as text. A scalar counts as a list of one."""
        if isinstance(self._lookup(keys), (str, int)):
            return tuple(filter(None, (self.text(*keys),)))
        return tuple(filter(None, (self.text(*keys, i) for i in range(self.count(*keys)))))

    def count(self, *keys: str | int) -> int:
        """Return the length of a list."""
        self._visited_paths.add(keys)
        value = self._lookup(keys)
        if isinstance(value, YamlList):
            return len(value)
        if value is not None:
            self._unusable_reasons[keys] = "is not a list"
        return 0

    def keys(self, *keys: str | int) -> tuple[str, ...]:
        """Return the keys of a mapping."""
        self._visited_paths.add(keys)
        value = self._lookup(keys)
        return tuple(value) if isinstance(value, YamlMap) else ()

    def value(self, *keys: str | int) -> Any:
        """Return the raw value and mark its whole subtree as read."""
        self._read_paths.add(keys)
        return self._lookup(keys)

    def subdocument(self, *keys: str | int) -> Document:
        """Return a nested mapping as its own document, and mark it as read."""
        self._read_paths.add(keys)
        return Document(self._lookup(keys), self.file, self.line_offset, self.path(keys), self._timer)

    def line(self, *keys: str | int) -> int:
        """Return the line of the deepest existing key on the path."""
        container = self.data
        line = min((place[0] for place in self.data.places.values()), default=1)
        for key in keys:
            if not isinstance(container, (YamlMap, YamlList)) or key not in container.places:
                break
            line = container.places[key][0]
            container = container[key]  # type: ignore[index]
        return line + self.line_offset

    def locate(self, *keys: str | int) -> str:
        """Return a key's source location, such as ``controlplane.yaml:12``."""
        return f"{self.file}:{self.line(*keys)}"

    def path(self, keys: Keys) -> str:
        """Return a dotted path, such as ``machine.network.interfaces``."""
        return ".".join(filter(None, (self.path_prefix, *(key for key in keys if isinstance(key, str)))))

    def describe_unread(self, ignored_paths: Iterable[str] = ()) -> Iterator[str]:
        """Yield each unread or unusable key with its location.

        `ignored_paths` are patterns for keys irrelevant to the design, such as credentials and boilerplate.
        """
        patterns = re.compile("|".join(ignored_paths) or r"(?!)")
        for keys, reason in self._unusable_reasons.items():
            yield f"{self.locate(*keys)}: {self.path(keys)} {reason}"
        visited_paths = {
            keys[:i] for keys in self._read_paths | self._visited_paths for i in range(len(keys) + 1)
        }
        notes_by_path: dict[str, str] = {}
        for keys in self._iter_unread_paths((), visited_paths):
            path = self.path(keys)
            if not patterns.fullmatch(path):
                notes_by_path.setdefault(path, f"{self.locate(*keys)}: {path}")
        yield from notes_by_path.values()

    def _iter_unread_paths(self, keys: Keys, visited_paths: set[Keys]) -> Iterator[Keys]:
        """Yield the roots of the unread subtrees below a path."""
        value = self._lookup(keys)
        if keys in self._read_paths or value is None:
            return
        if keys not in visited_paths and keys:
            yield keys
        elif isinstance(value, (YamlMap, YamlList)):
            for key in value if isinstance(value, YamlMap) else range(len(value)):
                yield from self._iter_unread_paths((*keys, key), visited_paths)

    def _lookup(self, keys: Keys) -> Any:
        value: Any = self.data
        for key in keys:
            if isinstance(value, YamlMap) and isinstance(key, str):
                value = value.get(key)
            elif isinstance(value, YamlList) and isinstance(key, int) and key < len(value):
                value = value[key]
            else:
                return None
        return value

    def _consume(self, keys: Keys, kinds: tuple[type, ...]) -> Any:
        if self._timer:
            self._timer.check()
        value = None if keys and self.is_deletion(*keys) else self._lookup(keys)
        self._read_paths.add(keys)
        if value is not None and not isinstance(value, kinds):
            self._unusable_reasons[keys] = "has an unsupported format"
            return None
        return value


def parse_documents(text: str, file: str, line_offset: int = 0) -> list[Document]:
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
        raise redact_parse_error(error, line_offset) from None
    timer = YAML_LIMITS.with_env_overrides().start_timer(file)
    for data in parsed:
        if data is None:
            continue
        if not isinstance(data, YamlMap):
            raise InputError.single(
                file, "a YAML document is not a mapping", "begin it with `key: value`", line_offset + 1
            )
        if "sops" in data and all(_iter_encrypted_flags(data)):
            raise InputError.single(
                file,
                "the file is encrypted with SOPS",
                "decrypt it first: `sops decrypt FILE`",
                line_offset + 1,
            )
        kind = data.get("kind")
        results.append(Document(data, name, line_offset, kind if isinstance(kind, str) else "", timer))
    return results


def _iter_encrypted_flags(value: Any) -> Iterator[bool]:
    """Yield whether each scalar is encrypted, skipping the SOPS metadata."""
    if isinstance(value, YamlMap):
        for key, item in value.items():
            yield from () if key == "sops" else _iter_encrypted_flags(item)
    elif isinstance(value, YamlList):
        for item in value:
            yield from _iter_encrypted_flags(item)
    elif value is not None and value != "":
        yield isinstance(value, str) and value.startswith(_SOPS_PREFIX)
