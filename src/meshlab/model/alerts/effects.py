"""What each alert says about the state of a service, for reading an incident's pages."""

from typing import NamedTuple

from meshlab.model.alerts.rules import (
    MINUTE_S,
    OUTAGE_S,
    UNSEAL_S,
)
from meshlab.model.states import State


class AlertEffect(NamedTuple):
    """What an alert says about the service or site in its labels, or else about `service`.

    `for_s` is the least time for which its condition holds before it fires. If it `decides`, `state` is that of the
    whole service. Otherwise only a member has failed, and the alert does not show whether the others serve.
    """

    title: str
    state: State = State.DEGRADED
    for_s: float = 0.0
    service: str = ""
    decides: bool = False


ALERT_EFFECTS = {
    "MeshlabChainDown": AlertEffect(
        "{component} has too few synced replicas", State.DOWN, OUTAGE_S, decides=True
    ),
    "MeshlabChainOneReplica": AlertEffect("{component} has no spare replica", for_s=MINUTE_S, decides=True),
    "MeshlabReplicaBehind": AlertEffect("a replica of {component} does not follow its chain"),
    "MeshlabTargetDown": AlertEffect("a member of {component} reports no metrics"),
    "MeshlabVaultDown": AlertEffect(
        "{component} has no active server", State.NO_LEADER, OUTAGE_S, service="vault", decides=True
    ),
    "MeshlabVaultSealed": AlertEffect("a server of {component} is sealed", for_s=UNSEAL_S, service="vault"),
    "MeshlabEtcdNoLeader": AlertEffect(
        "a member of {component} has no leader", for_s=MINUTE_S, service="etcd"
    ),
    "MeshlabEtcdNoSpareVoter": AlertEffect("{component} has no spare voter", for_s=OUTAGE_S, service="etcd"),
    "MeshlabSiteCutOff": AlertEffect(
        "Prometheus reaches nothing in {component}", State.UNREACHABLE, OUTAGE_S
    ),
}
"""The alerts that show a present failure. The others are forecasts."""
