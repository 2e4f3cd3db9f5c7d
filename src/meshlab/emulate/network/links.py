"""Traffic shaping for one direction of a network link and the connections that cross it.

Faults appear as they would through TCP. Packet loss stalls a stream until retransmission. A partition holds
data until the first retransmission after it heals. Partitions apply at the sender, so data already in flight
still arrives.
"""

import asyncio
import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Literal

from meshlab.emulate.network.fine_timers import TimerHandle, call_at, get_tolerance_s

RTO_MIN_S = 0.2
"""Linux's minimum retransmission timeout, to which the round-trip time is added."""
RTO_MAX_S = 120.0
TCP_TIMEOUT_S = 924.6
"""Linux: a connection whose bytes stay unacknowledged is dropped after 15 retransmissions (tcp_retries2)."""
SEGMENT_BYTES = 1448

_CHUNK_BYTES = 1 << 18
_HIGH_WATERMARK_BYTES = 4 << 20
_LOW_WATERMARK_BYTES = 1 << 20
"""In-flight bytes at which a sender is paused and resumed. These approximate kernel socket buffers."""


@dataclass(frozen=True)
class LinkPolicy:
    """The impairments of one direction of a link.

    Parameters
    ----------
    delay_s
        One-way delay.
    jitter_s
        The delay varies uniformly by ± this amount. Order within a connection is preserved.
    loss
        Probability that a segment (1448 bytes) is lost. It then arrives after a retransmission timeout
        (200 ms + round trip), doubled for each further loss of the same segment.
    cut
        Whether all traffic is silently dropped.
    largest_bytes
        A larger chunk never arrives and blocks all later data, like a path MTU black hole.

    Raises
    ------
    ValueError
        A number is out of range.
    """

    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    cut: bool = False
    largest_bytes: float = math.inf

    def __post_init__(self) -> None:
        if self.delay_s < 0 or self.jitter_s < 0:
            raise ValueError("link delay and jitter must not be negative")
        if not 0 <= self.loss < 1:
            raise ValueError(f"link loss must be a probability below 1, got {self.loss}")


_NEUTRAL_POLICY = LinkPolicy()


