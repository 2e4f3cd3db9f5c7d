"""The Talos 1.13 upgrade API: the client pulls an image, installs it for the next boot, then reboots."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from meshlab.emulate.image_catalog import find_pull_error
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.live._generated import lifecycle_pb2
from meshlab.live.talos.config_schema.minors import UnknownTalos, get_minor
from meshlab.live.talos.extensions import parse_schematic_id as parse_schematic_id

pb: Any = lifecycle_pb2


def parse_installer_version(image: str) -> str:
    """Return the Talos version in an installer image's tag.

    Raise `TalosRpcError` if the tag has no version, the image does not exist or the version is unsupported.
    """
    tag = image.rpartition(":")[2].partition("@")[0]
    if not (tag.startswith("v") and tag[1:2].isdigit()):
        raise TalosRpcError("INVALID_ARGUMENT", f"image {image!r} has no version tag such as :v1.13.9")
    if reason := find_pull_error(image):
        raise TalosRpcError("UNKNOWN", f"error validating installer image {reason}")
    try:
        get_minor(tag)
    except UnknownTalos as error:
        raise TalosRpcError("UNKNOWN", f"error validating installer image {image!r}: {error}") from None
    return tag


class ImageCalls:
    """``machine.ImageService``. It records image names and downloads nothing."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._images = machine.images

    async def Pull(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        if not request.image_ref:
            raise TalosRpcError("INVALID_ARGUMENT", "image reference is missing")
        if reason := find_pull_error(request.image_ref):  # v1.13.9 internal/app/images/images.go
            raise TalosRpcError("NOT_FOUND", f"error pulling image: {reason}")
        self._images.add((request.containerd.driver, request.containerd.namespace, request.image_ref))
        yield pb.ImageServicePullResponse(name=request.image_ref)

    async def List(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """List the pulled images."""
        for name in sorted({name for _, _, name in self._images}):
            yield pb.ImageServiceListResponse(name=name)


class LifecycleCalls:
    """``machine.LifecycleService``. The caller is responsible for checking quorum and for locking."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    async def Upgrade(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stage a pulled image for the next boot."""
        machine = self._machine
        if not request.source.image_name:
            raise TalosRpcError("INVALID_ARGUMENT", "image name is missing")
        if not machine.disk.installed:
            raise TalosRpcError("FAILED_PRECONDITION", "the machine is not installed")
        if machine.busy is not None:
            raise TalosRpcError("FAILED_PRECONDITION", f"the machine is busy: {machine.busy}")
        version = parse_installer_version(request.source.image_name)
        containerd = request.containerd
        if (containerd.driver, containerd.namespace, request.source.image_name) not in machine.images:
            raise TalosRpcError("INTERNAL", f"upgrade failed: image {request.source.image_name!r}: not found")
        yield self._build_progress(message=f"installing {request.source.image_name}")
        await asyncio.sleep(machine.site.timings.install_s)
        machine.disk.stage(version, parse_schematic_id(request.source.image_name))
        yield self._build_progress(exit_code=0)

    @staticmethod
    def _build_progress(**fields: Any) -> Any:
        return pb.LifecycleServiceUpgradeResponse(progress=fields)
