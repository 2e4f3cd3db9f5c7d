"""Report schema errors and recover from them, so that the semantic checks can run on the rest of a spec.

pydantic returns no model while any value is invalid. Recovery corrects misspelled keys, replaces other invalid
values with placeholders, and validates again. A "detail" is one entry of pydantic's `ValidationError.errors()`, and a
path is the keys and list indices that lead to a value.
"""

from __future__ import annotations

import reprlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, get_args, get_origin

from pydantic import BaseModel, ValidationError

from meshlab.base.errors import Problem
from meshlab.base.messages.suggestions import suggest_names
from meshlab.model.hints import suggest_or
from meshlab.model.spec.schemas.cluster import OPTIONAL_LISTS, Spec
from meshlab.model.spec.validation.source_map import KeyPath, YamlSourceMap
from meshlab.model.spec.validation.violation import PlaceholderPaths
from meshlab.model.spec.validation.workload_checks import CHAIN_KEYS

if TYPE_CHECKING:
    from pydantic import BaseModel
    from pydantic.fields import FieldInfo

_MAX_ROUNDS = 12
_MISSING = object()
# Placeholders for required fields, by key. `_make_placeholder` handles those that depend on the path.
_PLACEHOLDERS: dict[str, Any] = {
    "meshlab": "v1",
    "latency": "1ms",
    "size": "1GiB",
    "protocol": "tcp",
    "ports": 1,
    "sources": ["0.0.0.0/0"],
    "engine": "etcd",
    "sites": [{}],
}
_EXAMPLE_ITEMS = {
    "disks": {"name": "nvme0n1", "size": "4TB"},
    "extra-volumes": {"name": "accounts", "size": "1TiB"},
    "uplinks": {"name": "isp-a", "bandwidth": "1Gbps"},
}


class SchemaRecovery:
    """Validates and repairs `data` in place, collecting `problems`. `spec` is None if recovery fails."""

    def __init__(self, data: dict[str, Any], source_map: YamlSourceMap) -> None:
        self.data = data
        self.source_map = source_map
        self.placeholders = PlaceholderPaths()
        self.problems: list[Problem] = []
        self._original_keys: dict[KeyPath, str] = {}
        self._generated_name_count = 0
        self.spec = self._run()

    def locate(self, path: KeyPath) -> tuple[int, int]:
        """Return the line and column of a path, following corrected keys back to their original spelling."""
        original_path: KeyPath = ()
        for i, key in enumerate(path):
            original_path = (*original_path, self._original_keys.get(path[: i + 1], key))
        return self.source_map.locate(original_path)

    def _run(self) -> Spec | None:
        for _ in range(_MAX_ROUNDS):
            try:
                return Spec.model_validate(self.data)
            except ValidationError as error:
                self._recover([(_get_error_path(detail), detail) for detail in error.errors()])
        return None

    def _recover(self, details: list[tuple[KeyPath, Any]]) -> None:
        details = [(path, detail) for path, detail in details if not _is_redundant(path, detail, details)]
        # Unknown keys come first, because correcting one can supply a missing key.
        details.sort(key=lambda pair: pair[1]["type"] != "extra_forbidden")
        for path, detail in details:
            if detail["type"] == "missing" and _get_at_path(self.data, path) is not _MISSING:
                continue
            # The user did not write a suggested key, so its type says nothing about the value.
            is_due_to_suggestion = path in self._original_keys and detail["type"].endswith("_type")
            if not self.placeholders.covers(path) and not is_due_to_suggestion:
                self._report(path, detail)
            if detail["type"] == "extra_forbidden":
                self._fix_unknown_key(path)
            else:
                self._replace(path, detail)

    def _report(self, path: KeyPath, detail: Any) -> None:
        line, column = self.locate(path)
        message, hint = explain_schema_error(detail, path)
        problem = Problem(self.source_map.file, line, column, message, hint)
        if problem not in self.problems:
            self.problems.append(problem)

    def _fix_unknown_key(self, path: KeyPath) -> None:
        parent = _get_at_path(self.data, path[:-1])
        key = str(path[-1])
        value = parent.pop(key)
        suggestion = None if _needs_role(path) else _suggest_key(key, path[:-1])
        if suggestion and suggestion in parent:
            self.placeholders.add((*path[:-1], suggestion))
        elif suggestion:
            parent[suggestion] = value
            self._original_keys[(*path[:-1], suggestion)] = key

    def _replace(self, path: KeyPath, detail: Any) -> None:
        """Remove an invalid value if it is optional, and otherwise put a placeholder in its place."""
        self.placeholders.add(path)
        parent = _get_at_path(self.data, path[:-1])
        key = path[-1] if path else ""
        if isinstance(parent, list) and isinstance(key, int):
            value = {} if detail["type"] in ("model_type", "model_attributes_type") else self._generate_name()
            if key < len(parent):
                parent[key] = value
            else:
                parent.append(value)
        elif isinstance(parent, dict):
            field = _find_field(path)
            if field is not None and not field.is_required():
                parent.pop(str(key), None)
            else:
                parent[str(key)] = self._make_placeholder(path)
        else:
            self._replace(path[:-1], detail)

    def _make_placeholder(self, path: KeyPath) -> Any:
        key = str(path[-1])
        if key == "role":
            return "worker"
        if key == "between":
            return [self._generate_name(), self._generate_name()]
        if key == "machines":
            return [{}] if len(path) == 1 else [self._generate_name()]
        if key == "voters":
            return [self._generate_name()]
        return _PLACEHOLDERS.get(key) or self._generate_name()

    def _generate_name(self) -> str:
        self._generated_name_count += 1
        return f"unnamed.part.{self._generated_name_count}"


