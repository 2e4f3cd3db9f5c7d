"""The fork table: the rows of `data/versions.csv` that name a network, overridden by the user's `forks`."""

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, datetime, time
from functools import cache

from meshlab.base.messages.sanitize import format_count
from meshlab.base.parsing import cells
from meshlab.base.parsing.table import CsvTable, TableRow, parse_table, raise_problems
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.profiles import CHAINS, MAIN_NETWORKS
from meshlab.model.profiles.deployment import MAINNET, PRIVATE_NETWORK
from meshlab.model.tables.loading import load_clients, load_user_tables
from meshlab.model.tables.validation import COLUMNS, parse_checked
from meshlab.model.tables.versions import load_version_rows
from meshlab.model.topology import Topology

_NUMBER = r"(?:0|[1-9]\d{0,2})"
# A lone number, or one after a word, is a version only with a "v": "build-7" and "ubuntu-24.10" are none.
_RELEASE_PATTERN = re.compile(
    rf"(?:^(?=\d+\.)|^v|[-_]v)(?P<text>(?P<numbers>{_NUMBER}(?:\.{_NUMBER})*)"
    r"(?:-(?P<stage>alpha|beta|rc|dev|nightly|pre|snapshot|unstable)\.?(?P<serial>\d{0,9}))?)(?![\w.])",
    re.IGNORECASE,
)
_STAGES = ("alpha", "beta", "rc", "")
_DEVELOPMENT_RANK = -1
"""The rank of a stage that is not in `_STAGES`, such as ``nightly``."""
_YEARS = range(2015, 2100)
"""A block height or a slot is read as a date outside these years."""


@dataclass(frozen=True, order=True)
class Release:
    """A client's version. A development build precedes the pre-releases, which precede the release."""

    numbers: tuple[int, ...]
    stage: tuple[int, int]
    """The stage's rank in `_STAGES`, and its serial number, as in ``rc.2``."""
    text: str = field(compare=False)

    @property
    def is_exact(self) -> bool:
        """Whether it names one release, unlike ``v1.17`` and ``v1.17.12-unstable``."""
        rank, _ = self.stage
        return len(self.numbers) >= 3 and rank != _DEVELOPMENT_RANK

    def __str__(self) -> str:
        return self.text


@dataclass(frozen=True, order=True)
class Fork:
    """A change of a network's protocol. `time` is in UTC, and `when` is the same time as precisely as it is known."""

    time: datetime
    chain: str
    network: str
    name: str
    when: str

    def count_days_left(self, day: date) -> int:
        return (self.time.date() - day).days

    def describe(self, day: date | None = None) -> str:
        """Return its name, network and time, and the days from `day` until then."""
        days_left = self.count_days_left(day) if day else 0
        countdown = f", in {format_count(days_left, 'day')}" if days_left > 0 else ""
        return f"{self.name} ({self.network}, {self.when}{countdown})"


@dataclass(frozen=True)
class ForkRow:
    """The first release of a client that supports a fork; None if it is unknown.

    With `is_exclusive`, the first release is unknown, and `minimum` is the last one that is known to lack the fork.
    Where the first is unknown, `confirmed` is a release that is known to have the fork.
    `checked` is when its source was read, as `parse_checked` returns it.
    """

    fork: Fork
    client: str
    minimum: Release | None
    is_exclusive: bool
    source: str
    checked: str = ""
    confirmed: Release | None = None


def parse_release(tag: str) -> Release | None:
    """Return the version in an image tag, or None if it has none.

    Examples
    --------
    >>> [str(parse_release(tag)) for tag in ("GreatVoyage-v4.8.2", "v8.3.0-rc.0-modern", "latest", "2026.12.01")]
    ['4.8.2', '8.3.0-rc.0', 'None', 'None']
    """
    match = _RELEASE_PATTERN.search(tag)
    if match is None:
        return None
    stage = (match["stage"] or "").lower()
    rank = _STAGES.index(stage) if stage in _STAGES else _DEVELOPMENT_RANK
    numbers = tuple(map(int, match["numbers"].split(".")))
    return Release(numbers, stage=(rank, int(match["serial"] or 0)), text=match["text"])


def list_client_names(chain: str) -> dict[str, str]:
    """Return a chain's clients by each of their own and their images' names."""
    return {
        name: client.name
        for client in load_clients()
        if client.part.partition("/")[0] == chain
        for name in (client.name, *client.images)
    }


def find_latest_release(chain: str, client: str, topology: Topology | None = None) -> Release | None:
    """Return the latest known release of a client. The topology's `facts` override the bundled table."""
    names = list_client_names(chain)
    rows = (row for row in load_version_rows(topology) if row["what"] == "latest")
    return next((parse_release(row["lowest"]) for row in rows if names.get(row["needs"]) == client), None)


def list_last_fork_rows(rows: Sequence[ForkRow], chain: str, network: str) -> list[ForkRow]:
    """Return the rows of a network's last known fork. Their dates say until when no later one was known."""
    of_network = [row for row in rows if (row.fork.chain, row.fork.network) == (chain, network)]
    last_fork = max((row.fork for row in of_network), default=None)
    return [row for row in of_network if row.fork == last_fork]


def load_forks(topology: Topology) -> tuple[ForkRow, ...]:
    """Return the bundled rows and the user's, the earliest fork first.

    Raises
    ------
    InputError
        A table of the user's cannot be read; each problem has its line.
    """
    rows = _load_bundled_forks()
    for table in load_user_tables(topology, "forks"):
        user_rows = _parse_rows(table, _list_networks(topology))
        kept_rows = (_override(row, user_rows) for row in rows)
        rows = (*filter(None, kept_rows), *user_rows)
    return tuple(sorted(rows, key=lambda row: row.fork))


