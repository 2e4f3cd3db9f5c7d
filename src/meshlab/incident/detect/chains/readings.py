"""Find the chain replicas in the evidence, and read their heads from logs, metrics and probes."""

import math
import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple, Protocol

import orjson

from meshlab.importers.snapshot import Record
from meshlab.incident.collect.observe.samples import WatchSamples
from meshlab.incident.detect.chains.nodes import POD_PATTERN, get_host, identify_chain, identify_target_chain
from meshlab.incident.detect.chains.rewinds import MAX_REORG_BLOCKS
from meshlab.incident.detect.chains.sync_health import Observation, SyncLogReader, SyncReports
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.parse.timestamps import DAY_S
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import (
    compute_midpoints,
    is_in,
    iter_file_ranges,
    iter_values,
    read_joined_batches,
)
from meshlab.incident.store.templates import LogTemplate
from meshlab.model.chains.replicas import NAMESPACE, list_replicas
from meshlab.model.chains.states import MIN_LIMIT_S, Reading
from meshlab.model.platform.chain_service import ChainService, get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAINNET

YOUNG_CHAIN_HEIGHT = 1_000_000
"""The main networks passed this height years ago."""
THINNING_S = 5.0
"""Only the first and the last routine line of each such period are read."""
_CHAIN_BY_PROGRAM = {
    program: role
    for role, chain in CHAINS.items()
    for program in (*chain.programs, *chain.consensus_programs)
}
_LOG_WORD = (
    f"(?:{'|'.join((*_CHAIN_BY_PROGRAM, *CHAINS, NAMESPACE))}|consensus|execution|beacon|node|previous|prev)"
)
"""What the name of a log can have besides its pod."""
_EXIT_KINDS = ("crash", "stopped")
_PROGRESS_KINDS = ("", "state", "chain-behind", "chain-stands")
_PROBE_PATTERN = re.compile(r"the head is (?P<age>\d{1,12}) s old \(block (?P<height>\d{1,12})\)")
_LABEL_PATTERN = re.compile(r'(\w+)="([^"]*)"')


@dataclass
class ReplicaReadings:
    """The readings of one replica.

    Attributes
    ----------
    service
        Its Service in the spec, if it is known to be a member.
    heads
        The readings of its head, by source, such as ``metrics`` or ``consensus log``.
    others
        The readings of its peers, and of the times at which it did not run.
    reports
        What each of its processes and metrics showed besides its head.
    series
        The selector of its metric for each quantity.
    """

    role: str
    name: str
    machine: str = ""
    namespace: str = ""
    workload: str = ""
    network: str = ""
    service: ChainService | None = None
    is_pod: bool = False
    is_dated: bool = True
    files: set[str] = field(default_factory=set)
    heads: dict[str, list[Reading]] = field(default_factory=lambda: defaultdict(list))
    others: list[Reading] = field(default_factory=list)
    reports: dict[str, SyncReports] = field(default_factory=lambda: defaultdict(SyncReports))
    series: dict[str, str] = field(default_factory=dict)

    @property
    def service_name(self) -> str:
        """The main workload of its Service. Without a spec, each workload counts as a Service."""
        return self.service.main.name if self.service else self.workload

    def shares_network(self, other: ReplicaReadings) -> bool:
        """Return whether two replicas are known to follow the same network, so that their heights are comparable."""
        if self.service and other.service:
            return self.service.data.shares_network(other.service.data)
        return (self.workload, self.network or MAINNET) == (other.workload, other.network or MAINNET)


class LogOrigin(Protocol):
    """The object that wrote a log. The object graph knows it, but builds on the detectors."""

    @property
    def owner(self) -> Record | None: ...
    @property
    def machine(self) -> str: ...
    @property
    def namespace(self) -> str: ...
    @property
    def exited(self) -> bool: ...


FindLog = Callable[[str], LogOrigin | None]
"""Returns the log that contains a ``file:line``."""


class _Line(NamedTuple):
    time: float
    is_dated: bool
    number: int
    program: str
    component: str
    kind: str
    level: str
    fields: dict[str, Any]


