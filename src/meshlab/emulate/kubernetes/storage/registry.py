"""The object registry of the emulated Kubernetes API server, which sits between the HTTP handlers and etcd.

It creates, updates, applies and deletes objects with the semantics of kube-apiserver.
"""

import copy
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from meshlab.emulate.kubernetes.objects import defaults, meta, schemas, status, validation
from meshlab.emulate.kubernetes.objects.resources import ApiResource
from meshlab.emulate.kubernetes.objects.status import ApiError, Object
from meshlab.emulate.kubernetes.storage import deletion, noderestriction, ownership
from meshlab.emulate.kubernetes.storage.admission import AdmissionChain
from meshlab.emulate.kubernetes.storage.ownership import WriteOptions
from meshlab.emulate.kubernetes.storage.reader import RegistryReader
from meshlab.emulate.kubernetes.storage.store import (
    KeyChanged,
    KeyExists,
    KeyValueStorage,
)
from meshlab.emulate.kubernetes.storage.watchcache import decode, encode

EVENT_TTL_S = 3600
"""The default of kube-apiserver's ``--event-ttl``."""

Warnings = list[str]


@dataclass
class WriteResult:
    """The outcome of a write: the object, whether it is new, and warnings for the client."""

    item: Object
    created: bool
    warnings: list[str]