def _get_error_path(detail: Any) -> KeyPath:
    """Return an error's location, without the union branches that pydantic inserts."""
    location: tuple[str | int, ...] = detail["loc"]
    if detail["type"] == "extra_forbidden":
        # An unknown key is user input, so keep it even if it resembles a union tag.
        *parents, unknown_key = location
        return (*(part for part in parents if not _is_union_tag(part)), unknown_key)
    return tuple(part for part in location if not _is_union_tag(part))


def _is_union_tag(part: str | int) -> bool:
    return isinstance(part, str) and ("[" in part or part in ("str", "constrained-str"))


def _is_redundant(path: KeyPath, detail: Any, details: list[tuple[KeyPath, Any]]) -> bool:
    """Return whether an error follows from another: a list shortened by invalid items, or a union's other branch.

    A value that may be a CIDR or a name fails as both. It is reported as a CIDR if it contains a slash.
    """

    def has_error(error_type: str) -> bool:
        return any(other_path == path and other["type"] == error_type for other_path, other in details)

    match detail["type"]:
        case "too_short":
            return any(other != path and other[: len(path)] == path for other, _ in details)
        case "literal_error":
            return str(detail["ctx"]["expected"]) == "''"
        case "string_pattern_mismatch" | "string_too_long" | "string_type":
            return has_error("value_error") and "/" in str(detail["input"])
        case "value_error":
            return has_error("string_pattern_mismatch") and "/" not in str(detail["input"])
        case _:
            return False


class _TruncatedValue:
    """An input value, shortened to 80 characters for error messages."""

    def __init__(self, value: Any) -> None:
        self._text = reprlib.repr(value) if isinstance(value, (dict, list)) else repr(value)
        self._plain = str(value) if isinstance(value, (str, int, float)) else self._text

    def __str__(self) -> str:
        return self._plain[:80]

    def __repr__(self) -> str:
        return self._text if len(self._text) <= 80 else f"{self._text[:77]}..."


def explain_schema_error(detail: Any, path: KeyPath) -> tuple[str, str]:
    """Translate a pydantic error to a user-facing message and hint."""
    label = _format_path(path)
    value = _TruncatedValue(detail.get("input"))
    match detail["type"]:
        case "extra_forbidden" if _needs_role(path):
            owner = "a chain" if path[-1] in CHAIN_KEYS else "an entry of `workloads`"
            return (
                f"this application sets `{path[-1]}`, which only {owner} has",
                "remove the key, or list it under `workloads` with a `role` and `machines`",
            )
        case "extra_forbidden":
            suggestion = _suggest_key(str(path[-1]), path[:-1])
            valid_keys = ", ".join(_list_valid_keys(path[:-1]))
            return (
                f"unknown key {str(path[-1])!r}",
                f"did you mean {suggestion!r}?" if suggestion else f"valid keys: {valid_keys}",
            )
        case "missing" if isinstance(path[-1], int):
            return f"{_format_path(path[:-1])}: too few items, got {path[-1]}", ""
        case "missing":
            parent_label = _format_path(path[:-1]) or "the spec"
            return f"{str(path[-1])!r} is missing in {parent_label}", "add it"
        case "literal_error":
            expected = str(detail["ctx"]["expected"])
            options = expected.replace("'", "").replace(" or ", ", ").split(", ")
            is_workload_role = path[:1] == ("workloads",) and path[-1] == "role"
            hint = "list other workloads under `applications`, without a role" if is_workload_role else ""
            return f"{label}: {value!r} is not one of {expected}", suggest_or(str(value), options, hint)
        case "value_error":
            return f"{label}: {detail['ctx']['error']!s}", ""
        case "string_pattern_mismatch":
            return f"{label}: {value!r} is not a valid name", "letters, digits, dot, dash and underscore only"
        case "too_short":
            return f"{label}: must not be empty", "add at least one item"
        case "too_long":
            limit = detail["ctx"]["max_length"]
            return f"{label}: got {detail['ctx']['actual_length']} items, expected {limit}", ""
        case "model_type" | "model_attributes_type" | "dict_type":
            return f"{label}: expected a mapping, but got {value!r}", _suggest_mapping(path)
        case "tuple_type" | "list_type":
            return f"{label}: expected a list, but got {value!r}", "start each item with a dash"
        case _:
            text = (
                str(detail["msg"]).replace("Input should be a valid", "should be a").replace("Input s", "s")
            )
            text = text.replace("a integer", "an integer").split(", unable")[0]
            return f"{label}: {text[:1].lower()}{text[1:]}, but got {value!r}", ""


