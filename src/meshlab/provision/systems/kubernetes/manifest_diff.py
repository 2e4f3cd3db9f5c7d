"""Compare a manifest with a live Kubernetes object, field by field and list entry by list entry.

A path names an entry by what identifies it: ``spec.template.spec.containers[geth].args[--cache]``. An entry without
a name, such as an ingress rule, has the path of its list. `current` is None for an entry that is added, and `desired`
is None for one that is removed.

A difference counts only if applying the manifest would end it. Otherwise every run would repeat the same change:

- An entry that a controller or a webhook added to a keyed list stays, as server-side apply leaves it.
- A value that a webhook rewrote stays. The object's `APPLIED_ANNOTATION` has a digest of each value that meshlab
  applied. If meshlab still wants that value and still owns the field, then only admission can have changed it. A dry
  run would show the same, but a plan must work with read-only credentials.

A key that only the live object has is a difference if meshlab or a person set it, rather than the server, a webhook or
a controller:

- ``managedFields`` shows that for most keys. `added_fields` has the exceptions for those that a person set.
- An *atomic* value, such as the list of tolerations, has one owner for all its keys, including the defaulted ones.
  There the digests decide. If they cannot, every key counts that is not a known default.
- An earlier manifest can take the place of the live object. It is compared as one atomic value without digests.
"""

import base64
import hashlib
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.base.units import parse_kubernetes_quantity
from meshlab.live.secret import Secret
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.state.ownership import OWNER_ANNOTATION
from meshlab.provision.systems.kubernetes.added_fields import KINDS_WITH_ADDITIONS, is_default, may_be_added
from meshlab.provision.systems.kubernetes.field_owners import STRING_MAPS, FieldOwners
from meshlab.provision.systems.kubernetes.list_entries import (
    ARGUMENT_LISTS,
    Option,
    get_entry_name,
    mask_urls,
    parse_options,
    summarize_entry,
)

APPLIED_ANNOTATION = "meshlab/applied"
_SECRET_DATA_KEYS = ("data", "stringData")
_EXPLICIT_ZERO_FIELDS = frozenset(
    {
        "allowPrivilegeEscalation",
        "automountServiceAccountToken",
        "enableServiceLinks",
        "hostUsers",
        "runAsUser",
        "runAsGroup",
        "fsGroup",
        "emptyDir",
        "namespaceSelector",
        "podSelector",
    }
)
"""Fields that the server stores even if they are false, 0 or empty, and that mean something else when unset."""
_ATOMIC_DEFAULTS = {
    "protocol": "TCP",  # of a port in a NetworkPolicy
    "apiVersion": "v1",  # of a fieldRef
    "apiGroup": "rbac.authorization.k8s.io",  # of a subject or a roleRef
    "action": "replace",  # of a relabeling in a PodMonitor
}
"""The defaults that the server adds within the atomic values of meshlab's manifests."""
_KEPT_PATHS = (
    "apiVersion",
    "kind",
    "status",
    "metadata.generation",
    "metadata.creationTimestamp",
    f"metadata.annotations.{APPLIED_ANNOTATION}",
    f"metadata.annotations.{OWNER_ANNOTATION}",
    "spec.clusterIP",
    "spec.finalizers",
    "spec.volumeName",
)
"""The fields that an object keeps although its manifest omits them. The server or each apply sets them again."""
_SELECTOR_PATHS = ("spec.selector", "spec.selector.matchLabels", "spec.podSelector.matchLabels")
"""An additional label in a selector changes its meaning."""


@dataclass(frozen=True)
class _Field:
    """A place in an object.

    `key` is the last key of its path, and `is_secret` hides its values. `owners` is None if the object does not record
    them. `applied` holds the digests of the object's last apply. `is_map_key` holds for a label, a file and the like.
    With `keeps_additions`, a key that was added by hand is no difference.
    """

    path: str = ""
    key: str = ""
    is_secret: bool = False
    owners: FieldOwners | None = None
    applied: frozenset[str] = frozenset()
    is_map_key: bool = False
    keeps_additions: bool = False

    def get_child(self, key: str) -> _Field:
        path = f"{self.path}.{key}" if self.path else key
        owners = self.owners and self.owners.get_child(key)
        return replace(self, path=path, key=key, owners=owners, is_map_key=self.key in STRING_MAPS)

    def get_entry(self, entry: Any) -> _Field:
        owners = self.owners and self.owners.get_entry(entry)
        return replace(self.with_name(get_entry_name(self.key, entry)), owners=owners)

    def with_name(self, name: str) -> _Field:
        return replace(self, path=f"{self.path}[{name}]") if name else self

    def is_as_applied(self, digests: Iterable[str]) -> bool:
        """Return whether meshlab applied these values, and only admission can have changed the field since."""
        return self.owners is not None and self.owners.includes_meshlab and self.applied.issuperset(digests)

    def is_omitted(self, value: Any) -> bool:
        """Return whether the server stores nothing for this value."""
        if self.is_map_key and value == "":
            return False
        return self.key not in _EXPLICIT_ZERO_FIELDS and value in ("", {}, [], False, 0)