class ObjectRegistry(RegistryReader):
    """Read and write access to the objects of one API server."""

    def __init__(self, storage: KeyValueStorage, service_network: str) -> None:
        super().__init__(storage)
        self._admission = AdmissionChain(self, service_network)

    async def create(
        self, resource: ApiResource, namespace: str, body: Object, write_options: WriteOptions
    ) -> WriteResult:
        """Default, admit, validate and store a new object.

        Raises
        ------
        ApiError
            400, 403, 404 (namespace), 409, 422 or 500, as the real server does.
        """
        item, warnings = self._decode_body(resource, namespace, body, write_options)
        metadata = item["metadata"]
        if metadata.get("resourceVersion"):
            raise status.bad_request("resourceVersion should not be set on objects to be created")
        name_prefix = metadata.get("generateName")
        if not metadata.get("name") and name_prefix:
            metadata["name"] = name_prefix + meta.generate_suffix()
        for field in ("uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"):
            metadata.pop(field, None)
        if resource.has_subresource("status"):
            item.pop("status", None)
        schema = self._get_schema(resource)
        defaults.apply_defaults(resource.kind, item, schema)
        if resource.has_subresource("status"):
            item.setdefault("status", {})
        metadata["uid"] = meta.new_uid()
        metadata["creationTimestamp"] = meta.now()
        if _has_generation(item):
            metadata["generation"] = 1
        noderestriction.check_create(write_options.user, resource.plural, item)
        if resource.kind == "Node":
            noderestriction.check_node_write(write_options.user, item)
        warnings += await self._admission.admit_create(resource, item, dry_run=write_options.dry_run)
        self._validate(resource, item, None)
        if not write_options.apply:
            metadata["managedFields"] = ownership.update_managed_fields(None, item, schema, write_options)
        if write_options.dry_run:
            if await self._get_entry(resource, namespace, metadata["name"]) is not None:
                raise status.already_exists(resource.plural, resource.group, metadata["name"])
        else:
            key = resource.build_key(namespace, metadata["name"])
            try:
                revision = await self._call_storage(
                    self.storage.create(key, encode(item), ttl_s=_get_ttl_s(resource))
                )
            except KeyExists:
                await self._admission.release_cluster_ip(resource, item)
                raise status.already_exists(resource.plural, resource.group, metadata["name"]) from None
            metadata["resourceVersion"] = str(revision)
        return WriteResult(self.to_api_form(resource, item), True, warnings)

    def _get_schema(self, resource: ApiResource) -> Object:
        schema = schemas.find_kind_schema(resource.group, resource.version, resource.kind)
        if schema is None:
            raise LookupError(f"no schema for {resource.api_version} {resource.kind}")
        return schema

    def _decode_body(
        self, resource: ApiResource, namespace: str, body: Object, write_options: WriteOptions
    ) -> tuple[Object, Warnings]:
        if not isinstance(body, dict):
            raise status.bad_request("the request body is not an object")
        if (body.get("apiVersion"), body.get("kind")) != (resource.api_version, resource.kind):
            actual_type = f"{body.get('apiVersion', '')}, Kind={body.get('kind', '')}"
            wanted_type = f"{resource.api_version}, Kind={resource.kind}"
            if body.get("kind") or body.get("apiVersion"):
                raise status.bad_request(
                    f"the object provided is unrecognized (must be of type {resource.kind}): "
                    f"{actual_type} is not {wanted_type}"
                )
        body = {"apiVersion": resource.api_version, "kind": resource.kind, **body}
        schema = self._get_schema(resource)
        prefix = f'{resource.kind} in version "{resource.version}" cannot be handled as a {resource.kind}: '
        if error := schemas.find_type_error(body, schema, owner=resource.kind):
            raise status.bad_request(prefix + error)
        unknown_fields = [f'unknown field "{p}"' for p in schemas.find_unknown_fields(body, schema)]
        if unknown_fields and write_options.validation == "Strict":
            raise status.bad_request(prefix + "strict decoding error: " + ", ".join(unknown_fields))
        item = copy.deepcopy(schemas.drop_unknown(body, schema))
        metadata = item.setdefault("metadata", {})
        if resource.namespaced:
            body_namespace = metadata.setdefault("namespace", namespace)
            if body_namespace != namespace:
                raise status.bad_request(
                    "the namespace of the provided object does not match the namespace sent on the request"
                )
        else:
            metadata.pop("namespace", None)
        return item, unknown_fields if write_options.validation != "Ignore" else []

    def _validate(self, resource: ApiResource, item: Object, old: Object | None) -> None:
        causes = validation.validate_object(resource.kind, item, old)
        for path in schemas.find_missing_required(item, self._get_schema(resource)):
            if not any(field.startswith(path) or path.startswith(field) for field, _, _ in causes):
                causes.append(validation.required_error(path))
        if causes:
            raise status.invalid(resource.kind, resource.group, item["metadata"].get("name", ""), causes)

    async def update(
        self,
        resource: ApiResource,
        namespace: str,
        name: str,
        mutate: Callable[[Object], Object],
        write_options: WriteOptions,
        *,
        retry: bool = True,
    ) -> WriteResult:
        """Read, modify and write an object, retrying after a concurrent write.

        Parameters
        ----------
        mutate
            Returns the new object, given a copy of the live one that it may modify.

        Raises
        ------
        ApiError
            400, 403, 404, 409, 422 or 500, as the real server does.
        """
        while True:
            entry = await self._require_entry(resource, namespace, name)
            old = decode(entry.value, entry.revision)
            body = mutate(copy.deepcopy(old))
            expected_version = body.get("metadata", {}).get("resourceVersion", "")
            if expected_version and expected_version != str(entry.revision) and not write_options.apply:
                raise status.conflict(resource.plural, resource.group, name)
            new, warnings = await self._prepare_update(resource, namespace, old, body, write_options)
            if write_options.dry_run:
                return WriteResult(self.to_api_form(resource, new), False, warnings)
            try:
                if deletion.is_ready_for_removal(new):
                    revision = await self._call_storage(self.storage.delete(entry.key, entry.revision))
                    await self._admission.release_cluster_ip(resource, new)
                elif encode(new) == encode(old):
                    revision = entry.revision
                else:
                    revision = await self._call_storage(
                        self.storage.update(
                            entry.key, encode(new), entry.revision, ttl_s=_get_ttl_s(resource)
                        )
                    )
            except KeyChanged:
                if not retry:
                    raise status.conflict(resource.plural, resource.group, name) from None
                continue
            new["metadata"]["resourceVersion"] = str(revision)
            return WriteResult(self.to_api_form(resource, new), False, warnings)

    async def update_unchecked(
        self, resource: ApiResource, namespace: str, name: str, mutate: Callable[[Object], Object]
    ) -> Object:
        """Modify a stored object without validation or admission, retrying on conflict. For the server's own use."""
        while True:
            entry = await self._require_entry(resource, namespace, name)
            item = mutate(decode(entry.value, entry.revision))
            with suppress(KeyChanged):
                revision = await self._call_storage(
                    self.storage.update(entry.key, encode(item), entry.revision)
                )
                item["metadata"]["resourceVersion"] = str(revision)
                return item

    async def _prepare_update(
        self, resource: ApiResource, namespace: str, old: Object, body: Object, write_options: WriteOptions
    ) -> tuple[Object, Warnings]:
        name = meta.get_name(old)
        new, warnings = self._decode_body(resource, namespace, body, write_options)
        metadata = new["metadata"]
        old_metadata = old["metadata"]
        if metadata.get("name", name) != name:
            raise status.bad_request(
                f"the name of the object ({metadata['name']}) does not match the name on the URL ({name})"
            )
        if metadata.get("uid") and metadata["uid"] != old_metadata["uid"]:
            raise status.conflict(
                resource.plural,
                resource.group,
                name,
                f"Precondition failed: UID in precondition: {metadata['uid']}, "
                f"UID in object meta: {old_metadata['uid']}",
            )
        submitted_fields = metadata.get("managedFields")
        for field in (
            "name",
            "namespace",
            "uid",
            "creationTimestamp",
            "deletionTimestamp",
            "deletionGracePeriodSeconds",
            "generation",
            "resourceVersion",
            "generateName",
        ):
            if field in old_metadata:
                metadata[field] = old_metadata[field]
            else:
                metadata.pop(field, None)
        if write_options.subresource == "status":
            without_status = {k: v for k, v in old.items() if k != "status"}
            metadata = {
                **old_metadata,
                "managedFields": submitted_fields or old_metadata.get("managedFields", []),
            }
            new = {**without_status, "metadata": metadata, "status": new.get("status", {})}
            if resource.kind == "Node":
                new["metadata"] = metadata = {
                    **metadata,
                    "labels": body["metadata"].get("labels") or old_metadata.get("labels", {}),
                    "annotations": body["metadata"].get("annotations") or old_metadata.get("annotations", {}),
                }
        elif resource.has_subresource("status"):
            if "status" in old:
                new["status"] = copy.deepcopy(old["status"])
            else:
                new.pop("status", None)
        if resource.kind == "Node":
            noderestriction.check_node_write(write_options.user, new, old)
        schema = self._get_schema(resource)
        if write_options.subresource != "status":
            defaults.apply_defaults(resource.kind, new, schema)
            _preserve_server_set_fields(resource, old, new)
            self._admission.admit_update(resource, new, old)
            if _has_generation(new) and new["spec"] != old.get("spec"):
                metadata["generation"] = old_metadata.get("generation", 0) + 1
            self._validate(resource, new, old)
        if not write_options.apply:
            submitted = {**new, "metadata": {**metadata, "managedFields": submitted_fields}}
            metadata["managedFields"] = ownership.update_managed_fields(old, submitted, schema, write_options)
        return new, warnings

    async def apply(
        self, resource: ApiResource, namespace: str, name: str, body: Object, write_options: WriteOptions
    ) -> WriteResult:
        """Create or update an object by server-side apply.

        Raises
        ------
        ApiError
            409, listing the fields, if the apply changes fields that another manager owns.
        """
        schema = self._get_schema(resource)
        declared, warnings = self._decode_body(resource, namespace, body, write_options)
        if declared["metadata"].get("managedFields") is not None:
            raise status.bad_request("metadata.managedFields must be nil")
        if declared["metadata"].setdefault("name", name) != name:
            raise status.bad_request(
                f"the name of the object ({declared['metadata']['name']}) does not match the name on the URL ({name})"
            )

        def merge_into(live: Object | None) -> Object:
            return ownership.apply(live, declared, schema, write_options)

        while True:
            try:
                entry = await self._get_entry(resource, namespace, name)
                if entry is None:
                    if write_options.subresource:
                        raise status.not_found(resource.plural, resource.group, name)
                    if declared["metadata"].get("uid"):
                        raise status.conflict(resource.plural, resource.group, name)
                    result = await self.create(resource, namespace, merge_into(None), write_options)
                else:
                    expected_version = declared["metadata"].get("resourceVersion")
                    if expected_version and expected_version != str(entry.revision):
                        raise status.conflict(resource.plural, resource.group, name)
                    result = await self.update(resource, namespace, name, merge_into, write_options)
            except ApiError as error:
                # Retry if the object was created or deleted since it was read.
                if error.reason in ("AlreadyExists",) or (error.reason == "NotFound" and entry is not None):
                    continue
                raise
            result.warnings += warnings
            return result

    async def delete(
        self, resource: ApiResource, namespace: str, name: str, options: Object, write_options: WriteOptions
    ) -> tuple[Object, bool]:
        """Delete an object, or mark it for deletion if it has finalizers or a grace period.

        Return the object's latest state and whether it was removed.
        """
        self._admission.record_deletion(resource, name)
        while True:
            entry = await self._require_entry(resource, namespace, name)
            item = decode(entry.value, entry.revision)
            deletion.check_preconditions(resource, item, options.get("preconditions") or {})
            grace_period_s = deletion.get_grace_period_s(resource, item, options)
            terminating_item = deletion.mark_for_deletion(resource, item, options, grace_period_s)
            if write_options.dry_run:
                return item, terminating_item is None
            try:
                if terminating_item is None:
                    await self._call_storage(self.storage.delete(entry.key, entry.revision))
                    await self._admission.release_cluster_ip(resource, item)
                    return item, True
                if encode(terminating_item) != encode(item):
                    revision = await self._call_storage(
                        self.storage.update(entry.key, encode(terminating_item), entry.revision)
                    )
                    terminating_item["metadata"]["resourceVersion"] = str(revision)
                return terminating_item, False
            except KeyChanged:
                continue


def _has_generation(item: Object) -> bool:
    return isinstance(item.get("spec"), dict) and item["kind"] not in (
        "Service",
        "Namespace",
        "Node",
        "PersistentVolume",
        "PersistentVolumeClaim",
        "Lease",
    )


def _get_ttl_s(resource: ApiResource) -> int:
    return EVENT_TTL_S if resource.plural == "events" else 0


def _preserve_server_set_fields(resource: ApiResource, old: Object, new: Object) -> None:
    """Copy server-assigned spec fields that a full replacement omitted."""
    old_spec = old.get("spec")
    spec = new.get("spec")
    if not isinstance(old_spec, dict) or not isinstance(spec, dict):
        return
    fields = {
        "Service": ("clusterIP", "clusterIPs"),
        "PersistentVolumeClaim": ("volumeName", "storageClassName"),
        "Pod": ("nodeName",),
        "Node": ("podCIDR", "podCIDRs", "providerID"),
        "Namespace": ("finalizers",),
    }.get(resource.kind, ())
    for field in fields:
        if field in old_spec and not spec.get(field):
            spec[field] = old_spec[field]
