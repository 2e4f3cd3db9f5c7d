"""Draw the times of single requests to a chain: network, wait and work."""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from meshlab.simulate.paths.draws import CommonDraws
from meshlab.simulate.paths.network import Connection, Direction, Network
from meshlab.simulate.paths.tcp import TcpPath

if TYPE_CHECKING:
    from collections.abc import Sequence

    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.paths.state import SettledState
    from meshlab.simulate.requests.attempts import Outcome
    from meshlab.simulate.requests.origins import Origin
    from meshlab.simulate.requests.queues import Server
    from meshlab.simulate.requests.routes import Path

    Samples = NDArray[np.float64]
    Indices = NDArray[np.intp]

_TIMEOUT_SAMPLES = 2000


class RequestTimes(NamedTuple):
    """The seconds of each sampled request; all are 0 for one that fails.

    `network` includes the wait at uplinks and links, and `wait` includes earlier attempts.
    """

    network: Samples
    wait: Samples
    work: Samples


class RequestSampler:
    """Samples the requests of one Service. `healthy` is the cluster without failures."""

    def __init__(
        self,
        healthy: SettledState,
        origins: Sequence[Origin],
        payload_bytes: tuple[float, float],
    ) -> None:
        self._network = Network(healthy)
        self._origins = origins
        self._payload_bytes = payload_bytes
        self.connections: dict[Path, Connection] = {}

    def sample(self, outcomes: Sequence[Outcome], index: Indices, draws: CommonDraws) -> RequestTimes:
        """Return the times of requests, of which number i has the outcome ``outcomes[index[i]]``."""
        import numpy as np

        times = np.zeros((3, draws.count))
        picks = np.array([draws.stratified("queue"), draws.stratified("work")])
        for position in np.unique(index[index < len(outcomes)]).tolist():
            outcome, samples = outcomes[position], np.flatnonzero(index == position)
            if outcome.path:
                times[:, samples] = self._sample_served(
                    outcome, outcome.path, draws, samples, picks[:, samples]
                )
            times[1, samples] += outcome.earlier_s
        return RequestTimes(*times)

    def _sample_served(
        self, outcome: Outcome, path: Path, draws: CommonDraws, samples: Indices, picks: Samples
    ) -> Samples:
        """Return the times of attempts, given that they are answered in time."""
        import numpy as np

        *channels, replica = outcome.backlogs
        wait, work = replica.sample_served(*picks)
        connection = self._get_connection(path)
        network = _sample_network(
            connection.request, connection.response, self._payload_bytes, draws, samples
        )
        for number, channel in enumerate(channels):
            channel_picks = draws.uniform(f"channel {number}")[samples]
            network = network + channel.sample_served(channel_picks, channel_picks)[0]
        times = np.array([network, wait, work])
        # The attempts that the network makes late have an outcome of their own, so these are drawn again.
        is_late = times.sum(axis=0) > replica.server.timeout_s
        if is_late.any() and not is_late.all():
            times[:, is_late] = times[:, np.resize(np.flatnonzero(~is_late), is_late.sum())]
        return times

    def estimate_timeout_share(self, path: Path, server: Server) -> float:
        """Return the share of the requests that an idle replica answers in time, and that the path then makes late."""
        connection = self._get_connection(path)
        return _estimate_timeout_share(connection.request, connection.response, self._payload_bytes, server)

    def _get_connection(self, path: Path) -> Connection:
        if path not in self.connections:
            self.connections[path] = self._connect(path)
        return self.connections[path]

    def _connect(self, path: Path) -> Connection:
        if not path.client:
            site = self._network.state.topology.machine(path.server).site
            delay = dict(self._origins[path.origin].delays)[site]
            tcp = TcpPath(2 * delay.mean + path.delay_s, path.loss, path.loss, path.bandwidth)
            direction = Direction((("internet", delay),), path.delay_s / 2, tcp)
            return Connection(direction, direction)
        # Even a caller on the replica's own machine is charged a hop, so that further replicas slow nothing down.
        usual = self._network.build_connection(path.client, path.server, between_pods=True)
        if usual is None:
            raise ValueError(f"a route uses the missing link from {path.client} to {path.server}")

        def impair(direction: Direction) -> Direction:
            tcp = direction.tcp
            loss, ack_loss = (min(share + path.loss, 1.0) for share in (tcp.loss, tcp.ack_loss))
            tcp = replace(
                tcp,
                round_trip_s=tcp.round_trip_s + path.delay_s,
                loss=loss,
                ack_loss=ack_loss,
                rate_bps=min(tcp.rate_bps, path.bandwidth),
            )
            return Direction(direction.delays, path.delay_s / 2, tcp)

        return replace(usual, request=impair(usual.request), response=impair(usual.response))


def _sample_network(
    request: Direction,
    response: Direction,
    payload_bytes: tuple[float, float],
    draws: CommonDraws,
    samples: Indices,
) -> Samples:
    request_bytes, response_bytes = payload_bytes
    seconds = request.sample_delivery(request_bytes, draws.branch("request"), samples)
    return seconds + response.sample_delivery(response_bytes, draws.branch("response"), samples)


@lru_cache(maxsize=1024)
def _estimate_timeout_share(
    request: Direction, response: Direction, payload_bytes: tuple[float, float], server: Server
) -> float:
    import numpy as np

    draws = CommonDraws("timeouts", _TIMEOUT_SAMPLES)
    network_s = _sample_network(request, response, payload_bytes, draws, np.arange(draws.count))
    in_time = server.get_in_time(np.zeros(1), server.timeout_s - network_s).mean()
    possible = server.get_in_time_when_idle(server.timeout_s)
    return round(float(1 - in_time / possible), 7) if possible else 0.0