def diff_manifest(desired: Mapping[str, Any], live: Mapping[str, Any]) -> Iterator[FieldDiff]:
    """Yield the fields that applying a manifest would change. `live` is an earlier manifest if it has no UID."""
    return _diff_object(desired, live, _get_root(live))


def changes_template(template: Mapping[str, Any], live: Mapping[str, Any]) -> bool:
    """Return whether applying a pod template to a live controller, such as a StatefulSet, replaces its pods."""
    field = _get_root(live).get_child("spec").get_child("template")
    return any(_diff_values(template, dig(live, "spec", "template"), field))


def _get_root(live: Mapping[str, Any]) -> _Field:
    if not dig(live, "metadata", "uid"):
        return _Field(owners=FieldOwners.of_manifest())
    applied = dig(live, "metadata", "annotations", APPLIED_ANNOTATION) or ""
    return _Field(owners=FieldOwners.of_object(live), applied=frozenset(applied.split()))


def list_accepted_paths(desired: Mapping[str, Any], live: Mapping[str, Any]) -> list[str]:
    """Return the fields that differ from the manifest, but stay because a controller or a webhook set them."""
    changed = {edit.path for edit in diff_manifest(desired, live)}
    return sorted({edit.path for edit in _diff_object(desired, live, _Field())} - changed)


def annotate_applied(manifest: Mapping[str, Any]) -> dict[str, Any]:
    """Return a manifest with the `APPLIED_ANNOTATION`. A Secret gets none, because a digest can confirm a guess."""
    if manifest["kind"] == "Secret":
        return dict(manifest)
    digests = " ".join(sorted(_iter_digests(manifest, _Field())))
    annotations = {**manifest["metadata"].get("annotations", {}), APPLIED_ANNOTATION: digests}
    return {**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}}


def _iter_digests(value: Any, field: _Field) -> Iterator[str]:
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from _iter_digests(item, field.get_child(key))
        return
    yield _digest(value, field)
    if isinstance(value, (list, tuple)):
        for entry in value:
            if get_entry_name(field.key, entry):
                yield from _iter_digests(entry, field.get_entry(entry))


def _digest(value: Any, field: _Field) -> str:
    """Return 48 bits that identify a value in its place. A named entry of a list counts only by its name."""
    if isinstance(value, (list, tuple)):
        value = [get_entry_name(field.key, entry) or entry for entry in value]
    text = json.dumps([field.path, value], sort_keys=True)
    return base64.b64encode(hashlib.sha256(text.encode()).digest()[:6]).decode()


def _diff_object(desired: Mapping[str, Any], live: Mapping[str, Any], root: _Field) -> Iterator[FieldDiff]:
    root = replace(root, keeps_additions=desired.get("kind") in KINDS_WITH_ADDITIONS)
    for key, value in desired.items():
        if key not in ("apiVersion", "kind"):
            is_secret = desired.get("kind") == "Secret" and key in _SECRET_DATA_KEYS
            yield from _diff_values(value, live.get(key), replace(root.get_child(key), is_secret=is_secret))
    yield from _diff_surplus_keys(desired, live, root)


