"""Load the published Kubernetes OpenAPI schemas, and check and default objects against them."""

import copy
import gzip
import json
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.emulate.kubernetes.objects.status import Object

_REF_PREFIX = "#/components/schemas/"

_resolved_schemas: dict[int, tuple[Object, Object]] = {}
"""Each reference and its result, by the identity of the reference, which the entry keeps alive."""


@cache
def _load_document() -> Object:
    compressed = (Path(__file__).parent / "schemas.json.gz").read_bytes()
    document: Object = json.loads(gzip.decompress(compressed))
    return document


def get_version() -> str:
    """Return the Kubernetes version of the schemas, such as ``v1.36.3``."""
    return str(_load_document()["version"])


def get_definition(name: str) -> Object:
    """Return a schema by its full name, such as ``io.k8s.api.core.v1.Pod``."""
    schema: Object = _load_document()["schemas"][name]
    return schema


@cache
def _index_by_kind() -> dict[tuple[str, str, str], str]:
    names: dict[tuple[str, str, str], str] = {}
    for name, schema in _load_document()["schemas"].items():
        for gvk in schema.get("x-kubernetes-group-version-kind", ()):
            names.setdefault((gvk["group"], gvk["version"], gvk["kind"]), name)
    return names


def find_kind_schema(group: str, api_version: str, kind: str) -> Object | None:
    """Return the schema of a kind, or None."""
    name = _index_by_kind().get((group, api_version, kind))
    return None if name is None else get_definition(name)


def resolve(schema: Object) -> Object:
    """Follow a schema's ``$ref``. Sibling keywords, such as merge keys, override those of the target."""
    reference = schema.get("$ref")
    if reference is None and len(schema.get("allOf", ())) == 1:
        reference = schema["allOf"][0].get("$ref")
    if reference is None:
        return schema
    if id(schema) not in _resolved_schemas:
        target = get_definition(reference.removeprefix(_REF_PREFIX))
        siblings = {k: v for k, v in schema.items() if k not in ("$ref", "allOf", "description", "default")}
        _resolved_schemas[id(schema)] = (schema, target | siblings)
    return _resolved_schemas[id(schema)][1]


def get_field_schema(schema: Object, name: str) -> Object | None:
    """Return the schema of an object field or map value, or None if the field is unknown."""
    properties = schema.get("properties")
    if properties is not None and name in properties:
        return resolve(properties[name])
    additional_properties = schema.get("additionalProperties")
    if isinstance(additional_properties, dict):
        return resolve(additional_properties)
    if properties is None and additional_properties is None:
        return {}
    return None


def get_item_schema(schema: Object) -> Object:
    """Return the schema of a list's elements."""
    return resolve(schema.get("items", {}))


def is_free_form(schema: Object) -> bool:
    """Return whether the schema accepts any structure, as RawExtension, FieldsV1 and Quantity do."""
    has_structure = any(keyword in schema for keyword in ("properties", "additionalProperties", "items"))
    return not has_structure and schema.get("type") in (None, "object")


def find_unknown_fields(value: Any, schema: Object, path: str = "") -> list[str]:
    """Return the paths of fields missing from the schema, in the strict decoder's format."""
    unknown_paths: list[str] = []
    if isinstance(value, dict):
        if is_free_form(schema):
            return unknown_paths
        for name, child in value.items():
            child_schema = get_field_schema(schema, name)
            child_path = f"{path}.{name}" if path else name
            if child_schema is None:
                unknown_paths.append(child_path)
            else:
                unknown_paths += find_unknown_fields(child, child_schema, child_path)
    elif isinstance(value, list) and "items" in schema:
        element_schema = get_item_schema(schema)
        for index, child in enumerate(value):
            unknown_paths += find_unknown_fields(child, element_schema, f"{path}[{index}]")
    return unknown_paths


