"""How long a pod takes to stop, move and start. The simulator draws these times, and a plan takes their medians."""

from collections.abc import Callable
from dataclasses import dataclass

from meshlab.base.distribution import Distribution
from meshlab.model.chains.replicas import get_grace_s
from meshlab.model.components import Workload
from meshlab.model.profiles import PROFILES
from meshlab.simulate.parameters.table import Parameters


def _take_median(distribution: Distribution, stream: str) -> float:
    return distribution.quantile(0.5)


@dataclass(frozen=True)
class PodTiming:
    """Durations in seconds. `draw` takes a distribution and the name of a random stream."""

    parameters: Parameters
    draw: Callable[[Distribution, str], float] = _take_median

    def _draw(self, parameter: str, workload: Workload, stream: str) -> float:
        return self.draw(self.parameters.distribution(parameter), f"{workload.name}/{stream}")

    def get_grace_period(self, workload: Workload) -> float:
        if workload.is_designed_chain:
            return get_grace_s(workload)
        default_s = (
            PROFILES[workload.role].shutdown if workload.is_managed else self.parameters.value("pod.grace")
        )
        return workload.grace_period or default_s

    def draw_exit(self, workload: Workload) -> float:
        """The grace period is only an upper bound, so every order of magnitude from 1 s up to it is equally likely."""
        grace_s = self.get_grace_period(workload)
        return float(min(grace_s, grace_s ** min(1.0, self._draw("pod.stop-exponent", workload, "stop"))))

    def draw_volume_move(self, workload: Workload) -> tuple[float, float]:
        """Return the times to detach a volume and to attach it elsewhere."""
        return self._draw("volume.detach", workload, "volume"), self._draw(
            "volume.attach", workload, "volume"
        )

    def draw_startup(self, workload: Workload) -> float:
        return workload.startup or self._draw("pod.start", workload, "start")
