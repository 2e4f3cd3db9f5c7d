"""A Python client for the Talos API, covering the ``talosctl`` operations that meshlab needs."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.live.secret import Secret
from meshlab.live.talos.channel import Channel, TalosChannel
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.resources import (
    ACTIVE_CONFIG,
    MACHINE_CONFIG,
    PERSISTENT_CONFIG,
    VERSION,
    Resource,
    ResourceType,
    find_type,
    from_message,
)
from meshlab.live.talos.talosconfig import Talosconfig

ApplyMode = Literal["reboot", "auto", "no-reboot", "staged", "try"]
BOOT_ID_PATH = "/proc/sys/kernel/random/boot_id"


@dataclass(frozen=True)
class MachineEvent:
    """One event of a machine: ``kind`` is the message's name (``SequenceEvent``…), ``payload`` the message."""

    id: str
    actor_id: str
    """Identifies the API request that caused the event, such as the one that `TalosClient.reboot` sends."""
    kind: str
    payload: Any


class TalosClient:
    """A client for one machine. Every method raises `TalosError` if its call fails.

    Parameters
    ----------
    endpoint
        Host, ``host:port`` or URL.
    talosconfig
        The credentials. None for maintenance mode (``talosctl --insecure``).
    node
        The machine that the endpoint should proxy calls to.
    timeout_s
        The default deadline of each call.
    dial
        Maps the endpoint's host to the address to connect to.
    fingerprint
        The pinned certificate fingerprint (``talosctl --cert-fingerprint``). Empty disables pinning.
    channel
        A channel to use instead, such as Omni's proxy. All other arguments except `node` are then ignored.
    """

    def __init__(
        self,
        endpoint: str,
        talosconfig: Talosconfig | None,
        *,
        node: str | None = None,
        timeout_s: float = 10.0,
        dial: Callable[[str], str] | None = None,
        fingerprint: str = "",
        channel: Channel | None = None,
    ) -> None:
        from meshlab.live._generated import cosi_resource_pb2, lifecycle_pb2, machine_pb2, time_pb2

        self.node = node
        self._channel = channel or TalosChannel(
            endpoint, talosconfig, timeout_s=timeout_s, dial=dial, fingerprint=fingerprint
        )
        # Generated protobuf modules. `_pb` is the machine API's, and COSI is Talos' resource API.
        self._pb: Any = machine_pb2
        self._cosi: Any = cosi_resource_pb2
        self._lifecycle: Any = lifecycle_pb2
        # gRPC service descriptors.
        self._machine: Any = machine_pb2.DESCRIPTOR.services_by_name["MachineService"]
        self._state: Any = cosi_resource_pb2.DESCRIPTOR.services_by_name["State"]
        self._time: Any = time_pb2.DESCRIPTOR.services_by_name["TimeService"]

    def __enter__(self) -> TalosClient:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._channel.close()

    @property
    def name(self) -> str:
        """The target machine's name or address, as passed by the caller."""
        return self.node or self._channel.host

    @property
    def server_fingerprint(self) -> str:
        """The fingerprint of the endpoint's certificate, once a call has reached it."""
        return self._channel.server_fingerprint

    def set_timeout(self, timeout_s: float) -> TalosClient:
        """Set the default deadline and return this client."""
        self._channel.timeout_s = timeout_s
        return self

    # --- calls

    def _call_machine(self, method: str, request: Any = None, *, timeout_s: float | None = None) -> Any:
        """Make a unary MachineService call and return the single message in its reply."""
        return self._unwrap_reply(method, self._call(self._machine, method, request, timeout_s=timeout_s))

    def _call(self, service: Any, method: str, request: Any = None, *, timeout_s: float | None = None) -> Any:
        from google.protobuf.empty_pb2 import Empty

        message = Empty() if request is None else request
        return self._channel.call(service, method, message, node=self.node, timeout_s=timeout_s)

    def _unwrap_reply(self, method: str, reply: Any) -> Any:
        for message in reply.messages:
            error = _extract_proxy_error(message, self.name, method)
            if error is not None:
                raise error
            return message
        raise TalosError("INTERNAL", "empty reply from the Talos API", self.name, method)

    # --- machine information and logs

    def version(self, *, timeout_s: float | None = None) -> Any:
        """Return ``machine.Version``, with ``version.tag``, ``platform`` and ``features``."""
        return self._call_machine("Version", timeout_s=timeout_s)

    def talos_version(self) -> str:
        """Return the running version, such as ``v1.13.9``. Works in maintenance mode on every minor version."""
        return str(self.get(VERSION, "version").data["version"])

    def hostname(self) -> str:
        """Return the hostname."""
        return str(self._call_machine("Hostname").hostname)

    def service_list(self) -> dict[str, Any]:
        """Return ``machine.ServiceInfo``, with ``state`` and ``health``, by service ID."""
        return {service.id: service for service in self._call_machine("ServiceList").services}

    def service_restart(self, service: str) -> None:
        """Restart a service. Talos allows this for the kubelet, but not for etcd."""
        self._call_machine("ServiceRestart", self._pb.ServiceRestartRequest(id=service))

    def read(self, path: str, *, timeout_s: float | None = None) -> bytes:
        """Return the content of a file."""
        return b"".join(self._stream_bytes("Read", self._pb.ReadRequest(path=path), timeout_s))

    def list_directory(self, path: str) -> dict[str, bool]:
        """Return whether each entry of a directory is a directory, by name. A missing directory is empty."""
        entries = {}
        try:
            for item in self._stream(self._machine, "List", self._pb.ListRequest(root=path), None):
                if error := _extract_proxy_error(item, self.name, "List"):
                    raise error
                if item.relative_name not in ("", "."):
                    entries[item.relative_name] = item.is_dir
        except TalosError as failure:
            if "no such file or directory" not in failure.message:
                raise
        return entries

    def boot_id(self, *, timeout_s: float | None = None) -> str:
        """Return the kernel's boot ID, which changes on every reboot."""
        return self.read(BOOT_ID_PATH, timeout_s=timeout_s).decode().strip()

    def clock(self) -> Any:
        """Make the machine query its time server, and return both times as ``time.Time``."""
        return self._unwrap_reply("Time", self._call(self._time, "Time"))

    def mounts(self) -> list[Any]:
        """Return a ``machine.MountStat`` for each mounted file system."""
        return list(self._call_machine("Mounts").stats)

    def read_dmesg(self) -> Iterator[bytes]:
        """Stream the kernel log in chunks."""
        return self._stream_bytes("Dmesg", self._pb.DmesgRequest())

    def log_names(self) -> list[str]:
        """Return the names of the available service and system logs."""
        return sorted(self._call_machine("LogsContainers").ids)

    def read_log(self, service: str, *, tail: int = -1) -> Iterator[bytes]:
        """Stream the last `tail` lines of a service's log in chunks, or all lines for -1."""
        request = self._pb.LogsRequest(namespace="system", id=service, driver="CONTAINERD", tail_lines=tail)
        return self._stream_bytes("Logs", request)

    def pod_containers(self) -> list[Any]:
        """Return a ``machine.ContainerInfo`` for each pod container, including exited ones and sandboxes."""
        request = self._pb.ContainersRequest(namespace="k8s.io", driver="CRI")
        return list(self._call_machine("Containers", request).containers)

    def read_container_log(self, id: str) -> Iterator[bytes]:
        """Stream the raw CRI log of a container from :meth:`pod_containers`."""
        request = self._pb.LogsRequest(namespace="k8s.io", id=id, driver="CRI", tail_lines=-1)
        return self._stream_bytes("Logs", request)

    def _stream_bytes(self, method: str, request: Any, timeout_s: float | None = None) -> Iterator[bytes]:
        for item in self._stream(self._machine, method, request, timeout_s):
            error = _extract_proxy_error(item, self.name, method)
            if error is not None:
                raise error
            yield item.bytes

    def _stream(self, service: Any, method: str, request: Any, timeout_s: float | None) -> Iterator[Any]:
        return self._channel.stream(service, method, request, node=self.node, timeout_s=timeout_s)

    # --- configuration and lifecycle

    def machine_configuration(self) -> Secret[str]:
        """Return the machine config that the next boot will use.

        It is read as a resource, because the file on the STATE partition is inaccessible since Talos 1.12. A
        machine that booted from that file has only the active config resource, with the same text.
        """
        specs = {resource.id: resource.spec for resource in self.list(MACHINE_CONFIG)}
        spec = specs.get(PERSISTENT_CONFIG) or specs.get(ACTIVE_CONFIG)
        if spec is None:
            raise TalosError("NOT_FOUND", "the machine has no configuration", self.name, "List")
        return Secret(spec.yaml_marshalled.decode(), name=f"machine configuration of {self.name}")

    def apply_configuration(
        self,
        config: Secret[str] | str,
        *,
        mode: ApplyMode = "auto",
        dry_run: bool = False,
        timeout_s: float | None = None,
        revert_after_s: float | None = None,
    ) -> Any:
        """Apply a config and return ``machine.ApplyConfiguration``, with ``mode_details`` and ``warnings``.

        The default mode is ``auto``, as in talosctl. The protocol's default would reboot. In mode ``try``, Talos
        restores the previous config after `revert_after_s`, by default one minute.
        """
        text = config.reveal() if isinstance(config, Secret) else config
        request = self._pb.ApplyConfigurationRequest(
            data=text.encode(), mode=mode.upper().replace("-", "_"), dry_run=dry_run
        )
        if revert_after_s is not None:
            request.try_mode_timeout.FromMilliseconds(round(1000 * revert_after_s))
        return self._call_machine("ApplyConfiguration", request, timeout_s=timeout_s)

    def bootstrap(self, *, recover_etcd: bool = False, recover_skip_hash_check: bool = False) -> None:
        """Bootstrap etcd. Call this once per cluster, on one control-plane node.

        Talos does not prevent a second node from bootstrapping a separate cluster, so the caller must.
        ``ALREADY_EXISTS`` means that this node is bootstrapped, and ``FAILED_PRECONDITION`` that it is not
        ready.
        """
        request = self._pb.BootstrapRequest(
            recover_etcd=recover_etcd, recover_skip_hash_check=recover_skip_hash_check
        )
        self._call_machine("Bootstrap", request)

    def reboot(self, *, mode: Literal["default", "powercycle", "force"] = "default") -> str:
        """Request a reboot and return the actor ID for :meth:`events`."""
        return str(self._call_machine("Reboot", self._pb.RebootRequest(mode=mode.upper())).actor_id)

    def reset(
        self,
        *,
        graceful: bool = True,
        reboot: bool = True,
        wipe: Sequence[str] = (),
        timeout_s: float | None = None,
    ) -> str:
        """Request a reset and return the actor ID.

        Parameters
        ----------
        graceful
            Drain, and leave etcd first.
        wipe
            The partitions to wipe (``STATE``, ``EPHEMERAL``). If empty, the whole disk is wiped, after which a
            cloud machine cannot boot.
        """
        labels = [self._pb.ResetPartitionSpec(label=label, wipe=True) for label in wipe]
        request = self._pb.ResetRequest(graceful=graceful, reboot=reboot, system_partitions_to_wipe=labels)
        return str(self._call_machine("Reset", request, timeout_s=timeout_s).actor_id)

    def upgrade(self, image: str, *, timeout_s: float | None = None) -> list[str]:
        """Pull and install an image as talosctl 1.13 does, and return the installer's messages.

        Call :meth:`reboot` afterwards. The caller must check etcd quorum, because Talos does not.
        """
        lifecycle = self._lifecycle.DESCRIPTOR.services_by_name["LifecycleService"]
        containerd = self.pull(image, timeout_s=timeout_s)
        request = self._lifecycle.LifecycleServiceUpgradeRequest(
            containerd=containerd, source={"image_name": image}
        )
        messages = []
        for item in self._stream(lifecycle, "Upgrade", request, timeout_s):
            if item.progress.WhichOneof("response") == "message":
                messages.append(str(item.progress.message))
            elif item.progress.exit_code != 0:
                raise TalosError(
                    "ABORTED", f"installer exited with code {item.progress.exit_code}", self.name, "Upgrade"
                )
        return messages

    def pull(self, image: str, *, of_pods: bool = False, timeout_s: float | None = None) -> dict[str, str]:
        """Pull an image into the system or pod namespace of containerd, and return the driver and namespace.

        The driver is ``CRI`` for both: the other one keeps images in memory (v1.14.0-rc.1 cmd/talosctl, image.go).
        """
        service = self._lifecycle.DESCRIPTOR.services_by_name["ImageService"]
        containerd = {"driver": "CRI", "namespace": "NS_CRI" if of_pods else "NS_SYSTEM"}
        request = self._lifecycle.ImageServicePullRequest(containerd=containerd, image_ref=image)
        for _ in self._stream(service, "Pull", request, timeout_s):
            pass
        return containerd

    def upgrade_and_reboot(self, image: str) -> str:
        """Upgrade with the single call used before Talos 1.13, and return the actor ID.

        Talos drains the node. A control-plane node rejects the call if etcd is unhealthy.
        """
        return str(self._call_machine("Upgrade", self._pb.UpgradeRequest(image=image)).actor_id)

    def kubeconfig(self) -> Secret[str]:
        """Return an admin kubeconfig for the cluster."""
        from google.protobuf.empty_pb2 import Empty

        archive_bytes = b"".join(self._stream_bytes("Kubeconfig", Empty()))
        with tarfile.open(fileobj=io.BytesIO(archive_bytes), mode="r:gz") as archive:
            first_member = archive.next()  # Talos omits the end-of-archive marker, so reading further fails
            file = archive.extractfile(first_member) if first_member is not None else None
            if file is None:
                raise TalosError("INTERNAL", "the response contains no kubeconfig", self.name, "Kubeconfig")
            return Secret(file.read().decode(), name="kubeconfig")

    # --- etcd

    def etcd_member_list(self, *, query_local: bool = False) -> list[Any]:
        """Return a ``machine.EtcdMember`` for each member.

        Any control plane may answer, unless ``query_local`` asks for this machine's own etcd. Either needs a quorum.
        """
        return list(
            self._call_machine(
                "EtcdMemberList", self._pb.EtcdMemberListRequest(query_local=query_local)
            ).members
        )

    def etcd_status(self) -> Any:
        """Return the local member's ``machine.EtcdMemberStatus``: leader, Raft term and index, and size."""
        return self._call_machine("EtcdStatus").member_status

    def etcd_alarms(self) -> list[Any]:
        """Return a ``machine.EtcdMemberAlarm`` for each active alarm."""
        return list(self._call_machine("EtcdAlarmList").member_alarms)

    def etcd_remove_member(self, member_id: int) -> None:
        """Remove a member by its id."""
        self._call_machine("EtcdRemoveMemberByID", self._pb.EtcdRemoveMemberByIDRequest(member_id=member_id))

    def etcd_forfeit_leadership(self) -> str:
        """Transfer leadership and return the new leader's name. Empty if this member was not the leader."""
        return str(
            self._call_machine("EtcdForfeitLeadership", self._pb.EtcdForfeitLeadershipRequest()).member
        )

    def etcd_disarm(self) -> None:
        """Disarm the alarms of all members."""
        self._call_machine("EtcdAlarmDisarm")

    def etcd_defragment(self, *, timeout_s: float = 60.0) -> None:
        """Defragment the local member, which serves no requests in the meantime."""
        self._call_machine("EtcdDefragment", timeout_s=timeout_s)

    def etcd_snapshot(self, *, timeout_s: float = 120.0) -> Iterator[bytes]:
        """Stream an etcd snapshot in chunks."""
        for item in self._stream(self._machine, "EtcdSnapshot", self._pb.EtcdSnapshotRequest(), timeout_s):
            yield item.bytes

    def etcd_recover(self, snapshot: Iterable[bytes], *, timeout_s: float = 120.0) -> None:
        """Upload a snapshot to bootstrap from, see :meth:`bootstrap`."""
        from meshlab.live._generated import common_pb2

        common_pb: Any = common_pb2
        chunks = (common_pb.Data(bytes=chunk) for chunk in snapshot)
        self._unwrap_reply(
            "EtcdRecover",
            self._channel.send_stream(self._machine, "EtcdRecover", chunks, timeout_s=timeout_s),
        )

    # --- watching

    def events(
        self, *, tail: int = 0, since_s: int = 0, actor_id: str = "", timeout_s: float = 60.0
    ) -> Iterator[MachineEvent]:
        """Yield up to `tail` past events (-1 for all), then new events as they occur.

        The stream runs until the machine closes it, or fails with DEADLINE_EXCEEDED after `timeout_s`. The
        first event is an empty hello, after which no event is missed.
        """
        request = self._pb.EventsRequest(tail_events=tail, tail_seconds=since_s, with_actor_id=actor_id)
        for item in self._stream(self._machine, "Events", request, timeout_s):
            yield self._parse_event(item)

    def _parse_event(self, item: Any) -> MachineEvent:
        kind = item.data.type_url.rsplit("/", 1)[-1].rsplit(".", 1)[-1]
        message_class = getattr(self._pb, kind, None) if kind else None
        payload = message_class.FromString(item.data.value) if message_class is not None else None
        return MachineEvent(item.id, item.actor_id, kind or "hello", payload)

    # --- resources

    def get(self, kind: ResourceType | str, id: str, namespace: str | None = None) -> Resource:
        """Return a resource, or fail with ``NOT_FOUND``."""
        type_name, resolved_namespace = _resolve_type_and_namespace(kind, namespace)
        request = self._cosi.GetRequest(namespace=resolved_namespace, type=type_name, id=id)
        return from_message(self._call(self._state, "Get", request).resource)

    def list(self, kind: ResourceType | str, namespace: str | None = None) -> list[Resource]:
        """Return all resources of a type, sorted by ID."""
        type_name, resolved_namespace = _resolve_type_and_namespace(kind, namespace)
        request = self._cosi.ListRequest(namespace=resolved_namespace, type=type_name)
        items = [from_message(item.resource) for item in self._stream(self._state, "List", request, None)]
        return sorted(items, key=lambda resource: resource.id)


def _resolve_type_and_namespace(kind: ResourceType | str, namespace: str | None) -> tuple[str, str]:
    resource_type = find_type(kind) if isinstance(kind, str) else kind
    if resource_type is None and namespace is None:
        raise ValueError(f"unknown resource type {kind!r}; specify its namespace")
    if resource_type is None:
        return str(kind), namespace or ""
    return resource_type.name, namespace or resource_type.namespace


def _extract_proxy_error(item: Any, node: str, method: str) -> TalosError | None:
    """Return the per-node error embedded in a successful proxied reply, if any."""
    if not item.HasField("metadata") or not item.metadata.error:
        return None
    import grpc

    metadata = item.metadata
    names = {code.value[0]: code.name for code in grpc.StatusCode}
    name = names.get(metadata.status.code, "UNKNOWN") if metadata.HasField("status") else "UNKNOWN"
    return TalosError(name, metadata.error, metadata.hostname or node, method)
