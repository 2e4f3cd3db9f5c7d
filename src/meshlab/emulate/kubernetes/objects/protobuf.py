"""Decode the protobuf request bodies of kubectl's typed clients into JSON objects.

No encoder is needed, because every client that sends protobuf also accepts JSON responses. Go's protobuf
encoder writes non-pointer fields even when they are empty. The decoder omits these, as Go's JSON encoder would.
"""

import base64
import gzip
import json
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from meshlab.emulate.kubernetes.objects import schemas, status
from meshlab.emulate.kubernetes.objects.status import Object

MAGIC = b"k8s\x00"
_META_PACKAGE = "k8s.io.apimachinery.pkg.apis.meta.v1."
_FIELDS_KEPT_WHEN_ZERO = {
    "replicas",
    "gracePeriodSeconds",
    "terminationGracePeriodSeconds",
    "tolerationSeconds",
    "partition",
    "expirationSeconds",
    "runAsUser",
    "runAsGroup",
    "fsGroup",
    "value",
    "backoffLimit",
    "revisionHistoryLimit",
}
_FIELDS_KEPT_WHEN_FALSE = {
    "allowPrivilegeEscalation",
    "automountServiceAccountToken",
    "blockOwnerDeletion",
    "controller",
    "enableServiceLinks",
    "immutable",
    "orphanDependents",
    "privileged",
    "readOnlyRootFilesystem",
    "runAsNonRoot",
}
_FIELDS_OMITTED_WHEN_EMPTY = {
    "status",
    "strategy",
    "updateStrategy",
    "metadata",
    "resources",
    "loadBalancer",
    "source",
    "spec",
}


@cache
def _load_message_types() -> dict[str, dict[str, list[str]]]:
    """Return each message's fields by number, as [name, type, rule]. The rule marks a ``map`` or a ``list``."""
    compressed = (Path(__file__).parent / "protos.json.gz").read_bytes()
    message_types: dict[str, dict[str, list[str]]] = json.loads(gzip.decompress(compressed))
    return message_types


