"""The emulated Talos API's handlers for ``talosctl etcd``. They call the machine's real etcd member."""

from collections.abc import AsyncIterator
from typing import Any

from meshlab.emulate.etcd.wire import EtcdError, EtcdUnavailable
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.api.tls import TalosCaller
from meshlab.emulate.talos.environment import EtcdServiceProtocol, MachineProtocol
from meshlab.emulate.talos.etcd import to_cluster_url
from meshlab.live._generated import common_pb2, machine_pb2

pb: Any = machine_pb2
common: Any = common_pb2

ALARMS = {"NONE": 0, "NOSPACE": 1, "CORRUPT": 2}


class EtcdCalls:
    """Handlers for the ``Etcd*`` methods."""

    def __init__(self, machine: MachineProtocol) -> None:
        self._machine = machine

    def _require_etcd(self) -> EtcdServiceProtocol:
        machine = self._machine
        if machine.config is None or not machine.config.is_control_plane:
            raise TalosRpcError("UNIMPLEMENTED", "method can be only called on a control plane node")
        if machine.etcd is None:
            raise TalosRpcError("UNAVAILABLE", "etcd is not running on this machine")
        return machine.etcd

    async def EtcdMemberList(self, request: Any, caller: TalosCaller) -> Any:
        """List the members with their cluster addresses. ``query_local`` selects the local member's view."""
        etcd = self._require_etcd()
        client = etcd.client() if request.query_local else etcd.any_client()
        members = [
            pb.EtcdMember(
                id=member.id,
                hostname=member.name,
                peer_urls=[to_cluster_url(url, self._machine.site.addresses) for url in member.peer_urls],
                client_urls=[to_cluster_url(url, self._machine.site.addresses) for url in member.client_urls],
                is_learner=member.is_learner,
            )
            for member in await client.member_list()
        ]
        names = [member.hostname for member in members]
        return pb.EtcdMemberListResponse(messages=[pb.EtcdMembers(legacy_members=names, members=members)])

    async def EtcdStatus(self, request: Any, caller: TalosCaller) -> Any:
        """Return the status of the local member."""
        status = await self._require_etcd().client().status()
        reply = pb.EtcdMemberStatus(
            member_id=status.member_id,
            protocol_version=status.version,
            storage_version=".".join(status.version.split(".")[:2]),
            db_size=status.db_size,
            db_size_in_use=status.db_in_use,
            leader=status.leader,
            raft_index=status.raft_index,
            raft_term=status.raft_term,
            raft_applied_index=status.raft_applied_index,
            errors=status.errors,
            is_learner=status.is_learner,
        )
        return pb.EtcdStatusResponse(messages=[pb.EtcdStatus(member_status=reply)])

    async def EtcdRemoveMemberByID(self, request: Any, caller: TalosCaller) -> Any:
        client = self._require_etcd().any_client()
        if request.member_id not in {member.id for member in await client.member_list()}:
            raise TalosRpcError("NOT_FOUND", f"etcd member {request.member_id:016x} not found")
        await client.member_remove(request.member_id)
        return pb.EtcdRemoveMemberByIDResponse(messages=[pb.EtcdRemoveMemberByID()])

    async def EtcdLeaveCluster(self, request: Any, caller: TalosCaller) -> Any:
        """Leave the cluster and delete the member's data."""
        await self._require_etcd().leave()
        return pb.EtcdLeaveClusterResponse(messages=[pb.EtcdLeaveCluster()])

    async def EtcdForfeitLeadership(self, request: Any, caller: TalosCaller) -> Any:
        """Transfer leadership to the first other voting member."""
        client = self._require_etcd().client()
        status = await client.status()
        other_voters = [
            member
            for member in await client.member_list()
            if member.id != status.member_id and not member.is_learner
        ]
        if not other_voters:
            raise TalosRpcError("UNKNOWN", "cannot forfeit leadership, only one member")
        new_leader = ""
        if status.leader == status.member_id:
            await client.move_leader(other_voters[0].id)
            new_leader = other_voters[0].name
        return pb.EtcdForfeitLeadershipResponse(messages=[pb.EtcdForfeitLeadership(member=new_leader)])

    async def EtcdAlarmList(self, request: Any, caller: TalosCaller) -> Any:
        alarms = await self._require_etcd().client().alarms()
        reply = [
            pb.EtcdMemberAlarm(member_id=alarm.member_id, alarm=ALARMS.get(alarm.alarm, 0))
            for alarm in alarms
        ]
        return pb.EtcdAlarmListResponse(messages=[pb.EtcdAlarm(member_alarms=reply)])

    async def EtcdAlarmDisarm(self, request: Any, caller: TalosCaller) -> Any:
        """Disarm all active alarms."""
        client = self._require_etcd().client()
        for alarm in await client.alarms():
            await client.disarm(alarm)
        return pb.EtcdAlarmDisarmResponse(messages=[pb.EtcdAlarmDisarm()])

    async def EtcdDefragment(self, request: Any, caller: TalosCaller) -> Any:
        """Defragment this member."""
        await self._require_etcd().client().defragment()
        return pb.EtcdDefragmentResponse(messages=[pb.EtcdDefragment()])

    async def EtcdSnapshot(self, request: Any, caller: TalosCaller) -> AsyncIterator[Any]:
        """Stream a snapshot in chunks."""
        try:
            async for chunk in self._require_etcd().client().snapshot():
                yield common.Data(bytes=chunk)
        except (EtcdUnavailable, EtcdError) as error:
            raise TalosRpcError("UNAVAILABLE", str(error)) from None

    async def EtcdRecover(self, request: AsyncIterator[Any], caller: TalosCaller) -> Any:
        """Store an uploaded snapshot for a later recovery bootstrap."""
        machine = self._machine
        if machine.config is None:
            raise TalosRpcError("FAILED_PRECONDITION", "etcd service is not ready for recovery yet")
        snapshot = self._require_etcd().snapshot
        snapshot.parent.mkdir(parents=True, exist_ok=True)
        partial_path = snapshot.with_suffix(".part")
        with partial_path.open("wb") as file:
            async for chunk in request:
                file.write(chunk.bytes)
        partial_path.replace(snapshot)
        return pb.EtcdRecoverResponse(messages=[pb.EtcdRecover()])