def collect_readings(
    folder: Path,
    evidence: Evidence,
    find_log: FindLog,
    templates: Sequence[LogTemplate],
    samples: WatchSamples | None,
) -> list[ReplicaReadings]:
    """Return the readings of each replica in an incident folder."""
    collector = ReadingCollector(evidence)
    if samples:
        collector.add_probes(samples)
    if any(template.program in _CHAIN_BY_PROGRAM for template in templates):
        collector.add_logs(folder, find_log)
    collector.add_metrics()
    collector.add_events()
    return list(collector.replicas.values())


class ReadingCollector:
    """Gathers readings by replica. A replica has the spec's name for it, if the spec has it."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self.replicas: dict[tuple[str, str], ReplicaReadings] = {}
        topology = evidence.topology
        self._services = topology.platform.chain_services if evidence.has_spec else ()
        workloads = (workload for service in self._services for workload in service.workloads)
        self._designed = [replica for one in workloads for replica in list_replicas(topology, one)]

    def _find(self, role: str, pod: str, machine: str, fallback: str = "") -> ReplicaReadings:
        designed = [one for one in self._designed if one.role == role]
        matches = [one for one in designed if {pod, fallback} & {one.pod, one.name}]
        matches = matches or [one for one in designed if one.machine == machine]
        if matches:
            pod, machine = pod or matches[0].pod, matches[0].machine
        name = pod or fallback or machine or role
        replica = self.replicas.setdefault((role, name), ReplicaReadings(role, name, is_pod=bool(pod)))
        replica.machine = replica.machine or machine
        replica.namespace = replica.namespace or (
            NAMESPACE if matches else self._evidence.namespaces.get(pod, "")
        )
        if matches or not replica.workload:
            self._assign(replica, matches[0].workload.name if matches else "")
        return replica

    def _assign(self, replica: ReplicaReadings, workload: str, network: str = "") -> None:
        """Set a replica's workload, Service and network. What is not given is inferred from its name."""
        deployment = CHAINS[replica.role].deployment
        words = re.split(r"[-_.]", replica.name)
        network = network or next((word for word in words if word in deployment.networks), "")
        mode = next((word for word in words if word in deployment.modes), "")
        services = [one for one in self._services if one.role == replica.role]
        if workload:
            services = [one for one in services if workload in one.workload_names]
        else:
            services = [
                one for one in services if network in ("", one.data.network) and mode in ("", one.data.mode)
            ]
        if len(services) == 1:
            replica.service = service = services[0]
            replica.workload, replica.network = workload or service.main.name, network or service.data.network
            return
        qualifiers = [word for word in (network, mode) if word not in ("", MAINNET, deployment.mode)]
        replica.service, replica.network = None, network
        # A replica that could belong to several Services is a spare in none of them.
        guess = f"unidentified {replica.role}" if services else "-".join([replica.role, *qualifiers])
        replica.workload = workload or guess

    def _find_pod_in_path(self, role: str, file: str) -> str:
        """Return the spec's pod that a path names beside a client or container, as in ``ethereum-0-0-lighthouse.log``.

        Any other word, such as a network, could mean another replica.
        """
        pods = {name: one.pod for one in self._designed if one.role == role for name in (one.pod, one.name)}
        for part in reversed(PurePosixPath(file).parts):
            for name, pod in pods.items():
                if re.match(rf"(?:{_LOG_WORD}[-_.])*{re.escape(name)}(?:[-_]{_LOG_WORD})*(?:\.|$)", part):
                    return pod
        return ""

    def add_logs(self, folder: Path, find_log: FindLog) -> None:
        """Read the logs of chain clients."""
        by_log: dict[tuple[str, object], list[_Line]] = defaultdict(list)
        for file, line in _iter_lines(folder):
            by_log[file, find_log(f"{file}:{line.number}") or line.component].append(line)
        for (file, _), lines in by_log.items():
            first = lines[0]
            role = _CHAIN_BY_PROGRAM[first.program]
            log = find_log(f"{file}:{first.number}")
            named = POD_PATTERN.search(f"{first.component} {' '.join(reversed(file.split('/')))}")
            pod = named[0] if named else ""
            pod = next((one.pod for one in self._designed if one.name == pod), pod)
            if not any(one.pod == pod for one in self._designed):
                pod = self._find_pod_in_path(role, file) or pod
            pod = log.owner.name if log and log.owner and log.owner.kind == "Pod" else pod
            row = EvidenceRow(0, 0, "", first.component, "", "", file, actor=first.program)
            machine = (log.machine if log else "") or get_host(self._evidence, row)
            machine = machine or (log.owner.node if log and log.owner and pod else "")
            replica = self._find(role, pod, machine, "" if machine else _name_after_file(file))
            replica.files.add(file)
            replica.namespace = (log.namespace if log else "") or replica.namespace
            replica.is_dated = any(line.is_dated for line in lines)
            _read_log(replica, file, lines, has_exited=bool(log and log.exited))

    def add_metrics(self) -> None:
        """Read the series of chain clients, and the scrapes of their targets."""
        rows = [row for row in self._evidence.rows if "series" in row.keys and row.dated]
        by_target = {}
        sampled = (row for row in rows if "offsets_s" in row.keys)
        # The network's height is read last, because it is compared with the replica's.
        for row in sorted(sampled, key=lambda row: row.keys["quantity"] == "network-height"):
            labels = dict(_LABEL_PATTERN.findall(row.keys["series"]))
            machine = labels.get("node") or (
                row.component if row.component in self._evidence.machines else ""
            )
            name = labels.get("replica") or ("" if machine else labels.get("instance", ""))
            replica = self._find(row.keys["chain"], labels.get("pod", ""), machine, name)
            replica.namespace = labels.get("namespace", replica.namespace)
            if labels.keys() & {"workload", "network"}:
                is_designed = any(one.pod == replica.name for one in self._designed)
                workload = replica.workload if is_designed else labels.get("workload", "")
                self._assign(replica, workload, labels.get("network", ""))
            by_target[labels.get("instance"), labels.get("pod"), labels.get("container")] = replica
            if row.keys["quantity"] in ("finalized", "verdicts"):
                _read_sync_series(replica, row, labels)
            else:
                _read_series(replica, row)
        for row in (row for row in rows if row.keys.get("metric") == "up" and row.keys.get("high") == 0):
            labels = dict(_LABEL_PATTERN.findall(row.keys["series"]))
            target = by_target.get((labels.get("instance"), labels.get("pod"), labels.get("container")))
            if not target and row.took >= MIN_LIMIT_S and (role := identify_target_chain(row)):
                target = self._find(role, labels.get("pod", ""), labels.get("node", ""), row.keys["target"])
                # If its log has heads, Prometheus may only lack a path to it.
                target = None if any(target.heads.values()) else target
            # A target can miss two scrapes by chance.
            if target and row.took >= MIN_LIMIT_S / 2:
                client = "consensus client" if labels.get("container") == "consensus" else ""
                target.others += [
                    Reading(time, is_running=False, waits_for=client, is_sample=False, evidence=row.evidence)
                    for time in (row.time, row.end_time)
                ]

    def add_events(self) -> None:
        """Read the heads that meshlab's readiness probe reports when it fails."""
        for row in self._evidence.select("unhealthy"):
            pod = str(row.keys.get("name", ""))
            if row.dated and (head := _PROBE_PATTERN.search(row.text)) and (role := identify_chain(pod)):
                height, age_s = int(head["height"]), float(head["age"])
                reading = Reading(row.end_time, height, age_s, is_sample=False, evidence=row.evidence)
                self._find(role, pod, "").heads["events"].append(reading)

    def add_probes(self, samples: WatchSamples) -> None:
        """Read the probes of a recording. A probe that had no path to its replica shows nothing."""
        for component, history in samples.group_by_component("chain").items():
            workload, _, machine = component.partition("@")
            designed = (one for one in self._designed if one.workload.name == workload)
            if probed := next((one for one in designed if machine in ("", one.machine)), None):
                heads = self._find(probed.role, probed.pod, probed.machine).heads["probe"]
                for sample in (sample for sample in history if sample.outcome != "no-path"):
                    time, height = samples.epoch + sample.sent_at, sample.answer.get("height")
                    lag = sample.answer.get("lag")
                    age_s = None if lag is None else lag * sample.answer.get("block_s", 0)
                    place = f"{samples.source}:{sample.line}"
                    heads.append(Reading(time, height, age_s, is_running=sample.answered, evidence=place))


