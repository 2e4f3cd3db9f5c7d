"""Which members of a timed Raft group can exchange messages, and whether they form a quorum."""

from collections.abc import Collection, Mapping

from meshlab.simulate.raft.quorum import VoteResult
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.host import RaftHost


class Connectivity:
    """The open links of a group, cached between environment changes.

    Parameters
    ----------
    ids
        The member ids, by name.
    hosts
        The group's hosts, by member id.
    """

    def __init__(self, ids: Mapping[str, int], hosts: Mapping[int, RaftHost]) -> None:
        self._ids = ids
        self._hosts = hosts
        self._open_links: set[tuple[int, int]] = set()
        self._connected: dict[int, list[RaftHost]] = {}

    def refresh(self, environment: RaftEnvironment, now: float) -> None:
        """Read the links that are open at `now`."""
        self.invalidate()
        flows = environment.flows.items()
        self._open_links = {(self._ids[a], self._ids[b]) for (a, b), track in flows if track.at(now)}

    def invalidate(self) -> None:
        """Discard the results of `list_connected`, after a host has stopped, paused or started."""
        self._connected.clear()

    def reaches(self, sender: RaftHost, host: RaftHost) -> bool:
        """Return whether messages from `sender` currently reach `host`."""
        return (sender.member_id, host.member_id) in self._open_links

    def list_connected(self, host: RaftHost) -> list[RaftHost]:
        """Return the members with two-way connectivity to `host`, including itself."""
        connected = self._connected.get(host.member_id)
        if connected is None:
            hosts = self._hosts.values()
            connected = [other for other in hosts if other is host or self._can_talk(host, other)]
            self._connected[host.member_id] = connected
        return connected

    def _can_talk(self, a: RaftHost, b: RaftHost) -> bool:
        return a.is_active and b.is_active and self.reaches(a, b) and self.reaches(b, a)


def could_win(host: RaftHost, supporters: Collection[RaftHost]) -> bool:
    """Return whether `supporters` form a quorum in the configuration that `host` knows."""
    voters = host.member.configuration.voters
    supporter_ids = {other.member_id for other in supporters}
    return voters.tally({member_id: member_id in supporter_ids for member_id in voters.ids}) is VoteResult.WON