def _override(row: ForkRow, user_rows: Iterable[ForkRow]) -> ForkRow | None:
    """Return a row with the user's name and time for its fork, or None if it no longer applies.

    A client's release contains the date of a fork, so no minimum survives a move to another day.
    """
    for other in user_rows:
        if _is_same_fork(row.fork, other.fork):
            if row.client == other.client or row.fork.time.date() != other.fork.time.date():
                return None
            row = replace(row, fork=other.fork)
    return row


def _is_same_fork(first: Fork, second: Fork) -> bool:
    """Compare by name or by day, because a fork can have several names: Amsterdam, Gloas and Glamsterdam."""
    if (first.chain, first.network) != (second.chain, second.network):
        return False
    return first.name.lower() == second.name.lower() or first.time.date() == second.time.date()


def _list_networks(topology: Topology) -> dict[str, set[str]]:
    """Return the networks that a row can name, by chain. An imported workload can be on any network."""
    networks = {}
    for chain, profile in CHAINS.items():
        with_forks = {row.fork.network for row in _load_bundled_forks() if row.fork.chain == chain}
        workloads = [workload for workload in topology.all_workloads if workload.role == chain]
        in_use = {normalize_network(workload.chain_network) for workload in workloads}
        networks[chain] = {PRIVATE_NETWORK, *profile.deployment.networks, *with_forks, *in_use}
    return networks


def normalize_network(name: str) -> str:
    return MAINNET if name.lower() in MAIN_NETWORKS else name.lower()


@cache
def _load_bundled_forks() -> tuple[ForkRow, ...]:
    table = parse_table(read_bundled_csv("versions.csv"), "versions.csv", COLUMNS["forks"])
    return tuple(_parse_row(row, None, row["source"]) for row in table.rows if row["network"])


def _parse_rows(table: CsvTable, networks: dict[str, set[str]]) -> tuple[ForkRow, ...]:
    rows_by_line: list[tuple[int, ForkRow]] = []
    problems = []
    dayfirst = cells.detect_day_first(row["date"] for row in table.rows)
    for row in table.rows:
        try:
            source = ", ".join(filter(None, (f"{table.file}:{row.line}", row["source"])))
            parsed = _parse_row(row, dayfirst, source)
            _require_known("network", parsed.fork.network, networks[parsed.fork.chain])
            for line, other in rows_by_line:
                if not _is_same_fork(parsed.fork, other.fork):
                    continue
                if parsed.fork.time.date() != other.fork.time.date():
                    raise ValueError(
                        f"line {line} has another date for {other.fork.name}; correct one of them"
                    )
                if parsed.client == other.client:
                    raise ValueError(f"line {line} has the same fork and client; remove one of the rows")
                parsed = replace(parsed, fork=other.fork)
            rows_by_line.append((row.line, parsed))
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
    raise_problems(problems)
    return tuple(row for _, row in rows_by_line)


def _parse_row(row: TableRow, dayfirst: bool | None, source: str) -> ForkRow:
    for column in ("chain", "network", "fork", "date", "client"):
        if row[column].lower() in cells.MISSING:
            raise ValueError(f"`{column}` is empty")
    chain, client = row["chain"].lower(), row["client"].lower()
    _require_known("chain", chain, CHAINS)
    clients = list_client_names(chain)
    _require_known("client", clients.get(client, client), set(clients.values()))
    fork_time, when = _parse_time(row["date"], dayfirst)
    fork = Fork(fork_time, chain, normalize_network(row["network"]), " ".join(row["fork"].split()), when)
    checked = parse_checked(row["checked"], dayfirst)
    minimum, is_exclusive = _parse_minimum(row["minimum"])
    confirmed = _parse_confirmed(row["confirmed"], minimum) if is_exclusive or not minimum else None
    return ForkRow(fork, clients[client], minimum, is_exclusive, source, checked=checked, confirmed=confirmed)


def _parse_confirmed(text: str, last_without_fork: Release | None) -> Release | None:
    if text.lower() in cells.MISSING:
        return None
    release = parse_release(text)
    if release is None or not release.is_exact or (last_without_fork and release <= last_without_fork):
        raise ValueError(
            f"`confirmed` must be a full version that is later than `minimum`; got {text[:60]!r}"
        )
    return release


def _require_known(column: str, value: str, known: Collection[str]) -> None:
    if value not in known:
        raise ValueError(f"unknown {column} {value[:60]!r}; use one of: {', '.join(sorted(known))}")


def _parse_time(text: str, dayfirst: bool | None) -> tuple[datetime, str]:
    """Return a time and its text. A month counts from its first day."""
    is_month = re.fullmatch(r"\d{4}-\d\d", text)
    parsed = cells.parse_date_cell(f"{text}-01" if is_month else text, dayfirst)
    if parsed.year not in _YEARS:
        raise ValueError(f"{text[:60]!r} is not the date of a fork; use YYYY-MM-DD, not a height or a slot")
    if is_month:
        return parsed, text
    if parsed.time() == time():
        return parsed, f"{parsed:%Y-%m-%d}"
    return parsed, f"{parsed:%Y-%m-%d %H:%M} UTC"


def _parse_minimum(text: str) -> tuple[Release | None, bool]:
    """Return the version, and whether it is excluded. YAML and spreadsheets turn 8.10 into 8.1, so it must be full."""
    if text.lower() in (*cells.MISSING, "unknown"):
        return None, False
    version = re.sub(r"^>=? *", "", text)
    release = parse_release(version)
    if release is None or not release.is_exact or not version.endswith(release.text):
        raise ValueError(f"`minimum` must be a full version such as 1.17.12, or empty; got {text[:60]!r}")
    return release, text.startswith(">") and not text.startswith(">=")