def _diff_values(desired: Any, live: Any, field: _Field) -> Iterator[FieldDiff]:
    if desired == live:  # Most subtrees are equal, and pairing their entries is slow.
        return
    path = field.path
    if isinstance(desired, (list, tuple)) and isinstance(live, (list, tuple, type(None))):
        diff_list = _diff_arguments if field.key in ARGUMENT_LISTS else _diff_entries
        yield from diff_list(desired, live or (), field)
    elif isinstance(desired, Mapping) and isinstance(live, Mapping):
        for key, value in desired.items():
            yield from _diff_values(value, live.get(key), field.get_child(key))
        yield from _diff_surplus_keys(desired, live, field)
    elif field.is_as_applied(_iter_digests(desired, field)):
        return
    elif live is None:
        if not field.is_omitted(desired):
            yield FieldDiff(path, None, _mask(desired) if field.is_secret else _show(desired))
    elif path.partition(".")[0] in _SECRET_DATA_KEYS:
        # A line that was added by hand may contain a password.
        new_value = _mask(desired) if field.is_secret else mask_urls(_find_added_lines(desired, str(live)))
        yield FieldDiff(path, _mask(live), new_value, description=f"{path} differs")
    elif not _is_same_quantity(desired, live):
        yield FieldDiff(path, _mask(live) if isinstance(live, (Mapping, list)) else live, desired)


def _is_same_quantity(desired: Any, live: Any) -> bool:
    """Return whether both values spell the same quantity, such as ``1Gi`` and ``1024Mi``."""
    quantity = parse_kubernetes_quantity(desired)
    return quantity is not None and quantity == parse_kubernetes_quantity(live)


def _diff_surplus_keys(
    desired: Mapping[str, Any], live: Mapping[str, Any], parent: _Field
) -> Iterator[FieldDiff]:
    """Yield what an apply removes among the keys that only the live object has."""
    for key in sorted(live.keys() - desired.keys()):
        field, value = parent.get_child(key), live[key]
        if parent.path in _SELECTOR_PATHS:
            yield FieldDiff(field.path, value, description=f"{parent.path} also has {key}")
        elif not _is_dropped(field, parent, desired, live):
            continue
        elif isinstance(value, Mapping) and value:
            yield from _diff_surplus_keys({}, value, field)
        elif isinstance(value, list):
            yield from _diff_values([], value, field)
        else:
            is_file = parent.path in (*_SECRET_DATA_KEYS, "binaryData")
            yield FieldDiff(field.path, _mask(value) if is_file else _show(value))


def _is_dropped(field: _Field, parent: _Field, desired: Mapping[str, Any], live: Mapping[str, Any]) -> bool:
    """Return whether an apply removes a field that only the `live` parent has, or may remove a part of it."""
    value = live[field.key]
    if parent.owners is None or field.owners is None:
        return False
    if value is None or field.path in _KEPT_PATHS:
        return False
    # The server returns some structs even if they are unset.
    if value in ("", {}, []) and field.is_omitted(value):
        return False
    # The server fills a claim template with defaults, and no apply can change it.
    if field.path.startswith("spec.volumeClaimTemplates["):
        return False
    # The three sources of the module docstring, in order: managedFields, the digests and the known defaults.
    if not parent.owners.is_atomic:
        if field.owners.is_atomic and field.owners.includes_controller:
            return False
        if field.owners.includes_meshlab:
            return True
        if field.keeps_additions or may_be_added(field.path) or not field.owners.includes_manual_writer:
            return False
        return field.is_map_key or not is_default(field.key, desired, live)
    if field.applied and field.owners.includes_meshlab:
        return not field.applied.isdisjoint(_iter_digests(value, field))
    return field.is_map_key or value != _ATOMIC_DEFAULTS.get(field.key)


def _pair_entries[Entry](
    desired: Sequence[Entry],
    live: Sequence[Entry],
    *tests: Callable[[Entry, Entry], bool],
) -> tuple[dict[int, int], list[Entry]]:
    """Return the live index of each desired index that has one, and the other live entries. Earlier `tests` win."""
    pairs: dict[int, int] = {}
    unpaired = dict(enumerate(live))
    for is_pair in tests:
        for index, entry in enumerate(desired):
            if index in pairs:
                continue
            partner = next((number for number, other in unpaired.items() if is_pair(entry, other)), None)
            if partner is not None:
                pairs[index] = partner
                del unpaired[partner]
    return pairs, list(unpaired.values())


def _diff_order(pairs: Mapping[int, int], field: _Field) -> Iterator[FieldDiff]:
    positions = [pairs[index] for index in sorted(pairs)]
    if positions != sorted(positions):
        yield FieldDiff(field.path, description=f"{field.path} has its entries in another order")


