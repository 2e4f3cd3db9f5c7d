"""Register emulated machines with the emulated Omni.

SideroLink is the WireGuard tunnel between a Talos machine and Omni. This module has both the client and the
server of the provisioning call that sets it up.
"""

import secrets
from typing import Any

from meshlab.emulate.kubespan.identity import PURPOSE_SIDEROLINK, ula_prefix
from meshlab.emulate.omni.machines import MachineRegistry
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.environment import MachineProtocol, Site
from meshlab.live import private_file, rpc
from meshlab.live._generated import siderolink_pb2
from meshlab.live.secret import Secret

siderolink_pb: Any = siderolink_pb2


async def join(machine: MachineProtocol, omni_url: str, token: Secret[str]) -> str:
    """Register a machine with Omni and return its SideroLink address. Raise `TalosRpcError` on rejection."""
    import grpc.aio

    target = omni_url.partition("://")[2]
    descriptor = siderolink_pb2.DESCRIPTOR.services_by_name["ProvisionService"]
    token_path = machine.directory / "META-unique-token"
    # Without META the token lasts for one boot, and Talos 1.13.9 does not save it when Omni installs.
    if machine.disk.installed and not token_path.exists():
        token_path.parent.mkdir(parents=True, exist_ok=True)
        private_file.write(token_path, secrets.token_hex(16))
    request = siderolink_pb.ProvisionRequest(
        node_uuid=machine.hardware.uuid,
        node_public_key=secrets.token_hex(16),
        join_token=token.reveal(),
        node_unique_token=token_path.read_text() if token_path.exists() else machine.boot_id,
        talos_version=machine.talos_version,
    )
    async with grpc.aio.insecure_channel(target) as channel:
        try:
            reply = await rpc.Stub(channel, descriptor).Provision(request, timeout=30.0)
        except grpc.aio.AioRpcError as error:
            raise TalosRpcError(error.code().name, error.details() or "") from None
    return str(reply.node_address_prefix)


class ProvisionService:
    """``sidero.link.ProvisionService``. A machine authenticates with a join token first, then its unique token."""

    signed = False
    """Calls need no service account signature."""

    def __init__(self, site: Site, machines: MachineRegistry) -> None:
        self._site = site
        self._machines = machines

    async def Provision(self, request: Any, context: Any, identity: str) -> Any:
        if not self._machines.may_join(request.node_uuid, request.node_unique_token, request.join_token):
            raise TalosRpcError("PERMISSION_DENIED", "unauthorized")
        machine = next(
            (
                candidate
                for candidate in self._site.machines.values()
                if candidate.hardware.uuid == request.node_uuid
            ),
            None,
        )
        if machine is None:
            raise TalosRpcError("FAILED_PRECONDITION", f"no machine {request.node_uuid} at this site")
        prefix = ula_prefix("", PURPOSE_SIDEROLINK)
        node_prefix = f"{prefix.network_address + int.from_bytes(secrets.token_bytes(8), 'big')}/64"
        self._machines.add(machine, request.node_unique_token, node_prefix)
        return siderolink_pb.ProvisionResponse(
            server_endpoint=["127.0.0.1:50180"],
            server_public_key=secrets.token_hex(16),
            node_address_prefix=node_prefix,
            server_address=str(prefix.network_address + 1),
        )