class DirectedLink:
    """One direction between two machines, and the pipes that currently use it."""

    def __init__(self, random: Random) -> None:
        self.policy = _NEUTRAL_POLICY
        self.unimpaired = True
        self.pipes: set[Pipe] = set()
        self._down = False
        """Whether a machine at either end is powered off."""
        self._cut_at = math.inf
        self._random = random

    @property
    def passable(self) -> bool:
        """Whether data sent now can get through."""
        return not (self.policy.cut or self._down)

    def can_deliver(self, departed_at: float) -> bool:
        """Return whether data sent at a monotonic time arrives. Data sent before a partition does."""
        return not self._down and departed_at <= self._cut_at

    def change(self, policy: LinkPolicy | None = None, *, down: bool | None = None) -> None:
        """Update the policy or power state, and notify the pipes if deliverability changed."""
        previous_state = self.passable, self.policy.largest_bytes
        self.policy = self.policy if policy is None else policy
        self._down = self._down if down is None else down
        self.unimpaired = self.policy == _NEUTRAL_POLICY and not self._down
        if not self.policy.cut:
            self._cut_at = math.inf
        elif math.isinf(self._cut_at):
            self._cut_at = time.monotonic()
        if (self.passable, self.policy.largest_bytes) != previous_state:
            for pipe in list(self.pipes):
                pipe.on_link_changed()

    def sample_delay_s(self) -> float:
        """Draw a one-way delay."""
        policy = self.policy
        if not policy.jitter_s:
            return policy.delay_s
        return max(0.0, policy.delay_s + self._random.uniform(-policy.jitter_s, policy.jitter_s))

    def sample_retransmission_delay_s(self, size: int, round_trip_s: float) -> float:
        """Draw the retransmission delay for ``size`` bytes. It is 0 if no segment is lost."""
        loss = self.policy.loss
        if not loss:
            return 0.0
        segments = -(-size // SEGMENT_BYTES)
        lost = self._random.random() < 1 - (1 - loss) ** segments
        stall_s = 0.0
        timeout = RTO_MIN_S + round_trip_s
        while lost:
            stall_s += timeout
            timeout = min(2 * timeout, RTO_MAX_S)
            lost = self._random.random() < loss
        return stall_s

    def sample_loss(self) -> bool:
        """Draw whether a single packet, such as a SYN, is lost."""
        return self.policy.loss > 0 and self._random.random() < self.policy.loss


StreamEnd = Literal["eof", "reset"]


@dataclass(slots=True)
class _Chunk:
    """Data in flight, with the times of its arrival, first transmission and successful transmission."""

    due_at: float
    first_sent_at: float
    departed_at: float
    content: bytes | StreamEnd


class Pipe:
    """One direction of a connection. It delivers bytes in order, as the link's policy permits.

    Parameters
    ----------
    link, reverse
        The link to cross, and its opposite direction for computing the round-trip time.
    pause
        Called with True to pause the sender and False to resume it.
    on_timeout
        Called when data has been held for longer than TCP would retransmit it.
    """

    def __init__(
        self,
        link: DirectedLink,
        reverse: DirectedLink,
        pause: Callable[[bool], None],
        on_timeout: Callable[[], None],
    ) -> None:
        self.link = link
        self._reverse = reverse
        self._pause = pause
        self._on_timeout = on_timeout
        self._loop = asyncio.get_running_loop()
        self._output: asyncio.Transport | None = None
        self._on_stream_end: Callable[[StreamEnd], None] | None = None
        self._chunks: deque[_Chunk] = deque()
        self._buffered_bytes = 0
        self._paused = False
        self._blocked = False
        self._closed = False
        self._last_due = 0.0
        self._timer: TimerHandle | None = None
        link.pipes.add(self)

    def connect(self, output: asyncio.Transport, on_stream_end: Callable[[StreamEnd], None]) -> None:
        """Attach the receiver and start transmitting any buffered data."""
        self._output = output
        self._on_stream_end = on_stream_end
        now = self._loop.time()
        for chunk in self._chunks:
            chunk.first_sent_at = chunk.departed_at = now
            chunk.due_at = max(now + self.link.sample_delay_s(), self._last_due)
            self._last_due = chunk.due_at
        self._arm()

    def feed(self, data: bytes) -> None:
        """Accept bytes from the sender."""
        if self._closed:
            return
        if self.link.unimpaired and not self._chunks and self._output is not None:
            self._write(self._output, data)
            return
        for i in range(0, len(data), _CHUNK_BYTES):
            self._enqueue(data[i : i + _CHUNK_BYTES])
        self._arm()
        self._throttle()

    def _write(self, output: asyncio.Transport, data: bytes) -> None:
        """Write to the receiver, unless it is closing."""
        if not output.is_closing():
            output.write(data)

    def feed_end(self, stream_end: StreamEnd) -> None:
        """Queue an EOF or reset behind the pending data."""
        if not self._closed:
            self._enqueue(stream_end)
            self._arm()

    def _enqueue(self, content: bytes | StreamEnd) -> None:
        now = self._loop.time()
        size = len(content) if isinstance(content, bytes) else 0
        departed_at = now
        if size:
            departed_at += self.link.sample_retransmission_delay_s(size, self._round_trip_s())
        self._last_due = max(departed_at + self.link.sample_delay_s(), self._last_due)
        self._chunks.append(_Chunk(self._last_due, now, departed_at, content))
        self._buffered_bytes += size

    def _round_trip_s(self) -> float:
        return self.link.policy.delay_s + self._reverse.policy.delay_s

    def block(self, blocked: bool) -> None:
        """Set whether the receiver's write buffer is full."""
        self._blocked = blocked
        self._throttle()

    def _throttle(self) -> None:
        should_pause = self._blocked or self._buffered_bytes > (
            _LOW_WATERMARK_BYTES if self._paused else _HIGH_WATERMARK_BYTES
        )
        if should_pause != self._paused:
            self._paused = should_pause
            self._pause(should_pause)

    def on_link_changed(self) -> None:
        """Reschedule delivery. After a partition heals, held data arrives with the next TCP retransmission."""
        now = self._loop.time()
        if self.link.passable and self._chunks and self._chunks[0].due_at <= now:
            retransmit_at = next_retransmission(
                self._chunks[0].first_sent_at, now, RTO_MIN_S + self._round_trip_s()
            )
            for chunk in self._chunks:
                chunk.departed_at = max(chunk.departed_at, retransmit_at - self.link.policy.delay_s)
                chunk.due_at = max(chunk.due_at, retransmit_at)
            self._last_due = max(self._last_due, retransmit_at)
        self._arm()

    def _arm(self) -> None:
        """Schedule the delivery of the first chunk, or its timeout if it is blocked."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._closed or not self._chunks or self._output is None:
            return
        next_chunk = self._chunks[0]
        now = self._loop.time()
        if not self._can_deliver(next_chunk):
            self._timer = call_at(self._loop, next_chunk.first_sent_at + TCP_TIMEOUT_S, self._expire)
        elif next_chunk.due_at > now:
            self._timer = call_at(self._loop, next_chunk.due_at, self._deliver)
        else:
            self._deliver()

    def _can_deliver(self, chunk: _Chunk) -> bool:
        return self.link.can_deliver(chunk.departed_at) and self._fits_mtu(chunk)

    def _fits_mtu(self, chunk: _Chunk) -> bool:
        return not isinstance(chunk.content, bytes) or len(chunk.content) <= self.link.policy.largest_bytes

    def _deliver(self) -> None:
        self._timer = None
        output = self._output
        due_by = self._loop.time() + get_tolerance_s()
        while self._chunks and self._chunks[0].due_at <= due_by:
            if output is None or self._closed or not self._can_deliver(self._chunks[0]):
                break
            chunk = self._chunks.popleft()
            if isinstance(chunk.content, bytes):
                self._buffered_bytes -= len(chunk.content)
                self._write(output, chunk.content)
            elif self._on_stream_end is not None:
                self._on_stream_end(chunk.content)
        self._throttle()
        if self._chunks:
            self._arm()

    def _expire(self) -> None:
        self._timer = None
        if self._chunks and not (self.link.passable and self._fits_mtu(self._chunks[0])):
            self._on_timeout()

    def close(self) -> None:
        """Discard all data in flight and detach from the link."""
        self._closed = True
        self._chunks.clear()
        self._buffered_bytes = 0
        self.link.pipes.discard(self)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


def next_retransmission(first_s: float, now_s: float, timeout_s: float) -> float:
    """Return the next retransmission time of an unacknowledged segment first sent at `first_s`.

    Notes
    -----
    Retransmissions come ``timeout_s`` after the first sending; each gap is twice the one before, up to 120 s.
    """
    retransmit_at = first_s + timeout_s
    interval_s = timeout_s
    while retransmit_at <= now_s:
        interval_s = min(2 * interval_s, RTO_MAX_S)
        retransmit_at += interval_s
    return retransmit_at
