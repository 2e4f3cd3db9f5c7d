"""Sync progress of an emulated blockchain node.

The tip is the newest block of the network. The head is the newest block that this node has processed.

The tip depends only on wall time, so a stopped node falls behind. Values that the protocols do not fix come
from the parameter table (group H.*).
"""

import json
import math
import os
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

_MAX_STEP_S = 1.0
"""The most time credited per update, so that a paused process makes no progress."""


@dataclass(frozen=True)
class ChainParameters:
    """The timing of a chain and its node software.

    Parameters
    ----------
    block_s
        Seconds per slot or block.
    anchor_height, anchor_time
        A mainnet block and its Unix time, from which the tip is extrapolated.
    catch_up_per_s
        Blocks replayed per second while catching up.
    warm_start_s
        The time from process start until the node follows the chain.
    fresh_behind_s
        The age of the snapshot or checkpoint that an empty data directory starts from.
    unclean_rewind
        Blocks lost in an unclean shutdown.
    unhealthy_behind
        The lag in blocks at which the node reports itself unhealthy.
    """

    name: str
    block_s: float
    anchor_height: int
    anchor_time: float
    catch_up_per_s: float
    warm_start_s: float
    fresh_behind_s: float
    unclean_rewind: int
    unhealthy_behind: int

    def tip(self, now: float) -> float:
        """Return the network's height at a Unix time. The fraction is the progress towards the next block."""
        return self.anchor_height + (now - self.anchor_time) / self.block_s

    def get_block_time(self, height: int) -> float:
        """Return the Unix time of a block."""
        return self.anchor_time + (height - self.anchor_height) * self.block_s


@dataclass(frozen=True)
class SyncState:
    """A snapshot of a node's head, the network's tip, and whether the node is following the chain.

    ``has_consensus`` is False only for an Ethereum execution client without a live consensus client.
    ``network_id`` is empty for mainnet.
    """

    chain: ChainParameters
    now: float
    head: int
    tip: int
    following: bool
    """Whether startup has finished and the node processes blocks, even if it is still behind."""
    peers: int
    identity: str
    has_consensus: bool = True
    network_id: str = ""

    @property
    def behind(self) -> int:
        """Blocks behind the tip."""
        return max(0, self.tip - self.head)

    @property
    def healthy(self) -> bool:
        """Whether the node is following the chain within the allowed lag."""
        return self.following and self.behind < self.chain.unhealthy_behind


class HeadTracker:
    """Advances a node's head and persists it in the data directory.

    Parameters
    ----------
    speed
        The speed-up factor for startup and catch-up. Block times are unaffected.
    clock
        Returns Unix time in seconds.
    has_consensus
        Returns whether a consensus client is driving the node. The head stalls without one.

    Raises
    ------
    ValueError
        The directory holds the data of another chain or network, or a corrupt record.
    """

    def __init__(
        self,
        chain: ChainParameters,
        directory: Path,
        *,
        speed: float = 1.0,
        clock: Callable[[], float] = time.time,
        has_consensus: Callable[[], bool] = lambda: True,
        network_id: str = "",
    ) -> None:
        self._network_id = network_id
        self._chain = chain
        self._file = directory / "head.json"
        self._clock = clock
        self._has_consensus = has_consensus
        # At least 20 % faster than block production, so that the node can catch up.
        self._rate = max(chain.catch_up_per_s, 1.2 / chain.block_s) * speed
        directory.mkdir(parents=True, exist_ok=True)
        now = clock()
        self._height, self._identity = self._load(now)
        self._height = min(self._height, chain.tip(now))
        self._follows_at = now + chain.warm_start_s / speed
        self._updated_at = now
        self._halted_at = math.inf
        self.save(clean=False)

    def halt(self, halted: bool) -> None:
        """Halt or resume the network's block production."""
        self._halted_at = self._clock() if halted else math.inf

    def _load(self, now: float) -> tuple[float, str]:
        try:
            record = json.loads(self._file.read_text())
        except FileNotFoundError:
            return self._chain.tip(now - self._chain.fresh_behind_s), secrets.token_hex(32)
        except ValueError as error:
            raise ValueError(f"{self._file} is damaged ({error}); delete its directory to resync") from error
        if record["chain"] != self._chain.name:
            raise ValueError(
                f"{self._file.parent} holds the data of a {record['chain']} node, not of a {self._chain.name} node"
            )
        if record.get("network_id", "") != self._network_id:
            raise ValueError(f"{self._file.parent} holds the data of another network")
        lost_blocks = 0 if record["clean"] else self._chain.unclean_rewind
        return max(0, record["height"] - lost_blocks), str(record["identity"])

    def advance(self) -> SyncState:
        """Advance the head by the time since the last call and return the current state."""
        now = self._clock()
        has_consensus = self._has_consensus()
        elapsed_s = min(now - max(self._updated_at, self._follows_at), _MAX_STEP_S) if has_consensus else 0.0
        self._updated_at = now
        tip = self._chain.tip(min(now, self._halted_at))
        if elapsed_s > 0:
            self._height = min(tip, self._height + self._rate * elapsed_s)
        following = has_consensus and now >= self._follows_at
        return SyncState(
            self._chain,
            now,
            int(self._height),
            int(tip),
            following,
            # A fixed peer count, except during startup.
            25 if following or not has_consensus else 0,
            self._identity,
            has_consensus,
            self._network_id,
        )

    def save(self, *, clean: bool) -> None:
        """Write the head durably to disk. Set ``clean`` on a graceful shutdown."""
        record = {
            "chain": self._chain.name,
            "network_id": self._network_id,
            "height": int(self._height),
            "identity": self._identity,
            "clean": clean,
        }
        temporary = self._file.with_suffix(".new")
        with temporary.open("w") as file:
            json.dump(record, file)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._file)
