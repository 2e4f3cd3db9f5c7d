"""The part of a status report that compares the images of the running chain pods with the fork table."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from meshlab.api.live.managed_state import index_replicas
from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError
from meshlab.importers.snapshot import Snapshot
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAINNET
from meshlab.model.tables.expiry import find_last_day
from meshlab.model.tables.fork_readiness import ForkReadiness, assess_image
from meshlab.model.tables.forks import list_last_fork_rows, load_forks
from meshlab.model.topology import Topology
from meshlab.provision.manifests.chains import NETWORK_LABEL
from meshlab.review.versions import report_readiness


class ForkStatus:
    """Which forks the running clients lack.

    Attributes
    ----------
    pods
        The names of the pods that share each assessment.
    problem
        Why the user's table cannot be read, in which case no pod is assessed.
    checked
        The oldest date on which the last fork of a running client was checked; empty if there is none.
    warnings, reminders
        The lines of the report. The reminders say what is unknown, and how old the table is.
    """

    def __init__(self, topology: Topology, snapshot: Snapshot) -> None:
        day = today()
        self.pods: dict[ForkReadiness, list[str]] = {}
        self.problem = ""
        self.checked = ""
        self.warnings: list[str] = []
        self.reminders: list[str] = []
        try:
            for pod, readiness in _assess_pods(topology, snapshot):
                self.pods.setdefault(readiness, []).append(pod)
            self.checked = _find_oldest_check(topology, self.pods)
        except InputError as error:
            self.problem = str(error)
            self.warnings.append(f"the clients were not checked for forks: {error}")
        for readiness, pods in self.pods.items():
            if readiness.verdict == "ready":
                continue
            finding = report_readiness(tuple(pods), readiness, day)
            if finding.severity != "info":
                self.warnings.append(f"{finding.message}. {finding.fix}")
            elif finding.message not in self.reminders:  # both clients of a pod share an unknown network
                self.reminders.append(finding.message)
        if self.checked:
            self.reminders.append(f"the forks were checked as of {self.checked}; later ones are unknown")

    def to_dict(self) -> dict[str, object]:
        """Return the entry ``forks`` of ``meshlab status --json``."""
        clients = []
        for readiness, pods in self.pods.items():
            fork = readiness.fork
            clients.append(
                {
                    "pods": pods,
                    "image": readiness.image,
                    "network": readiness.network,
                    "verdict": readiness.verdict,
                    "fork": fork.name if fork else None,
                    "time": fork.time.isoformat() if fork else None,
                }
            )
        table_date = str(find_last_day(self.checked)) if self.checked else None
        return {"table_date": table_date, "problem": self.problem or None, "clients": clients}


def _find_oldest_check(topology: Topology, assessments: Iterable[ForkReadiness]) -> str:
    dates = (
        row.checked
        for item in assessments
        if item.fork
        for row in list_last_fork_rows(load_forks(topology), item.fork.chain, item.network)
        if row.client == item.client and row.checked
    )
    return min(dates, key=find_last_day, default="")


def _assess_pods(topology: Topology, snapshot: Snapshot) -> Iterator[tuple[str, ForkReadiness]]:
    """Assess each client of each replica, whether or not the spec lists it."""
    pods = index_replicas(snapshot)
    rows = load_forks(topology) if pods else ()
    for (role, _), pod in pods.items():
        # Only mainnet pods can lack the label. That of a private network has a suffix.
        network = pod["metadata"]["labels"].get(NETWORK_LABEL, MAINNET).partition("-")[0]
        images = {item.get("name"): item.get("image") for item in pod["spec"].get("containers") or ()}
        for container in CHAINS[role].deployment.containers:
            image = images.get(container.name) or ""
            yield pod["metadata"]["name"], assess_image(rows, role, network, container, image)