def _read_varint(data: bytes, offset: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[offset]
        offset += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, offset
        shift += 7


def _iter_fields(data: bytes) -> Iterator[tuple[int, int | bytes]]:
    offset = 0
    while offset < len(data):
        key, offset = _read_varint(data, offset)
        number = key >> 3
        wire_type = key & 7
        # Wire type 0 is a varint, 1 is 8 bytes and 5 is 4 bytes. Anything else has a length prefix.
        if wire_type == 0:
            value, offset = _read_varint(data, offset)
            yield number, value
        else:
            length, offset = {1: (8, offset), 5: (4, offset)}.get(wire_type) or _read_varint(data, offset)
            if offset + length > len(data):
                raise IndexError("truncated field")
            yield number, data[offset : offset + length]
            offset += length


def _to_signed(value: int) -> int:
    return value - (1 << 64) if value >= 1 << 63 else value


def _get_string(message: dict[int, Any], number: int) -> str:
    return bytes(message.get(number, b"")).decode()


def _decode_special_type(kind: str, data: bytes) -> tuple[bool, Any]:
    """Decode a type with a custom JSON form, such as Quantity. Return (whether it is such a type, value)."""
    name = kind.rpartition(".")[2]
    if kind.endswith("api.resource.Quantity"):
        return True, _get_string(dict(_iter_fields(data)), 1)
    if kind in (_META_PACKAGE + "Time", _META_PACKAGE + "MicroTime", _META_PACKAGE + "Timestamp"):
        import datetime

        # Field 1 is seconds and field 2 is nanoseconds.
        fields = dict(_iter_fields(data))
        if not fields.get(1):
            return True, None
        moment = datetime.datetime.fromtimestamp(_to_signed(int(fields[1])), datetime.UTC)
        if name == "MicroTime":
            moment = moment.replace(microsecond=int(fields.get(2, 0)) // 1000)
            return True, moment.strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        return True, moment.strftime("%Y-%m-%dT%H:%M:%SZ")
    if kind.endswith("intstr.IntOrString"):
        # Field 1 selects the integer (field 2) or the string (field 3).
        fields = dict(_iter_fields(data))
        return True, _get_string(fields, 3) if fields.get(1) else _to_signed(int(fields.get(2, 0)))
    if kind == _META_PACKAGE + "FieldsV1" or kind.endswith("runtime.RawExtension"):
        raw = _get_string(dict(_iter_fields(data)), 1)
        return True, json.loads(raw) if raw else None
    if kind == _META_PACKAGE + "Verbs" or name == "ExtraValue":
        return True, [bytes(v).decode() for n, v in _iter_fields(data) if n == 1 and isinstance(v, bytes)]
    return False, None


def _decode_value(kind: str, raw: int | bytes) -> Any:
    if isinstance(raw, int):
        return bool(raw) if kind == "bool" else _to_signed(raw)
    if kind == "string":
        return raw.decode()
    if kind == "bytes":
        return base64.b64encode(raw).decode()
    is_special_type, value = _decode_special_type(kind, raw)
    return value if is_special_type else _decode_message(kind, raw)


def _decode_message(kind: str, data: bytes) -> Object:
    field_types = _load_message_types()[kind]
    schema_name = "io.k8s." + kind.removeprefix("k8s.io.")
    try:
        properties: Object | None = schemas.get_definition(schema_name).get("properties", {})
    except KeyError:
        properties = None
    decoded: Object = {}
    for number, raw in _iter_fields(data):
        if str(number) not in field_types:
            continue
        name, field_type, rule = field_types[str(number)]
        if rule == "map":
            assert isinstance(raw, bytes)
            entry = dict(_iter_fields(raw))
            empty: int | bytes = b""
            decoded.setdefault(name, {})[_get_string(entry, 1)] = _decode_value(
                field_type, entry.get(2, empty)
            )
            continue
        value = _decode_value(field_type, raw)
        if rule == "list":
            decoded.setdefault(name, []).append(value)
        elif properties is not None and name not in properties and isinstance(value, dict):
            # An embedded Go struct: JSON inlines its fields.
            decoded |= value
        elif not _should_omit(name, value):
            decoded[name] = value
    return decoded


def _should_omit(name: str, value: Any) -> bool:
    if value is None or value == "":
        return True
    if value is False:
        return name not in _FIELDS_KEPT_WHEN_FALSE
    if value == 0 and isinstance(value, int):
        return name not in _FIELDS_KEPT_WHEN_ZERO
    return value == {} and name in _FIELDS_OMITTED_WHEN_EMPTY


def decode(body: bytes) -> Object:
    """Decode a body that consists of the magic number and a runtime.Unknown envelope.

    Raises
    ------
    ApiError
        400 if the body is malformed or its kind is unknown.
    """
    if not body.startswith(MAGIC):
        raise status.bad_request(
            "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"
        )
    try:
        # Field 1 of the envelope is the TypeMeta and field 2 is the encoded object.
        envelope = dict(_iter_fields(body[len(MAGIC) :]))
        type_meta = dict(_iter_fields(bytes(envelope.get(1, b""))))
        api_version, kind = _get_string(type_meta, 1), _get_string(type_meta, 2)
        group, _, version = api_version.rpartition("/")
        schema = _resolve_message_name(group, version, kind)
        item = _decode_message(schema, bytes(envelope.get(2, b"")))
    except (IndexError, UnicodeDecodeError, ValueError, TypeError) as error:
        raise status.bad_request(f"the protobuf body cannot be decoded: {error}") from None
    except KeyError:
        raise status.bad_request(f'no kind "{kind}" is registered for version "{api_version}"') from None
    return {"apiVersion": api_version, "kind": kind, **item}


def _resolve_message_name(group: str, version: str, kind: str) -> str:
    short_group = group.split(".")[0] or "core"
    name = f"k8s.io.api.{short_group}.{version}.{kind}"
    return name if name in _load_message_types() else _META_PACKAGE + kind
