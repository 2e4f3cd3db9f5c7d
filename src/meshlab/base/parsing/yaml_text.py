"""Parse YAML within limits, keeping source positions. Only mappings, lists and scalars are constructed."""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache, lru_cache
from typing import Any, NamedTuple

from meshlab.base.errors import InputError, Problem
from meshlab.base.parsing.limits import YAML_LIMITS, Limits, make_limit_error

_TAG_PREFIX = "tag:yaml.org,2002:"
_PLAIN_TAGS = {"", "!", f"{_TAG_PREFIX}str", f"{_TAG_PREFIX}map", f"{_TAG_PREFIX}seq"}


class YamlMap(dict[str, Any]):
    """A YAML mapping. `places` holds the 1-based line and column of each key."""

    def __init__(self) -> None:
        super().__init__()
        self.places: dict[str | int, tuple[int, int]] = {}


class YamlList(list[Any]):
    """A YAML sequence. `places` holds the 1-based line and column of each item."""

    def __init__(self) -> None:
        super().__init__()
        self.places: dict[str | int, tuple[int, int]] = {}


class PlainScalar(str):
    """The text of an unquoted scalar, such as ``0644`` or ``1.10``, whose type its final reader decides."""

    __slots__ = ()

    @property
    def value(self) -> Any:
        """The number, boolean or string that YAML 1.2 reads."""
        return _convert_scalar(str(self), _resolve_kind(str(self)))


def strip_positions(node: Any) -> Any:
    """Copy a document to built-in dicts and lists, expanding aliases."""
    if isinstance(node, dict):
        return {key: strip_positions(value) for key, value in node.items()}
    if isinstance(node, list):
        return [strip_positions(item) for item in node]
    return node


def is_yaml_string(word: str) -> bool:
    """Return whether YAML 1.2 reads an unquoted scalar as a string, rather than a number, boolean or null."""
    return _resolve_kind(word) == "str"


def _resolve_kind(word: str) -> str:
    from ruamel.yaml.nodes import ScalarNode

    return str(_get_yaml_1_2_resolver()(ScalarNode, word, (True, False))).removeprefix(_TAG_PREFIX)


def parse_yaml(text: str, file: str, limits: Limits = YAML_LIMITS, *, unique: bool = True) -> Any:
    """Parse one document to `YamlMap`, `YamlList` and scalars. An alias shares its anchor's object.

    Without `unique`, the last of two equal keys wins.

    Raises
    ------
    InputError
        The text is invalid, exceeds the limits, or has a second document, a duplicate key or a recursive alias.
    """
    documents = _parse_documents(text, file, 1, limits, unique)
    return documents[0] if documents else None


def parse_yaml_documents(text: str, file: str, *, verbatim: bool = False) -> list[Any]:
    """Parse a multi-document stream; see `parse_yaml`. The limits apply to the stream as a whole.

    With `verbatim`, every unquoted scalar except null is a `PlainScalar`.
    """
    return _parse_documents(text, file, None, YAML_LIMITS, verbatim=verbatim)


def _parse_documents(
    text: str,
    file: str,
    max_documents: int | None,
    limits: Limits,
    unique: bool = True,
    verbatim: bool = False,
) -> list[Any]:
    from ruamel.yaml import YAML as Ruamel
    from ruamel.yaml import events as ruamel_events
    from ruamel.yaml.error import MarkedYAMLError, YAMLError
    from ruamel.yaml.reader import ReaderError

    def compose(events: _ParserEvents, resolve: Callable[..., Any]) -> list[Any]:
        composer = _Composer(
            events, resolve, file, limits.with_env_overrides(), require_unique_keys=unique, verbatim=verbatim
        )
        return list(composer.iter_documents(max_documents))

    if libyaml_events := _parse_with_libyaml(text):
        with suppress(*libyaml_events.errors):  # Fall back to ruamel, which parses it or reports the error.
            return compose(libyaml_events, _get_yaml_1_2_resolver())
    yaml = Ruamel(typ="safe", pure=True)
    try:
        return compose(_ParserEvents(yaml.parse(text), ruamel_events), yaml.resolver.resolve)
    except MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line, column = (mark.line + 1, mark.column + 1) if mark else (0, 0)
        raise InputError(
            [Problem(file, line, column, f"not YAML: {error.problem or error.context}")]
        ) from None
    except ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        message = f"not YAML: the character U+{ord(text[error.position]):04X} is not allowed"
        raise InputError.single(file, message, "remove it", line) from None
    except (YAMLError, ValueError, OverflowError, AttributeError, AssertionError) as error:
        # ruamel's scanner raises these for invalid %-directives and escape sequences.
        raise InputError.single(file, f"not YAML: {error}", "", 1) from None


