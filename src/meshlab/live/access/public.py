"""Access through the public addresses of EC2 instances, which change after a stop and start."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from meshlab.live.target import ReachRule, Target

FRESH_S = 30.0
ABSENT_S = 5.0
"""Short, because a starting instance gets its public address within seconds."""


class Public:
    """Connects to an instance's public address, falling back to its private address."""

    def __init__(
        self, rule: ReachRule, target: Target, cluster: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._target = target
        self._cluster = cluster
        self._clock = clock
        self._lock = threading.Lock()
        self._asked = float("-inf")
        self._known: dict[str, str] = {}

    def address(self, machine: str) -> str:
        with self._lock:
            if self._clock() - self._asked > (FRESH_S if machine in self._known else ABSENT_S):
                self._known = self._listed()
                self._asked = self._clock()
            return self._target.dial(self._known.get(machine, machine))

    def _listed(self) -> dict[str, str]:
        """Map private to public addresses. Return the cached mapping if the AWS call fails."""
        from meshlab.live.aws.errors import AwsError
        from meshlab.live.aws.session import AwsSession
        from meshlab.live.aws.sweep import find_by_tag

        aws = AwsSession.to(self._target)
        try:
            instances = find_by_tag(aws, "instance", {"meshlab:cluster": self._cluster})
        except AwsError:
            return self._known
        finally:
            aws.close()
        return {i.private_ip: i.public_ip for i in instances if i.private_ip and i.public_ip}

    def close(self) -> None:
        pass
