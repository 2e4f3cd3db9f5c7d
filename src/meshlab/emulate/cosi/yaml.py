"""Render a resource's protobuf spec as YAML in Talos's format."""

import ipaddress
from datetime import UTC
from typing import Any

from meshlab.live import yaml_text

IRREGULAR_KEYS = {
    "affiliate_id": "affiliateID",
    "allowed_ips": "allowedIPs",
    "member_id": "memberID",
    "disk_id": "diskID",
    "partition_uuid": "partitionUUID",
    "internal_dns": "internalDNS",
    "external_dns": "externalDNS",
    "kube_span": "kubespan",
    "api_server_port": "port",
    "serial_number": "serialnumber",
    "ntp_servers": "timeServers",
}

ENUM_PREFIXES = (
    "PEER_STATE_",
    "TYPE_",
    "MACHINE_STAGE_",
    "VOLUME_PHASE_",
    "VOLUME_TYPE_",
    "OPER_STATE_",
    "LINK_",
    "FILESYSTEM_TYPE_",
    "ENCRYPTION_PROVIDER_",
    "ADDRESS_SORT_ALGORITHM_",
)

ENUM_WORDS = {"CONTROL_PLANE": "controlplane", "SHUTTING_DOWN": "shutting down"}


def render_spec_yaml(message: Any, *, keep_names: bool = False) -> str:
    """Render a spec with camelCase keys, addresses as text and enums as lower-case words.

    ``keep_names`` preserves the protobuf snake_case names, for disk and Omni resources.
    """
    return yaml_text.dump(spec_to_dict(message, keep_names=keep_names))


def render_literal_block(text: str) -> str:
    """Render text as a YAML literal block, the format that Talos uses for machine configurations."""
    if not text.endswith("\n"):
        chomping = "-"
    elif text.endswith("\n\n"):
        chomping = "+"
    else:
        chomping = ""
    # "|4" declares the block's indentation. The chomping indicator preserves the trailing newlines.
    return f"|4{chomping}\n" + "\n".join(f"    {line}" if line else "" for line in text.split("\n"))


def spec_to_dict(message: Any, *, keep_names: bool = False) -> dict[str, Any]:
    """Convert a spec to plain data with Talos's key names."""
    result: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        key = field.name if keep_names else _to_camel_case(field.name)
        if _is_map(field):
            result[key] = dict(value)
        elif field.is_repeated:
            result[key] = [_convert_value(element, field, keep_names) for element in value]
        elif field.message_type is not None and not message.HasField(field.name):
            if field.message_type.full_name.startswith("common.Net"):
                result[key] = ""
        else:
            result[key] = _convert_value(value, field, keep_names)
    return result


def _to_camel_case(name: str) -> str:
    if name in IRREGULAR_KEYS:
        return IRREGULAR_KEYS[name]
    first, *rest = name.split("_")
    return first + "".join({"id": "Id", "ips": "IPs"}.get(word, word.capitalize()) for word in rest)


def _is_map(field: Any) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _convert_value(value: Any, field: Any, keep_names: bool) -> Any:
    if field.enum_type is not None:
        return format_enum(field.enum_type.values_by_number[value].name)
    if field.message_type is None:
        return value.hex(":") if isinstance(value, bytes) else value
    name = field.message_type.full_name
    if name == "common.NetIP":
        return str(ipaddress.ip_address(value.ip))
    if name == "common.NetIPPrefix":
        return f"{ipaddress.ip_address(value.ip)}/{value.prefix_length}"
    if name == "common.NetIPPort":
        return format_endpoint(value)
    if name == "google.protobuf.Timestamp":
        return value.ToDatetime(tzinfo=UTC).isoformat().replace("+00:00", "Z")
    if name == "google.protobuf.Duration":
        return f"{value.seconds}s"
    return spec_to_dict(value, keep_names=keep_names)


def format_enum(name: str) -> str:
    """Return the YAML form of an enum value, e.g. ``up`` for ``PEER_STATE_UP``."""
    for prefix in ENUM_PREFIXES:
        if name.startswith(prefix):
            name = name.removeprefix(prefix)
            break
    return ENUM_WORDS.get(name, name.lower())


def format_endpoint(value: Any) -> str:
    """Format a ``common.NetIPPort``. Return an empty string if it is unset."""
    if not value.ip:
        return ""
    address = ipaddress.ip_address(value.ip)
    return f"[{address}]:{value.port}" if address.version == 6 else f"{address}:{value.port}"