@cache
def _get_yaml_1_2_resolver() -> Callable[..., Any]:
    """Return a cached function that resolves the YAML 1.2 tag of an unquoted scalar."""
    from ruamel.yaml import YAML as Ruamel

    return lru_cache(10_000)(Ruamel(typ="safe", pure=True).resolver.resolve)


class _ParserEvents(NamedTuple):
    """A parser's event stream, the module that defines its event classes, and its exception types."""

    stream: Iterator[Any]
    event_types: Any
    errors: tuple[type[Exception], ...] = ()


def _parse_with_libyaml(text: str) -> _ParserEvents | None:
    """Return libyaml's events, or None if it is not installed or could read the text differently from ruamel.

    libyaml is 30 times faster, but implements only YAML 1.1. It has three more line-break characters, differs
    on version directives, and accepts tabs that ruamel rejects.
    """
    try:
        import yaml
        from yaml import CSafeLoader
    except ImportError:
        return None
    if _LIBYAML_INCOMPATIBLE_PATTERN.search(text):
        return None
    return _ParserEvents(yaml.parse(text, Loader=CSafeLoader), yaml.events, (yaml.YAMLError, UnicodeError))


_LIBYAML_INCOMPATIBLE_PATTERN = re.compile("[\t\x85\u2028\u2029\ufeff]|^%", re.MULTILINE)


