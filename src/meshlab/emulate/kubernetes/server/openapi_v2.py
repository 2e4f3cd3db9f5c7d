"""The protobuf encoding of the OpenAPI v2 document, which kubectl requests to validate manifests of kind List.

It contains only the parts that kubectl reads: the definitions with their types, properties and kinds.

References
----------
gnostic-models, ``openapiv2/OpenAPIv2.proto``: Document.definitions 9, NamedSchema, Schema.
"""

import json
from functools import cache
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas
from meshlab.emulate.kubernetes.objects.status import Object

CONTENT_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
_GVK_EXTENSION = "x-kubernetes-group-version-kind"


def _encode_varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    encoded.append(value)
    return bytes(encoded)


def _encode_field(number: int, data: bytes | str) -> bytes:
    """Encode a length-delimited field (wire type 2)."""
    raw = data.encode() if isinstance(data, str) else data
    return _encode_varint(number << 3 | 2) + _encode_varint(len(raw)) + raw


def _encode_named_schema(name: str, value: bytes) -> bytes:
    return _encode_field(1, _encode_field(1, name) + _encode_field(2, value))


def _encode_schema(schema: Object) -> bytes:
    """Encode a Schema message.

    Its field numbers are: 1 ``$ref``, 2 format, 19 required, 21 additional properties, 22 type, 23 items, 25
    properties and 31 vendor extensions.
    """
    all_of = schema.get("allOf")
    reference = all_of[0].get("$ref") if all_of and len(all_of) == 1 else schema.get("$ref")
    if reference is not None:
        return _encode_field(1, reference.replace("#/components/schemas/", "#/definitions/"))
    kind = schema.get("type")
    if "oneOf" in schema:
        kind = "string"
    encoded = b""
    if "format" in schema:
        encoded += _encode_field(2, schema["format"])
    for name in schema.get("required") or ():
        encoded += _encode_field(19, name)
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict):
        encoded += _encode_field(21, _encode_field(1, _encode_schema(extra)))
    if kind is not None:
        encoded += _encode_field(22, _encode_field(1, kind))
    if "items" in schema:
        encoded += _encode_field(23, _encode_field(1, _encode_schema(schema["items"])))
    if "properties" in schema:
        encoded += _encode_field(
            25,
            b"".join(
                _encode_named_schema(n, _encode_schema(s)) for n, s in sorted(schema["properties"].items())
            ),
        )
    if _GVK_EXTENSION in schema:
        kinds: Any = json.dumps(schema[_GVK_EXTENSION])
        encoded += _encode_field(
            31, _encode_field(1, _GVK_EXTENSION) + _encode_field(2, _encode_field(2, kinds))
        )
    return encoded


@cache
def encode_document() -> bytes:
    """Encode the definitions of all served resources."""
    definitions: Object = {}
    for path in schemas.list_group_versions():
        definitions |= schemas.get_group_schemas(path)
    info = _encode_field(1, "Kubernetes") + _encode_field(2, schemas.get_version())
    body = b"".join(
        _encode_named_schema(name, _encode_schema(schema)) for name, schema in sorted(definitions.items())
    )
    # The fields of Document: swagger version, info, paths and definitions.
    return _encode_field(1, "2.0") + _encode_field(2, info) + _encode_field(8, b"") + _encode_field(9, body)
