"""Whether a blockchain client's image supports the past and scheduled forks of its network.

A fork is a protocol upgrade at a set time. A `ForkRow` gives the `minimum` release of one client that has one fork. If
the row `is_exclusive`, it says only that releases up to and including `minimum` lack the fork.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime
from typing import Literal

from meshlab.model.components import Workload, is_specified
from meshlab.model.image_names import is_open_release, split_base_name
from meshlab.model.profiles.clients import get_deployment
from meshlab.model.profiles.deployment import ChainClient
from meshlab.model.tables.chain_clients import infer_client
from meshlab.model.tables.forks import (
    Fork,
    ForkRow,
    Release,
    find_latest_release,
    list_client_names,
    load_forks,
    normalize_network,
    parse_release,
)
from meshlab.model.topology import Topology

Verdict = Literal["ready", "lacks", "unknown", "open"]
"""``open`` is for an image that leaves its release open, which is assumed to have every fork."""
WARNING_DAYS = 30
"""This close to a fork, a client that is not known to have it gets a warning, even if no release is."""
RELEASE_DUE_DAYS = 14
"""This close to a fork, its release is assumed to exist, so an alert fires for a client that lacks it."""


@dataclass(frozen=True)
class ForkReadiness:
    """The assessment of one image.

    Attributes
    ----------
    key
        The workload's key that sets the image.
    client, release
        What the image's name and tag state; empty and None if they do not.
    fork
        The first fork that it lacks, or else the network's last. None if the table has none for the network.
    missed
        The rows of the forks that it lacks, the earliest first.
    latest
        The client's latest known release.
    unconfirmed
        The forks that it is not known to have, the earliest first.
    """

    key: str
    image: str
    network: str
    client: str
    release: Release | None
    verdict: Verdict
    fork: Fork | None
    missed: tuple[ForkRow, ...]
    latest: Release | None
    unconfirmed: tuple[Fork, ...] = ()

    @property
    def upgrade(self) -> Release | None:
        """The latest known release that has all the missed forks; None if the table knows none."""
        candidates = [self.latest, *(row.minimum for row in self.missed if not row.is_exclusive)]
        newest = max(filter(None, candidates), default=None)
        return None if any(_compare(newest, row) == "lacks" for row in self.missed) else newest

    def find_uncertain_fork(self, day: date) -> Fork | None:
        """Return the last unconfirmed fork that is near or past, if the verdict on a stated image is unknown."""
        if self.verdict != "unknown" or not self.image:
            return None
        near = (fork for fork in self.unconfirmed if fork.count_days_left(day) <= WARNING_DAYS)
        return max(near, default=None)

    def get_severity(self, day: date) -> Literal["error", "warning", "info"]:
        """Return ``error`` from the day of a missed fork, and ``warning`` before it.

        A client's latest known release gives only ``info`` until the fork is near, because there may be no other.
        So does a release of which it is unknown whether it has the fork.
        """
        if not self.missed:
            return "warning" if self.find_uncertain_fork(day) else "info"
        days_left = self.missed[0].fork.count_days_left(day)
        if days_left <= 0:
            return "error"
        is_latest = self.upgrade is None and self.release == self.latest
        return "info" if is_latest and days_left > WARNING_DAYS else "warning"


def find_fork_at(topology: Topology, chain: str, network: str, unix_time: float) -> Fork | None:
    """Return the fork that was due on the UTC day of a time, if any. An unknown network is taken to be the main one."""
    day = datetime.fromtimestamp(unix_time, UTC).date()
    forks = (row.fork for row in load_forks(topology))
    wanted = (chain, normalize_network(network), day)
    return next((fork for fork in forks if (fork.chain, fork.network, fork.time.date()) == wanted), None)


def assess_workloads(topology: Topology) -> list[tuple[Workload, ForkReadiness]]:
    """Assess each client whose image is stated, or is a default that would be deployed.

    Raises
    ------
    InputError
        The user's fork table cannot be read.

    Examples
    --------
    >>> import meshlab
    >>> cluster = meshlab.reference().update("ethereum", image="ethereum/client-go:v1.17.11")
    >>> [(item.verdict, item.fork.when) for _, item in assess_workloads(cluster) if item.client == "geth"]
    [('lacks', '2027-01-26 14:40 UTC')]
    """
    chains = [workload for workload in topology.workloads if _has_known_image(workload)]
    rows = load_forks(topology) if chains else ()
    assessments = []
    for workload in chains:
        for container in get_deployment(workload).containers:
            image = container.select_image(workload.image, workload.consensus_image)
            if container.is_consensus and not workload.is_designed_chain:
                image = workload.consensus_image  # an imported workload does not run the default
            if not (image or workload.image):
                continue  # it has no default, and `plan` asks for it
            stated = workload.consensus_client if container.is_consensus else workload.client
            if stated and stated != infer_client(workload.role, image, is_consensus=container.is_consensus):
                image = stated  # The image is that of another client, so its version says nothing.
            readiness = assess_image(rows, workload.role, workload.chain_network, container, image)
            latest = find_latest_release(workload.role, readiness.client, topology)
            assessments.append((workload, replace(readiness, latest=latest)))
    return assessments


def _has_known_image(workload: Workload) -> bool:
    if workload.is_designed_chain:  # meshlab deploys it, by default with its own choice of image.
        return True
    return workload.is_blockchain and bool(workload.image) and is_specified(workload, "image")


def assess_image(
    rows: Sequence[ForkRow], chain: str, network: str, container: ChainClient, image: str
) -> ForkReadiness:
    """Assess a container's image against the rows from `load_forks`. The result does not depend on the date.

    The tag of an image with an unfamiliar name is not read, because it may follow its builder's own numbering.
    """
    network = normalize_network(network)
    rows = [row for row in rows if (row.fork.chain, row.fork.network) == (chain, network)]
    name, tag = split_base_name(image)
    client = list_client_names(chain).get(name, "")
    release = parse_release(tag) if client else None
    client_rows = [row for row in rows if row.client == client]
    missed = tuple(row for row in client_rows if _compare(release, row) == "lacks")
    fork = missed[0].fork if missed else max((row.fork for row in rows), default=None)
    verdicts = (_compare(release, row) for row in client_rows if row.fork == fork)
    verdict: Verdict = "open" if is_open_release(image) else next(verdicts, "unknown")
    # A release that has a fork also has the earlier ones.
    confirmed = max((row.fork for row in client_rows if _compare(release, row) == "ready"), default=None)
    unconfirmed = {row.fork for row in rows if confirmed is None or row.fork > confirmed}
    return ForkReadiness(
        key="consensus-image" if container.is_consensus else "image",
        image=image,
        network=network,
        client=client,
        release=release,
        verdict=verdict,
        fork=fork,
        missed=missed,
        latest=find_latest_release(chain, client) if client else None,
        unconfirmed=tuple(sorted(unconfirmed)),
    )


def _compare(release: Release | None, row: ForkRow) -> Verdict:
    if release and row.confirmed and release >= row.confirmed:
        return "ready"
    if release is None or row.minimum is None:
        return "unknown"
    if not release.is_exact and release.numbers == row.minimum.numbers[: len(release.numbers)]:
        return "unknown"  # a moving tag can be on either side of the minimum
    if row.is_exclusive:
        return "lacks" if release <= row.minimum else "unknown"
    return "lacks" if release < row.minimum else "ready"
