"""Compare an export's OpenTofu resources with those of the earlier export in its folder."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.parsing.coercion import dig

_MAX_NAMES = 4
_INSTANCE_CHANGES = {
    ("private_ip",): (
        "another address needs a new instance, so `tofu apply` refuses it for {}. Restore `address`"
    ),
    ("instance_type",): (
        "`tofu apply` ignores the new instance type of {}. For one instance at a time, run `talosctl shutdown`, change"
        " its type in EC2, start it, and wait until etcd is healthy and Vault is unsealed"
    ),
    ("root_block_device", "volume_size"): (
        "another volume size for {} resizes no partition with a fixed size, and EBS refuses a smaller one"
    ),
}
"""The warning for a change of each attribute of an instance."""


def describe_resource_changes(text: str, earlier_text: str) -> Iterator[str]:
    """Yield warnings about removed resources and changed instances. Both arguments are JSON, or empty."""
    new, old = _index_resources(text), _index_resources(earlier_text)
    if removed := [address for address in old if address not in new]:
        yield (
            f"`tofu apply` destroys {join_truncated(removed, _MAX_NAMES)}, which the export no longer has. Read"
            " `tofu plan` first"
        )
    instances = [address for address in new if address.startswith("aws_instance.") and address in old]
    for keys, warning in _INSTANCE_CHANGES.items():
        if changed := [name for name in instances if dig(new[name], *keys) != dig(old[name], *keys)]:
            yield warning.format(join_truncated(changed, _MAX_NAMES))


def _index_resources(text: str) -> dict[str, Any]:
    """Return the resources by address. A missing or damaged file has none, and the export replaces it."""
    try:
        by_kind = json.loads(text)["resource"]
        return {f"{kind}.{name}": item for kind, items in by_kind.items() for name, item in items.items()}
    except AttributeError, KeyError, TypeError, ValueError:
        return {}
