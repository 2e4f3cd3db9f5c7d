"""Registry of the Talos API services that the emulator implements."""

from typing import Any

from meshlab.emulate.talos.api.calls import MachineCalls, StorageCalls, TimeCalls
from meshlab.emulate.talos.api.health import ClusterCalls
from meshlab.emulate.talos.api.state import StateCalls
from meshlab.emulate.talos.api.upgrade import ImageCalls, LifecycleCalls
from meshlab.live._generated import (
    cluster_pb2,
    cosi_resource_pb2,
    lifecycle_pb2,
    machine_pb2,
    storage_pb2,
    time_pb2,
)


def _get_descriptor(module: Any, name: str) -> Any:
    return module.DESCRIPTOR.services_by_name[name]


SERVICE_HANDLERS: tuple[tuple[Any, Any], ...] = (
    (_get_descriptor(machine_pb2, "MachineService"), MachineCalls),
    (_get_descriptor(lifecycle_pb2, "LifecycleService"), LifecycleCalls),
    (_get_descriptor(lifecycle_pb2, "ImageService"), ImageCalls),
    (_get_descriptor(cluster_pb2, "ClusterService"), ClusterCalls),
    (_get_descriptor(storage_pb2, "StorageService"), StorageCalls),
    (_get_descriptor(time_pb2, "TimeService"), TimeCalls),
    (_get_descriptor(cosi_resource_pb2, "State"), StateCalls),
)
"""Pairs of service descriptor and handler class."""