class _Composer:
    """Builds documents from parser events while enforcing the limits."""

    def __init__(
        self,
        events: _ParserEvents,
        resolve: Callable[..., Any],
        file: str,
        limits: Limits,
        require_unique_keys: bool = True,
        verbatim: bool = False,
    ) -> None:
        self.verbatim = verbatim
        self.require_unique_keys = require_unique_keys
        self.events = events.stream
        self.resolve = resolve
        self.event_types = events.event_types
        self.file = file
        self.limits = limits
        self.timer = limits.start_timer(file)
        self.anchors: dict[str, Any] = {}
        self.open_container_ids: set[int] = set()
        self.shapes: dict[int, tuple[int, int]] = {}
        """The expanded value count and the height of each container, by object id."""
        self.value_count = 0

    def iter_documents(self, max_documents: int | None) -> Iterator[Any]:
        """Yield each document. Raise `InputError` if there are more than `max_documents`."""
        count = 0
        for event in self.events:
            if isinstance(event, self.event_types.DocumentStartEvent):
                count += 1
                if max_documents is not None and count > max_documents:
                    message = "found a second document; only one YAML document is allowed"
                    raise self._make_error(event, message, "remove the extra document")
                self.anchors.clear()
                yield self._compose_value(next(self.events), 1)[0]

    def _compose_value(self, event: Any, depth: int) -> tuple[Any, int, int]:
        """Return a value, its expanded value count and its nesting height."""
        line = event.start_mark.line + 1
        if isinstance(event, self.event_types.AliasEvent):
            return self._resolve_alias(event, depth)
        self._count_values(1, line)
        tag = event.tag or ""
        if tag not in _PLAIN_TAGS:
            raise self._make_error(
                event, f"unsupported YAML tag {tag.removeprefix(_TAG_PREFIX)!r}", "remove the tag"
            )
        if isinstance(event, self.event_types.ScalarEvent):
            value = self._compose_scalar(event, tag)
            if event.anchor is not None:
                self.anchors[event.anchor] = value
            return value, 1, 0
        if depth > self.limits.depth:
            message = f"nests deeper than {self.limits.depth} lists and maps"
            raise make_limit_error(self.file, message, "depth", line)
        container: YamlMap | YamlList = (
            YamlMap() if isinstance(event, self.event_types.MappingStartEvent) else YamlList()
        )
        if event.anchor is not None:
            self.anchors[event.anchor] = container
        self.open_container_ids.add(id(container))
        count, height = (
            self._fill_map(container, depth)
            if isinstance(container, YamlMap)
            else self._fill_list(container, depth)
        )
        self.open_container_ids.discard(id(container))
        self.shapes[id(container)] = (count + 1, height + 1)
        return container, count + 1, height + 1

    def _fill_list(self, container: YamlList, depth: int) -> tuple[int, int]:
        count = height = 0
        while not isinstance(event := next(self.events), self.event_types.SequenceEndEvent):
            container.places[len(container)] = _get_position(event)
            value, child_count, child_height = self._compose_value(event, depth + 1)
            container.append(value)
            count = count + child_count
            height = max(height, child_height)
        return count, height

    def _fill_map(self, container: YamlMap, depth: int) -> tuple[int, int]:
        count = height = 0
        pending_merges: list[tuple[Any, Any]] = []
        while not isinstance(event := next(self.events), self.event_types.MappingEndEvent):
            key = self._compose_key(event)
            is_merge_key = key == "<<" and not event.style
            if self.require_unique_keys and not is_merge_key and key in container:
                message = f'duplicate key "{key[:60]}"'
                raise self._make_error(
                    event, message, "keep one of them, or merge their entries under one key"
                )
            value, child_count, child_height = self._compose_value(next(self.events), depth + 1)
            if is_merge_key:
                pending_merges.append((event, value))
            else:
                container[key], container.places[key] = value, _get_position(event)
            count = count + child_count
            height = max(height, child_height)
        for event, value in pending_merges:
            self._merge(container, event, value)
        return count, height

    def _compose_key(self, event: Any) -> str:
        if isinstance(event, self.event_types.AliasEvent):
            key = self.anchors.get(event.anchor)
            if isinstance(key, (YamlMap, YamlList)) or event.anchor not in self.anchors:
                raise self._make_error(event, "a key must be a scalar, not a list or a map")
            return str(key)
        if not isinstance(event, self.event_types.ScalarEvent):
            raise self._make_error(event, "a key must be a scalar, not a list or a map", "write `key: value`")
        self._count_values(1, event.start_mark.line + 1)
        if event.anchor is not None:
            self.anchors[event.anchor] = event.value
        return str(event.value)

    def _merge(self, container: YamlMap, event: Any, value: Any) -> None:
        """Apply a ``<<`` merge: copy the keys that `container` lacks, with their source positions."""
        for source in value if isinstance(value, YamlList) else [value]:
            if not isinstance(source, YamlMap):
                raise self._make_error(event, "not YAML: `<<` needs a map or a list of maps")
            self._count_values(len(source), event.start_mark.line + 1)
            for key, item in source.items():
                if key not in container:
                    container[key], container.places[key] = item, source.places[key]

    def _resolve_alias(self, event: Any, depth: int) -> tuple[Any, int, int]:
        line = event.start_mark.line + 1
        if event.anchor not in self.anchors:
            raise self._make_error(event, f"not YAML: found undefined alias {event.anchor!r}")
        value = self.anchors[event.anchor]
        if id(value) in self.open_container_ids:
            raise self._make_error(event, "recursive YAML alias", "replace the alias with a value")
        count, height = self.shapes.get(id(value), (1, 0))
        self._count_values(count, line)
        if depth + height - 1 > self.limits.depth:
            message = f"nests deeper than {self.limits.depth} lists and maps"
            raise make_limit_error(self.file, message, "depth", line)
        return value, count, height

    def _compose_scalar(self, event: Any, tag: str) -> Any:
        from ruamel.yaml.nodes import ScalarNode

        if tag not in ("", "!") or event.style:
            return event.value
        resolved = str(self.resolve(ScalarNode, event.value, event.implicit))
        kind = resolved.removeprefix(_TAG_PREFIX)
        if self.verbatim and kind != "null":
            return PlainScalar(event.value)
        return _convert_scalar(event.value, kind)

    def _count_values(self, values: int, line: int) -> None:
        previous_count = self.value_count
        self.value_count += values
        if self.value_count > self.limits.values:
            message = f"contains more than {self.limits.values} values after expanding aliases"
            raise make_limit_error(self.file, message, "values", line)
        if previous_count >> 8 != self.value_count >> 8:  # Check the time once per 256 values.
            self.timer.check(line)

    def _make_error(self, event: Any, message: str, hint: str = "") -> InputError:
        return InputError([Problem(self.file, *_get_position(event), message, hint)])


def _get_position(event: Any) -> tuple[int, int]:
    return event.start_mark.line + 1, event.start_mark.column + 1


def _convert_scalar(text: str, kind: str) -> Any:
    """Convert a scalar to its resolved type. Dates and malformed numbers (``0x``) remain strings."""
    try:
        match kind:
            case "null":
                return None
            case "bool":
                return text.lower() in ("true", "yes", "on")
            case "int":
                return _parse_int(text.replace("_", ""))
            case "float":
                return _parse_float(text.replace("_", "").lower())
    except ValueError:
        pass
    return text


def _parse_int(text: str) -> int:
    digits = text.lstrip("+-")
    base = {"0x": 16, "0o": 8, "0b": 2}.get(digits[:2].lower(), 10)
    return int(text, base)


def _parse_float(text: str) -> float:
    if text.endswith((".inf", ".nan")):
        return float(text.replace(".", ""))
    return float(text)
