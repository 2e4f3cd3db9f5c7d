"""The time that Linux TCP needs to deliver one message on an open connection, beyond the one-way delay.

The time is the sum of four terms: window and serialisation, fast retransmission, the loss of the last segment, and
timeouts before the last segment. For fixed random numbers, no term decreases when the path gets worse.

The constants are the defaults of Linux (net/ipv4/tcp_output.c and tcp_recovery.c) and of the Talos kernel, which uses
CUBIC and a 250 Hz timer (siderolabs/pkgs, kernel/build/config-amd64). Packets are lost independently.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.paths.draws import CommonDraws

    Samples = NDArray[np.float64]
    Indices = NDArray[np.intp]

HEADER_BYTES = 52
"""20 bytes of IPv4 and 32 of TCP with timestamps."""
MIN_SEGMENT_BYTES = 48
"""``tcp_min_snd_mss``."""
INITIAL_WINDOW_SEGMENTS = 10
"""The congestion window of a new connection, and the largest after an idle period."""
MAX_WINDOW_BYTES = 4 * 2**20
"""The maximum of ``tcp_wmem``."""
MIN_RTO_S = 0.2
MAX_RTO_S = 120.0
RETRY_LIMIT_S = 924.6
"""How long a segment is retransmitted before the connection fails, with ``tcp_retries2`` at 15."""
MIN_TIMER_S = 0.002
TIMER_TICK_S = 0.004
DUPLICATE_THRESHOLD = 3
"""The number of later segments whose acknowledgement proves a loss without a timer."""
_MAX_RETRANSMISSIONS = 24
"""Enough to exceed `RETRY_LIMIT_S`."""
_MAX_SAMPLED_TIMEOUTS = 32
"""Timeouts of one message beyond this number count with their mean duration."""


@dataclass(frozen=True)
class TcpPath:
    """One direction of a connection. `loss` is the fraction of its packets lost, and `ack_loss` that of the reverse.

    `mtu` is the largest IP packet of the sender, and `tunnel_bytes` is what encapsulation adds to each packet.
    """

    round_trip_s: float
    loss: float = 0.0
    ack_loss: float = 0.0
    rate_bps: float = math.inf
    mtu: int = 1500
    tunnel_bytes: int = 0

    @property
    def segment_bytes(self) -> int:
        return max(MIN_SEGMENT_BYTES, self.mtu - HEADER_BYTES)

    @property
    def window_segments(self) -> float:
        """The mean congestion window that random loss allows: sqrt(3 / 2p), as for Reno.

        CUBIC has the same mean window unless the round trip is long and loss is rare.
        """
        loss_limit = math.sqrt(1.5 / self.loss) if self.loss else math.inf
        return min(loss_limit, MAX_WINDOW_BYTES / self.segment_bytes)

    def count_segments(self, size_bytes: float) -> int:
        return max(1, math.ceil(size_bytes / self.segment_bytes))

    def count_wire_bits(self, size_bytes: float) -> float:
        """Return the size of a message with the headers of its packets."""
        return 8.0 * (size_bytes + self.count_segments(size_bytes) * (HEADER_BYTES + self.tunnel_bytes))


def sample_transfer_time(
    path: TcpPath, size_bytes: float, draws: CommonDraws, samples: Indices, message_gap_s: float = math.inf
) -> Samples:
    """Return the seconds to deliver a message, without the one-way delay; infinite if the connection fails.

    Parameters
    ----------
    samples
        Which of the `draws` to evaluate.
    message_gap_s
        The time until the next message on the same connection, whose arrival reveals a lost last segment.
    """
    import numpy as np

    if path.loss >= 1:
        return np.full(len(samples), np.inf)
    seconds = np.full(len(samples), compute_sending_time(path, size_bytes))
    if not path.loss:
        return seconds
    segments = path.count_segments(size_bytes)
    seconds += _sample_tail_recovery(path, draws.uniform("tail loss")[samples], message_gap_s)
    if segments > 1:
        seconds += _sample_fast_recovery(path, segments, draws.uniform("fast recovery")[samples])
        seconds += _sample_timeouts(path, segments, draws, samples)
    return seconds


@lru_cache(maxsize=1024)
def compute_sending_time(path: TcpPath, size_bytes: float) -> float:
    """Return the seconds until the last segment has left the bottleneck, without any wait for a retransmission.

    The window doubles with each round trip, up to `TcpPath.window_segments`. The segments of one round and all later
    ones still have to be serialised after that round begins, so the latest of these bounds is the answer.

    Examples
    --------
    >>> compute_sending_time(TcpPath(round_trip_s=0.1), 100_000)  # 70 segments in rounds of 10, 20 and 40
    0.2
    """
    segments = path.count_segments(size_bytes)
    max_window = path.window_segments
    rounds = []
    sent = 0.0
    window = float(INITIAL_WINDOW_SEGMENTS)
    while sent < segments:
        rounds.append(sent)
        if window >= max_window:
            break
        sent += window
        window *= 2
    sent_before_round = dict(enumerate(rounds))
    if sent < segments:
        # At a constant window the bound is linear in the round, so only the last round can exceed the first.
        further_rounds = math.ceil((segments - sent) / max_window) - 1
        sent_before_round[len(rounds) - 1 + further_rounds] = sent + further_rounds * max_window
    packet_bits = path.count_wire_bits(path.segment_bytes)
    total_bits = path.count_wire_bits(size_bytes)
    delivered_bps = path.rate_bps * (1 - path.loss)
    return max(
        index * path.round_trip_s + max(0.0, total_bits - sent_before * packet_bits) / delivered_bps
        for index, sent_before in sent_before_round.items()
    )


def _round_timer(seconds: float) -> float:
    """Return the mean duration of a kernel timer. It is rounded up to ticks, and fires within one further tick."""
    return (math.ceil(seconds / TIMER_TICK_S) + 0.5) * TIMER_TICK_S


def _compute_reordering_wait(path: TcpPath) -> float:
    """Return how long RACK waits before it takes a gap for a loss."""
    return _round_timer(path.round_trip_s / 4 + MIN_TIMER_S)


@lru_cache(maxsize=256)
def _tabulate_backoff(round_trip_s: float) -> Samples:
    """Return the total wait for 0, 1, 2, ... consecutive retransmission timeouts; infinite beyond the retry limit."""
    import numpy as np

    timeouts = _round_timer(round_trip_s + MIN_RTO_S) * 2.0 ** np.arange(_MAX_RETRANSMISSIONS)
    waits = np.concatenate(([0.0], np.cumsum(np.minimum(timeouts, MAX_RTO_S))))
    return np.where(waits > RETRY_LIMIT_S, np.inf, waits)


def _count_consecutive_losses(uniform: Samples, loss: float) -> Indices:
    """Return geometric counts, by inversion."""
    import numpy as np

    if loss >= 1:
        return np.full(len(uniform), _MAX_RETRANSMISSIONS, dtype=np.intp)
    return np.minimum(np.log(uniform) / math.log(loss), _MAX_RETRANSMISSIONS).astype(np.intp)


def _sample_tail_recovery(path: TcpPath, uniform: Samples, message_gap_s: float) -> Samples:
    """Return the wait for a lost last segment, which no later acknowledgement reveals.

    With one segment outstanding, the tail loss probe waits for a whole retransmission timeout. The backoff begins only
    after the probe, so the retransmissions are sent after 1, 2, 4, 8, ... timeouts.
    """
    import numpy as np

    backoff = _tabulate_backoff(path.round_trip_s)
    probe_s = min(backoff[1], message_gap_s + path.round_trip_s + _compute_reordering_wait(path))
    waits = np.concatenate(([0.0], probe_s + backoff))
    return waits[_count_consecutive_losses(uniform, path.loss)]


def _sample_fast_recovery(path: TcpPath, segments: int, uniform: Samples) -> Samples:
    """Return the wait for losses before the last segment, which are all repaired in one further round trip.

    A loss that too few segments follow also waits for the reordering timer.
    """
    has_loss = uniform > (1 - path.loss) ** (segments - 1)
    needs_timer = uniform > (1 - path.loss) ** (min(segments, DUPLICATE_THRESHOLD) - 1)
    return has_loss * path.round_trip_s + needs_timer * _compute_reordering_wait(path)


def _sample_timeouts(path: TcpPath, segments: int, draws: CommonDraws, samples: Indices) -> Samples:
    """Return the wait for retransmission timeouts before the last segment.

    A fast retransmission fails if it is lost too or, while more data waits for the window, if its acknowledgement is.
    That takes a timeout unless later packets reveal it; the chance is 3 in the size of the window, as in Padhye's
    throughput model. The window is then one segment, so each attempt needs both the segment and its acknowledgement.
    """
    import numpy as np

    waiting_segments = max(0, segments - INITIAL_WINDOW_SEGMENTS)
    failed_retransmissions = path.loss * ((segments - 1) * path.loss + waiting_segments * path.ack_loss)
    expected_timeouts = failed_retransmissions * min(1.0, DUPLICATE_THRESHOLD / path.window_segments)
    attempt_loss = 1 - (1 - path.loss) * (1 - path.ack_loss)
    waits = _tabulate_backoff(path.round_trip_s)[1:]

    def sample_wait(uniform: Samples) -> Samples:
        return waits[np.minimum(_count_consecutive_losses(uniform, attempt_loss), len(waits) - 1)]

    # The timeouts are the events of a unit-rate Poisson process that fall before `expected_timeouts`.
    seconds = np.zeros(len(samples))
    affected = np.arange(len(samples))
    remaining = np.full(len(samples), expected_timeouts)
    for number in range(_MAX_SAMPLED_TIMEOUTS):
        remaining = remaining + np.log(draws.uniform(f"timeout {number}")[samples[affected]])
        affected = affected[remaining > 0]
        remaining = remaining[remaining > 0]
        if not len(affected):
            return seconds
        seconds[affected] += sample_wait(draws.uniform(f"backoff {number}")[samples[affected]])
    mean_wait_s = np.minimum(sample_wait(np.linspace(0.0005, 0.9995, 1000)), RETRY_LIMIT_S).mean()
    seconds[affected] += remaining * mean_wait_s
    return seconds
