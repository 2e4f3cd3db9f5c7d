"""JSON patch, JSON merge patch and strategic merge patch. Server-side apply is in ``fields``."""

import copy
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.status import ApiError, Object, bad_request


def apply_json_patch(target: Object, operations: Any) -> Object:
    """Return the target with RFC 6902 operations applied.

    Raises
    ------
    ApiError
        400 if the operations are malformed, 422 if one cannot be applied.
    """
    import jsonpatch
    import jsonpointer

    try:
        patched: Object = jsonpatch.JsonPatch(operations).apply(target)
    except (jsonpatch.InvalidJsonPatch, TypeError) as error:
        raise bad_request(f"error decoding patch: {error}") from None
    except jsonpatch.JsonPatchException, jsonpointer.JsonPointerException:
        raise ApiError(
            422, "Invalid", "the server rejected our request due to an error in our request"
        ) from None
    return patched


def apply_merge_patch(target: Any, patch: Any) -> Any:
    """Return the target with an RFC 7386 merge patch applied."""
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    merged = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            merged.pop(name, None)
        else:
            merged[name] = apply_merge_patch(merged.get(name), value)
    return merged


def apply_strategic_merge(target: Any, patch: Any, schema: Object) -> Any:
    """Return the target with a strategic merge patch applied. Lists are merged by their schema's merge key.

    Raises
    ------
    ApiError
        400, when an element of a keyed list lacks its key.
    """
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    directive = patch.get("$patch")
    if directive == "replace":
        return _strip_directives(patch)
    if directive == "delete":
        return {}
    merged = dict(target) if isinstance(target, dict) else {}
    if "$retainKeys" in patch:
        merged = {k: v for k, v in merged.items() if k in patch["$retainKeys"]}
    for name, value in patch.items():
        if name.startswith("$setElementOrder/") or name in ("$patch", "$retainKeys"):
            continue
        if name.startswith("$deleteFromPrimitiveList/"):
            field = name.split("/", 1)[1]
            merged[field] = [v for v in merged.get(field, []) if v not in value]
        elif value is None:
            merged.pop(name, None)
        else:
            field_schema = schemas.get_field_schema(schema, name) or {}
            merged[name] = _merge_field(merged.get(name), value, field_schema)
    for name, order in patch.items():
        if name.startswith("$setElementOrder/"):
            field = name.split("/", 1)[1]
            if field in merged:
                merged[field] = _reorder_elements(
                    merged[field], order, schemas.get_field_schema(schema, field) or {}
                )
    return merged


def _merge_field(old: Any, new: Any, schema: Object) -> Any:
    strategy = schema.get("x-kubernetes-patch-strategy", "")
    if isinstance(new, dict):
        return apply_strategic_merge(old, new, schema)
    if not isinstance(new, list) or "merge" not in strategy.split(","):
        return [_strip_directives(v) for v in new] if isinstance(new, list) else new
    key = schema.get("x-kubernetes-patch-merge-key")
    if key is None:
        return [*(old or []), *(v for v in new if v not in (old or []))]
    return _merge_keyed_list(old or [], new, key, schemas.get_item_schema(schema))


def _merge_keyed_list(old: list[Any], new: list[Any], key: str, element_schema: Object) -> list[Any]:
    if any(isinstance(v, dict) and v.get("$patch") == "replace" for v in new):
        return [_strip_directives(v) for v in new if v.get("$patch") != "replace"]
    merged = list(old)
    for value in new:
        if not isinstance(value, dict) or key not in value:
            raise bad_request(f"map: {value!r} does not contain declared merge key: {key}")
        index = next((i for i, v in enumerate(merged) if v.get(key) == value[key]), None)
        if value.get("$patch") == "delete":
            merged = [v for v in merged if v.get(key) != value[key]]
        elif index is None:
            merged.append(apply_strategic_merge({}, value, element_schema))
        else:
            merged[index] = apply_strategic_merge(merged[index], value, element_schema)
    return merged


def _reorder_elements(values: list[Any], order: list[Any], schema: Object) -> list[Any]:
    """Sort the elements that appear in ``order``. All other elements keep their positions."""
    key = schema.get("x-kubernetes-patch-merge-key")

    def identify(value: Any) -> Any:
        return value.get(key) if key and isinstance(value, dict) else value

    ordered_ids = [identify(v) for v in order]
    sorted_values = sorted(
        (v for v in values if identify(v) in ordered_ids), key=lambda v: ordered_ids.index(identify(v))
    )
    result: list[Any] = []
    for value in values:
        if identify(value) in ordered_ids:
            result.append(sorted_values.pop(0))
        else:
            result.append(value)
    return result


def _strip_directives(value: Any) -> Any:
    if isinstance(value, dict):
        return {k: _strip_directives(v) for k, v in value.items() if not k.startswith("$") and v is not None}
    if isinstance(value, list):
        return [_strip_directives(v) for v in value]
    return value
