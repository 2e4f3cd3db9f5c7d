"""Which rows of versions, forks and prices a cluster relies on, and which of them have outlived their lifetime.

Only a row that claims to be the newest can expire: a network's last fork, a client's latest release, the range of
tested versions, and a price. An earlier fork or the compatibility of a past release stays true.
"""

import calendar
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import date, time
from typing import Literal

from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.profiles.deployment import PRIVATE_NETWORK
from meshlab.model.tables.fork_readiness import assess_workloads
from meshlab.model.tables.forks import ForkRow, list_last_fork_rows, load_forks
from meshlab.model.tables.loading import RangeRow, load_prices, make_price_key
from meshlab.model.tables.versions import load_version_rows
from meshlab.model.topology import Topology

Topic = Literal["forks and releases", "tested versions", "prices"]
LIFETIME_DAYS: Mapping[Topic, int] = {"forks and releases": 90, "tested versions": 180, "prices": 365}
"""A fork is announced one to three months ahead. Talos and Kubernetes have a new minor release every four months."""
_MAX_SUBJECTS = 4


@dataclass(frozen=True)
class Fact:
    """A row that can expire. `row` has its cells as the user's `facts` table takes them.

    `subject` is a workload's name, a product or a price's item.
    """

    topic: Topic
    subject: str
    row: Mapping[str, str]

    def is_expired(self, day: date) -> bool:
        """Return whether its lifetime has ended before `day`. A row of the user's without a date never expires."""
        checked = self.row["checked"]
        return bool(checked) and (day - find_last_day(checked)).days > LIFETIME_DAYS[self.topic]


def find_last_day(checked: str) -> date:
    """Return the last day of a year, a month or a day.

    Examples
    --------
    >>> [str(find_last_day(text)) for text in ("2025", "2026-02", "2026-02-24")]
    ['2025-12-31', '2026-02-28', '2026-02-24']
    """
    year, *rest = map(int, checked.split("-"))
    if len(rest) == 2:
        return date(year, *rest)
    month = rest[0] if rest else 12
    return date(year, month, calendar.monthrange(year, month)[1])


def list_facts(topology: Topology) -> list[Fact]:
    """Return the facts that a cluster relies on. Of the prices, these are its EC2 instances' and their volumes'.

    Raises
    ------
    InputError
        A table of the user's cannot be read.
    """
    return [*list_chain_facts(topology), *_iter_tested_versions(topology), *_iter_ec2_prices(topology)]


def select_expired(facts: Iterable[Fact]) -> list[Fact]:
    day = today()
    return [fact for fact in facts if fact.is_expired(day)]


def describe_expired(facts: Sequence[Fact], max_subjects: int = _MAX_SUBJECTS) -> str:
    """Name expired facts by topic, as in "expired facts: the prices of gp3, m6i.xlarge"."""
    subjects: dict[Topic, list[str]] = {}
    for fact in facts:
        subjects.setdefault(fact.topic, []).append(fact.subject)
    topics = (
        f"the {topic} of {join_truncated(dict.fromkeys(names), max_subjects)}"
        for topic, names in subjects.items()
    )
    return f"expired facts: {'; '.join(topics)}"


def describe_uncertain_forks(topology: Topology, workloads: Collection[str]) -> list[str]:
    """Return notes for an answer that counts some chains as following their networks, if that is uncertain."""
    try:
        facts = list_chain_facts(topology)
        clients = assess_workloads(topology)
    except InputError:  # Each headline reports the error.
        return []
    notes = []
    is_accepted = any(risk.rule == "chain-forks-unknown" for risk in topology.accepted_risks)
    for workload, readiness in clients:
        fork = readiness.find_uncertain_fork(today())
        if fork and workload.name in workloads and not is_accepted:
            notes.append(f"This assumes that {readiness.image} has {fork.name}, which is not confirmed.")
    if expired := select_expired(fact for fact in facts if fact.subject in workloads):
        notes.append(f"This answer rests on {describe_expired(expired)}. See docs/facts.md.")
    return list(dict.fromkeys(notes))


def list_chain_facts(topology: Topology) -> list[Fact]:
    """Return the last fork and the latest release of each client on a public network."""
    clients = [
        (workload, readiness)
        for workload, readiness in assess_workloads(topology)
        if readiness.network != PRIVATE_NETWORK
    ]
    if not clients:
        return []
    forks = load_forks(topology)
    # In the version table, `what` is the kind of row, and `needs` the product that it is about.
    latest = {row["needs"]: row for row in load_version_rows(topology) if row["what"] == "latest"}
    facts = []
    for workload, readiness in clients:
        last_rows = list_last_fork_rows(forks, workload.role, readiness.network)
        rows = [_format_fork_row(row) for row in last_rows if row.client == readiness.client]
        if readiness.client in latest:
            rows.append(dict(latest[readiness.client].cells))
        facts += [Fact("forks and releases", workload.name, row) for row in rows]
    return facts


def _format_fork_row(row: ForkRow) -> dict[str, str]:
    prefix = ">" if row.is_exclusive else ""
    has_time_of_day = row.fork.time.time() != time()
    return {
        "chain": row.fork.chain,
        "network": row.fork.network,
        "fork": row.fork.name,
        "date": row.fork.time.isoformat() if has_time_of_day else row.fork.when,
        "client": row.client,
        "minimum": f"{prefix}{row.minimum or 'unknown'}",
        **({"confirmed": str(row.confirmed)} if row.confirmed else {}),
        "checked": row.checked,
        "source": row.source,
    }


def _iter_tested_versions(topology: Topology) -> Iterator[Fact]:
    products = {"talos", "kubernetes"}
    if topology.orchestrator:
        products.add("omni")
    if any(workload.role == "vault" for workload in topology.workloads):
        products.add(topology.versions.vault)
    for row in load_version_rows(topology):
        if row["what"] == "meshlab" and row["needs"] in products:
            yield Fact("tested versions", row["needs"], row.cells)


def _iter_ec2_prices(topology: Topology) -> Iterator[Fact]:
    regions = {site.name: site.region for site in topology.sites if site.place == "aws-region"}
    prices = load_prices(topology) if regions else {}
    keys = set()
    for machine in topology.machines:
        if machine.site not in regions or machine.monthly_cost is not None:
            continue
        items = [machine.instance_type, *(disk.medium for disk in machine.disks)]
        if machine.name in prices:  # The user's price of one machine includes its disks.
            items = [machine.name]
        for item in items:
            regional_key = make_price_key(item, regions[machine.site])
            keys.add(regional_key if regional_key in prices else item)
    return (build_price_fact(key, prices[key]) for key in sorted(keys & set(prices)))


def build_price_fact(key: str, price: RangeRow) -> Fact:
    """Return the fact of an entry of `load_prices`."""
    item, _, region = key.partition(" ")
    row = {"item": item, "region": region, "price": f"{price.mid:g}", "unit": price.unit}
    return Fact("prices", item, row | {"checked": price.checked, "source": price.source})
