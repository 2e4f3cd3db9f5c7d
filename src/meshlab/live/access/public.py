"""Access through the public addresses of EC2 instances, which change after a stop and start."""

import threading
import time
from collections.abc import Callable

from meshlab.live.target import ReachRule, Target

CACHE_TTL_S = 30.0
NEGATIVE_CACHE_TTL_S = 5.0
"""Short, because a starting instance gets its public address within seconds."""


class PublicAccess:
    """Connects to an instance's public address, falling back to its private address."""

    def __init__(
        self, rule: ReachRule, target: Target, cluster: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._target = target
        self._cluster = cluster
        self._clock = clock
        self._lock = threading.Lock()
        self._fetched_at = float("-inf")
        # Private address -> public address.
        self._public_ips: dict[str, str] = {}

    def address(self, machine: str) -> str:
        with self._lock:
            if self._clock() - self._fetched_at > (
                CACHE_TTL_S if machine in self._public_ips else NEGATIVE_CACHE_TTL_S
            ):
                self._public_ips = self._fetch_public_ips()
                self._fetched_at = self._clock()
            return self._target.dial(self._public_ips.get(machine, machine))

    def _fetch_public_ips(self) -> dict[str, str]:
        """Map private to public addresses. Return the cached mapping if the AWS call fails."""
        from meshlab.live.aws.errors import AwsError
        from meshlab.live.aws.session import AwsSession
        from meshlab.live.aws.sweep import find_by_tag

        aws = AwsSession.for_target(self._target)
        try:
            instances = find_by_tag(aws, "instance", {"meshlab:cluster": self._cluster})
        except AwsError:
            return self._public_ips
        finally:
            aws.close()
        return {i.private_ip: i.public_ip for i in instances if i.private_ip and i.public_ip}

    def close(self) -> None:
        pass