def _diff_arguments(desired: Sequence[Any], live: Sequence[Any], field: _Field) -> Iterator[FieldDiff]:
    if field.is_as_applied([_digest(desired, field)]):
        return
    new, old = parse_options(desired), parse_options(live)
    pairs, removed = _pair_entries(new, old, Option.__eq__, lambda one, other: one.name == other.name)
    for option in removed:
        yield _describe_removal(field.with_name(option.name), option.masked_value)
    for index, option in enumerate(new):
        entry = field.with_name(option.name)
        if index not in pairs:
            yield _describe_addition(entry, option.masked_value)
        elif (previous := old[pairs[index]]) != option:
            yield _describe_change(entry, previous.masked_value, option.masked_value)
    yield from _diff_order(pairs, field)


def _diff_entries(desired: Sequence[Any], live: Sequence[Any], field: _Field) -> Iterator[FieldDiff]:
    """Compare two lists. Entries are paired by equal content first, and then by name alone."""

    def get_name(entry: Any) -> str:
        return get_entry_name(field.key, entry)

    def has_same_name(entry: Any, other: Any) -> bool:
        return get_name(entry) == get_name(other) != ""

    def has_same_content(entry: Any, other: Any) -> bool:
        return get_name(entry) == get_name(other) and not any(_diff_values(entry, other, content))

    is_as_applied = field.is_as_applied([_digest(desired, field)])
    content = _Field(key=field.key)
    if field.owners and field.owners.is_atomic and not is_as_applied:
        # The list will be replaced, so a live entry with a further key is another entry.
        content = replace(content, owners=FieldOwners.of_manifest())
    pairs, surplus = _pair_entries(desired, live, has_same_content, has_same_name)
    for entry in surplus:
        if field.owners is None or field.owners.would_remove(entry, is_as_applied=is_as_applied):
            summary = summarize_entry(field.key, entry, is_declared=False)
            yield _describe_removal(field.get_entry(entry), summary)
    for index, entry in enumerate(desired):
        place = field.get_entry(entry)
        if index in pairs:
            diff_entry = _diff_variable if field.key in ("env", "httpHeaders") else _diff_values
            yield from diff_entry(entry, live[pairs[index]], place)
            continue
        is_removed_by_admission = is_as_applied and place.is_as_applied(digests=())
        if not is_removed_by_admission:
            yield _describe_addition(place, summarize_entry(field.key, entry, is_declared=True))
    if not is_as_applied:
        yield from _diff_order(pairs, field)


def _diff_variable(desired: Mapping[str, Any], live: Mapping[str, Any], field: _Field) -> Iterator[FieldDiff]:
    if any(_diff_values(desired, live, field)):
        # A value that replaced a reference was set by hand.
        current = summarize_entry(field.key, live, is_declared="value" in desired)
        yield _describe_change(field, current, summarize_entry(field.key, desired, is_declared=True))


def _describe_addition(field: _Field, value: Any) -> FieldDiff:
    return FieldDiff(field.path, None, value, f"{_name_entry(field, value)} is missing")


def _describe_removal(field: _Field, value: Any) -> FieldDiff:
    return FieldDiff(field.path, value, None, f"{_name_entry(field, value)} is set, but is not in the plan")


def _name_entry(field: _Field, value: Any) -> str:
    return field.path if field.path.endswith("]") else f"{field.path}: {json.dumps(value, sort_keys=True)}"


def _describe_change(field: _Field, current: Any, desired: Any) -> FieldDiff:
    if isinstance(current, str) and isinstance(desired, str) and "\n" in desired:  # a script
        return FieldDiff(
            field.path, _mask(current), _find_added_lines(desired, current), f"{field.path} differs"
        )
    looks_unchanged = current == desired  # The difference is in a masked part.
    return FieldDiff(field.path, current, desired, f"{field.path} differs" if looks_unchanged else "")


def _find_added_lines(desired: str, live: str) -> str | None:
    """Return the lines of `desired` that `live` lacks. A single-line value is returned as it is."""
    live_lines = live.splitlines() if "\n" in desired else ()
    return "\n".join(line for line in desired.splitlines() if line not in live_lines) or None


def _show(value: Any) -> Any:
    """Return a value for display. An empty string would look like an unset field."""
    return '""' if value == "" else mask_urls(value)


def _mask(value: Any) -> Secret[str]:
    return Secret(str(value), name="a part of a Kubernetes object")
