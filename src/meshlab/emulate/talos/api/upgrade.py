"""The Talos 1.13 upgrade API: the client pulls an image, installs it for the next boot, then reboots."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

from meshlab.emulate.image_catalog import missing
from meshlab.emulate.talos.api.errors import Fault
from meshlab.emulate.talos.api.tls import Caller
from meshlab.live._generated import lifecycle_pb2
from meshlab.live.talos.config_schema.minors import UnknownTalos, minor
from meshlab.live.talos.extensions import EMPTY_SCHEMATIC
from meshlab.live.talos.extensions import schematic_of as schematic_of

if TYPE_CHECKING:
    from meshlab.emulate.talos.environment import Host

pb: Any = lifecycle_pb2

PLAIN = EMPTY_SCHEMATIC


def version_of(image: str) -> str:
    """Return the Talos version in an installer image's tag.

    Raise `TalosRpcError` if the tag has no version, the image does not exist or the version is unsupported.
    """
    tag = image.rpartition(":")[2].partition("@")[0]
    if not (tag.startswith("v") and tag[1:2].isdigit()):
        raise Fault("INVALID_ARGUMENT", f"image {image!r} has no version tag such as :v1.13.9")
    if reason := missing(image):
        raise Fault("UNKNOWN", f"error validating installer image {reason}")
    try:
        minor(tag)
    except UnknownTalos as error:
        raise Fault("UNKNOWN", f"error validating installer image {image!r}: {error}") from None
    return tag


class ImageCalls:
    """``machine.ImageService``. It records image names and downloads nothing."""

    def __init__(self, machine: Host) -> None:
        self._images = machine.images

    async def Pull(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        if not request.image_ref:
            raise Fault("INVALID_ARGUMENT", "image reference is missing")
        if reason := missing(request.image_ref):  # v1.13.9 internal/app/images/images.go
            raise Fault("NOT_FOUND", f"error pulling image: {reason}")
        self._images.add((request.containerd.driver, request.containerd.namespace, request.image_ref))
        yield pb.ImageServicePullResponse(name=request.image_ref)

    async def List(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """List the pulled images."""
        for name in sorted({name for _, _, name in self._images}):
            yield pb.ImageServiceListResponse(name=name)


class LifecycleCalls:
    """``machine.LifecycleService``. The caller is responsible for checking quorum and for locking."""

    def __init__(self, machine: Host) -> None:
        self._machine = machine

    async def Upgrade(self, request: Any, caller: Caller) -> AsyncIterator[Any]:
        """Stage a pulled image for the next boot."""
        machine = self._machine
        if not request.source.image_name:
            raise Fault("INVALID_ARGUMENT", "image name is missing")
        if not machine.disk.installed:
            raise Fault("FAILED_PRECONDITION", "the machine is not installed")
        if machine.busy is not None:
            raise Fault("FAILED_PRECONDITION", f"the machine is busy: {machine.busy}")
        version = version_of(request.source.image_name)
        containerd = request.containerd
        if (containerd.driver, containerd.namespace, request.source.image_name) not in machine.images:
            raise Fault("INTERNAL", f"upgrade failed: image {request.source.image_name!r}: not found")
        yield self._progress(message=f"installing {request.source.image_name}")
        await asyncio.sleep(machine.site.timings.install_s)
        machine.disk.stage(version, schematic_of(request.source.image_name))
        yield self._progress(exit_code=0)

    @staticmethod
    def _progress(**fields: Any) -> Any:
        return pb.LifecycleServiceUpgradeResponse(progress=fields)
