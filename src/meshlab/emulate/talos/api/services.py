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

SERVICE_HANDLERS: tuple[tuple[Any, Any], ...] = (
    (machine_pb2.DESCRIPTOR.services_by_name["MachineService"], MachineCalls),
    (lifecycle_pb2.DESCRIPTOR.services_by_name["LifecycleService"], LifecycleCalls),
    (lifecycle_pb2.DESCRIPTOR.services_by_name["ImageService"], ImageCalls),
    (cluster_pb2.DESCRIPTOR.services_by_name["ClusterService"], ClusterCalls),
    (storage_pb2.DESCRIPTOR.services_by_name["StorageService"], StorageCalls),
    (time_pb2.DESCRIPTOR.services_by_name["TimeService"], TimeCalls),
    (cosi_resource_pb2.DESCRIPTOR.services_by_name["State"], StateCalls),
)
"""Pairs of service descriptor and handler class."""