def _name_after_file(file: str) -> str:
    """Return the name of a log without its rotation suffix, or that of its folder if it is named after a program."""
    path = PurePosixPath(file)
    stem = re.sub(r"[-_.](?:previous|prev|exited)$|(?:[-_.]\d+){3,}$", "", path.name.partition(".")[0])
    return path.parent.name if stem in (*_CHAIN_BY_PROGRAM, "current", "previous", "stdout") else stem


def _iter_lines(folder: Path) -> Iterator[tuple[str, _Line]]:
    """Yield the lines of chain clients that have a kind or a height, and enough others to show that time passes."""
    import numpy as np
    import pyarrow.compute as compute

    names = ("file", "line", "program", "kind", "level", "fields", "seconds")
    for batch in read_joined_batches(folder, names):
        batch = batch.filter(is_in(batch["program"], *_CHAIN_BY_PROGRAM))
        for file, file_rows in iter_file_ranges(batch):
            lines = batch[file_rows]
            times = compute_midpoints(lines)
            is_dated = np.isfinite(times)
            times = np.where(is_dated, times, lines["seconds"].to_numpy(False))
            has_fields = np.diff(np.frombuffer(lines["fields"].buffers()[1], np.int32))[
                lines["fields"].offset :
            ]
            is_kept = ~is_in(lines["kind"], "", "sample")
            has_finality = (
                compute.match_substring(lines["fields"], '"finalized').fill_null(False).to_numpy(False)
            )
            for indexes in map(np.flatnonzero, (has_fields[: len(times)], has_finality, np.isfinite(times))):
                edges = np.diff(times[indexes] // THINNING_S, prepend=np.nan, append=np.nan) != 0
                is_kept[indexes[edges[:-1] | edges[1:]]] = True
            values = iter_values(
                lines.filter(is_kept), ("line", "program", "component", "kind", "level", "fields")
            )
            for time, dated, (*rest, fields) in zip(
                times[is_kept].tolist(), is_dated[is_kept].tolist(), values, strict=True
            ):
                yield file, _Line._make((time, dated, *rest, orjson.loads(fields or "{}")))


def _get_number(line: _Line, key: str) -> Any:
    value = line.fields.get(key)
    return value if isinstance(value, (int, float)) and not isinstance(value, bool) else None


def _read_log(replica: ReplicaReadings, file: str, lines: Sequence[_Line], has_exited: bool) -> None:
    """Add a log's readings. A client logs each block that it imports, so its other lines show an unchanged height."""
    chain = CHAINS[replica.role]
    source = "consensus log" if lines[0].program in chain.consensus_programs else "log"
    heads = replica.heads[source]
    time = -math.inf
    last_import: Reading | None = None
    last_height = 0
    process = SyncLogReader(replica.role)
    replica.reports[f"{file}:{lines[0].number}"] = process.reports
    for line in lines:
        if math.isfinite(line.time):
            # A time of day starts again at midnight.
            days = 0 if line.is_dated or time < 0 else round((time - line.time) / DAY_S)
            time = line.time + max(days, 0) * DAY_S
        reading = Reading(
            time, peers=_get_number(line, "peers"), is_sample=False, evidence=f"{file}:{line.number}"
        )
        height = _get_number(line, "block" if "block" in line.fields else "slot")
        age_s = _measure_head_age(line, height, chain.get_block_interval(time if line.is_dated else math.inf))
        if not math.isfinite(time):
            continue
        if lacks := line.fields.get("lacks"):
            reading = reading._replace(waits_for=lacks)
            if "waited" in line.fields:
                replica.others.append(reading._replace(time=time - MIN_LIMIT_S))
        if reading.peers is not None or reading.waits_for:
            replica.others.append(reading)
        if line.kind in _EXIT_KINDS or (line is lines[-1] and (has_exited or line.level == "critical")):
            if last_import:
                heads.append(reading._replace(height=last_import.height))
            waits_for = "consensus client" if source == "consensus log" else ""
            replica.others.append(reading._replace(is_running=False, waits_for=waits_for))
            last_import = None
            process = SyncLogReader(replica.role)
            replica.reports[f"after {reading.evidence}"] = process.reports
        elif line.kind in _PROGRESS_KINDS and (height is not None or age_s):
            if last_import and (height is None or 0 < last_height - height < MAX_REORG_BLOCKS):
                height = last_import.height
            reading = reading._replace(height=height, head_age_s=age_s)
            is_next = last_import and height and height - (_get_number(line, "blocks") or 1) <= last_height
            if last_import and is_next and time - last_import.time > get_max_head_age_s(replica.role):
                heads.append(reading._replace(time=time - 1e-3, height=last_import.height, head_age_s=None))
            heads.append(reading)
            last_import = reading if height is not None and "head" not in line.fields else None
            last_height = height or 0
        elif line.fields.keys() & {"synced", "downloaded", "sync_done"}:  # A state sync imports no block.
            last_import = None
        elif line is lines[-1] and last_import:
            heads.append(reading._replace(height=last_import.height))
        process.read(line.kind, line.fields, reading)
        if line is lines[-1]:
            process.finish(reading)


def _measure_head_age(line: _Line, height: int | None, block_s: float) -> float | None:
    """Return the age that a line states, or 0 if the client logs the line only at the head."""
    if age_s := _get_number(line, "behind_s"):
        return float(age_s)
    blocks = _get_number(line, "behind") or (
        max((_get_number(line, "head") or 0) - height, 0) if height else 0
    )
    if blocks:
        return blocks * block_s
    return 0.0 if "at_head" in line.fields else None


def _read_sync_series(replica: ReplicaReadings, row: EvidenceRow, labels: Mapping[str, str]) -> None:
    """Add a series of the finalized height, or one that counts the execution client's verdicts on new heads."""
    samples = [
        Observation(row.time + offset_s, value, row.cite_sample(index))
        for index, (offset_s, value) in enumerate(zip(row.keys["offsets_s"], row.keys["values"], strict=True))
    ]
    if row.keys["quantity"] == "finalized":
        series = replica.reports[row.keys["series"]].finalized
        series += samples
    else:
        series = replica.reports["verdicts"].unverified
        is_unverified = labels.get("status") != "valid"
        rises = (later for earlier, later in pairwise(samples) if later.value > earlier.value)
        series += [one._replace(value=is_unverified) for one in rises]
    series.sort()


def _read_series(replica: ReplicaReadings, row: EvidenceRow) -> None:
    quantity = row.keys["quantity"]
    replica.series.setdefault(quantity, row.keys["series"])
    heads = replica.heads["consensus metrics" if row.keys.get("is_consensus") else "metrics"]
    by_time = {reading.time: reading for reading in heads}
    block_s = CHAINS[replica.role].get_block_interval(row.time)
    for index, (offset_s, value) in enumerate(zip(row.keys["offsets_s"], row.keys["values"], strict=True)):
        time = round(row.time + offset_s, 2)
        reading = by_time.get(time) or Reading(time, evidence=row.cite_sample(index))
        if quantity == "peers":
            replica.others.append(Reading(time, peers=int(value), evidence=row.cite_sample(index)))
        elif quantity == "lag":
            by_time[time] = reading._replace(head_age_s=value * block_s)
        elif quantity == "network-height":
            if reading.height:
                by_time[time] = reading._replace(head_age_s=max(value - reading.height, 0) * block_s)
        elif value and quantity == "head-time":
            by_time[time] = reading._replace(head_age_s=max(time - value, 0.0))
        elif value:  # A client reports height 0 while it starts.
            by_time[time] = reading._replace(height=int(value))
    heads[:] = by_time.values()
