"""The protobuf encoding of the OpenAPI v2 document, which kubectl requests to validate manifests of kind List.

It contains only the parts that kubectl reads: the definitions with their types, properties and kinds.

References
----------
gnostic-models, ``openapiv2/OpenAPIv2.proto``: Document.definitions 9, NamedSchema, Schema.
"""

from __future__ import annotations

import json
from functools import cache
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.status import Object

CONTENT_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
_KINDS = "x-kubernetes-group-version-kind"


def _varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _bytes(number: int, data: bytes | str) -> bytes:
    raw = data.encode() if isinstance(data, str) else data
    return _varint(number << 3 | 2) + _varint(len(raw)) + raw


def _named(name: str, value: bytes) -> bytes:
    return _bytes(1, _bytes(1, name) + _bytes(2, value))


def _schema(schema: Object) -> bytes:
    all_of = schema.get("allOf")
    reference = all_of[0].get("$ref") if all_of and len(all_of) == 1 else schema.get("$ref")
    if reference is not None:
        return _bytes(1, reference.replace("#/components/schemas/", "#/definitions/"))
    kind = schema.get("type")
    if "oneOf" in schema:
        kind = "string"
    encoded = b""
    if "format" in schema:
        encoded += _bytes(2, schema["format"])
    for name in schema.get("required") or ():
        encoded += _bytes(19, name)
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict):
        encoded += _bytes(21, _bytes(1, _schema(extra)))
    if kind is not None:
        encoded += _bytes(22, _bytes(1, kind))
    if "items" in schema:
        encoded += _bytes(23, _bytes(1, _schema(schema["items"])))
    if "properties" in schema:
        encoded += _bytes(
            25, b"".join(_named(n, _schema(s)) for n, s in sorted(schema["properties"].items()))
        )
    if _KINDS in schema:
        kinds: Any = json.dumps(schema[_KINDS])
        encoded += _bytes(31, _bytes(1, _KINDS) + _bytes(2, _bytes(2, kinds)))
    return encoded


@cache
def document() -> bytes:
    """Encode the definitions of all served resources."""
    definitions: Object = {}
    for path in schemas.group_versions():
        definitions |= schemas.members(path)
    info = _bytes(1, "Kubernetes") + _bytes(2, schemas.version())
    body = b"".join(_named(name, _schema(schema)) for name, schema in sorted(definitions.items()))
    return _bytes(1, "2.0") + _bytes(2, info) + _bytes(8, b"") + _bytes(9, body)