def _suggest_mapping(path: KeyPath) -> str:
    """Return an example of a list's item that is valid in YAML and in Python, or else the keys of the mapping."""
    if len(path) > 1 and path[-2] in _EXAMPLE_ITEMS:
        return f"write each like {_EXAMPLE_ITEMS[str(path[-2])]}"
    fields = _get_fields_by_key(_find_model(path))
    required = [key for key, field in fields.items() if field.is_required()]
    return f"required keys: {', '.join(required)}" if required else ""


def _format_path(path: KeyPath) -> str:
    """Shorten a path for a message that already has a line number: ``disks.size``, ``voters``, ``this machine``."""
    words = [str(part) for part in path if not isinstance(part, int)]
    if len(words) > 1 and words[0] in ("sites", "machines", "links", "drawn", *OPTIONAL_LISTS):
        return ".".join(words[1:])
    if len(words) == 1 and isinstance(path[-1], int):
        return f"this {words[0].rstrip('s')}"
    return ".".join(words)


def _get_at_path(data: Any, path: KeyPath) -> Any:
    for key in path:
        try:
            data = data[key]
        except KeyError, IndexError, TypeError:
            return _MISSING
    return data


# Keys that users guess or carry over from Kubernetes, and the spec key to suggest for each.
_GUESSED_KEYS = {
    **dict.fromkeys(("cpu", "cpus", "vcpu", "vcpus", "threads"), "cores"),
    **dict.fromkeys(("ram", "mem"), "memory"),
    **dict.fromkeys(("rent", "price", "cost"), "monthly-cost"),
    **dict.fromkeys(("rps", "qps"), "requests-per-second"),
    **dict.fromkeys(("nic", "bandwidth"), "network-rate"),
    "ip": "address",
    "cidr": "network",
    "network": "chain-network",
    "delay": "latency",
    "speed": "bandwidth",
    "disk": "storage",
    "nodes": "machines",
    "kind": "controller",
    "pdb": "disruption-budget",
    "depends-on": "needs",
    "topologySpreadConstraints": "spread",
}


def _needs_role(path: KeyPath) -> bool:
    """Return whether an application's unknown key is one that Vault or a chain has."""
    return len(path) == 3 and path[0] == "applications" and path[-1] in _list_valid_keys(("workloads",))


def _suggest_key(key: str, path: KeyPath) -> str | None:
    valid_keys = _list_valid_keys(path)
    if _GUESSED_KEYS.get(key) in valid_keys:
        return _GUESSED_KEYS[key]
    written = key.replace("_", "-")
    suggestions = suggest_names(written, valid_keys) or [k for k in valid_keys if k.endswith(f"-{written}")]
    return suggestions[0] if suggestions else None


def _get_fields_by_key(model: type[BaseModel] | None) -> dict[str, FieldInfo]:
    """Return a model's fields by their spelling in the spec."""
    return {field.alias or name: field for name, field in model.model_fields.items()} if model else {}


def _list_valid_keys(path: KeyPath) -> list[str]:
    return list(_get_fields_by_key(_find_model(path)))


def _find_model(path: KeyPath) -> type[BaseModel] | None:
    """Return the pydantic model of the mapping at a path."""
    model: type[BaseModel] = Spec
    for key in path:
        if isinstance(key, int):
            continue
        fields = _get_fields_by_key(model)
        nested_models = list(_iter_models(fields[key].annotation)) if key in fields else []
        if not nested_models:
            return None
        model = nested_models[0]
    return model


def _find_field(path: KeyPath) -> FieldInfo | None:
    fields = _get_fields_by_key(_find_model(path[:-1]))
    return fields.get(str(path[-1])) if fields else None


def _iter_models(annotation: Any) -> Iterator[type[BaseModel]]:
    if get_origin(annotation) is None:
        if isinstance(annotation, type) and issubclass(annotation, BaseModel):
            yield annotation
        return
    for arg in get_args(annotation):
        yield from _iter_models(arg)