def drop_unknown(value: Any, schema: Object) -> Any:
    """Return the value without unknown fields and nulls, as a typed decoder would."""
    if isinstance(value, dict) and not is_free_form(schema):
        pruned = {}
        for name, child in value.items():
            child_schema = get_field_schema(schema, name)
            if child_schema is not None and child is not None:
                pruned[name] = drop_unknown(child, child_schema)
        return pruned
    if isinstance(value, list) and "items" in schema:
        element_schema = get_item_schema(schema)
        return [drop_unknown(child, element_schema) for child in value]
    return value


_JSON_TYPE_NAMES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "bool",
    int: "number",
    float: "number",
}


def find_type_error(value: Any, schema: Object, path: str = "", owner: str = "") -> str | None:
    """Return the first type mismatch as a Go JSON decoder message, or None. `owner` names the Go struct in it."""
    expected_type = schema.get("type")
    if value is None or "oneOf" in schema or schema.get("format") == "int-or-string":
        return None
    actual_type = _JSON_TYPE_NAMES[type(value)]
    matches_type = {
        "object": isinstance(value, dict),
        "array": isinstance(value, list),
        "string": isinstance(value, str),
        "boolean": isinstance(value, bool),
        "integer": isinstance(value, int) and not isinstance(value, bool),
        "number": isinstance(value, (int, float)) and not isinstance(value, bool),
    }
    if expected_type in matches_type and not matches_type[expected_type]:
        go_type = {"integer": schema.get("format", "int64"), "boolean": "bool"}.get(
            expected_type, expected_type
        )
        return f"json: cannot unmarshal {actual_type} into Go struct field {owner}{path} of type {go_type}"
    if isinstance(value, dict):
        for name, child in value.items():
            child_schema = get_field_schema(schema, name)
            if child_schema is not None and (
                error := find_type_error(child, child_schema, f"{path}.{name}", owner)
            ):
                return error
    elif isinstance(value, list) and "items" in schema:
        element_schema = get_item_schema(schema)
        for child in value:
            if error := find_type_error(child, element_schema, path, owner):
                return error
    return None


def find_missing_required(value: Any, schema: Object, path: str = "") -> list[str]:
    """Return the paths of all missing required fields."""
    missing_paths: list[str] = []
    if isinstance(value, dict):
        for name in schema.get("required", ()):
            if name not in value:
                missing_paths.append(f"{path}.{name}" if path else name)
        for name, child in value.items():
            child_schema = get_field_schema(schema, name)
            if child_schema:
                missing_paths += find_missing_required(
                    child, child_schema, f"{path}.{name}" if path else name
                )
    elif isinstance(value, list) and "items" in schema:
        element_schema = get_item_schema(schema)
        for index, child in enumerate(value):
            missing_paths += find_missing_required(child, element_schema, f"{path}[{index}]")
    return missing_paths


def fill_defaults(value: Any, schema: Object) -> None:
    """Fill in the defaults that the schema declares, such as protocol TCP, in place."""
    if isinstance(value, dict) and "properties" in schema:
        for name, property_schema in schema["properties"].items():
            if name in value:
                if value[name] is not None:
                    fill_defaults(value[name], resolve(property_schema))
            elif (
                property_schema.get("default") not in (None, "", 0, False)
                and property_schema["default"] != {}
            ):
                value[name] = copy.deepcopy(property_schema["default"])
    elif isinstance(value, dict) and isinstance(schema.get("additionalProperties"), dict):
        child_schema = resolve(schema["additionalProperties"])
        for child in value.values():
            fill_defaults(child, child_schema)
    elif isinstance(value, list) and "items" in schema:
        element_schema = get_item_schema(schema)
        for child in value:
            fill_defaults(child, element_schema)


def list_group_versions() -> list[str]:
    """Return the paths that have an OpenAPI v3 document, such as ``api/v1`` and ``apis/apps/v1``."""
    return sorted(_load_document()["members"])


def get_group_schemas(group_version: str) -> dict[str, Object]:
    """Return the schemas in one group version's OpenAPI document."""
    return {name: get_definition(name) for name in _load_document()["members"][group_version]}
