"""Synthetic probe recordings of the reference cluster, as `incident watch` would write them."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

from meshlab.incident.collect.observe.samples import ProbeOutcome, ProbeSample, SampleLog, WatchSamples

ProbeResponse = tuple[ProbeOutcome, Mapping[str, Any], float]
"""The outcome, payload and latency in seconds."""

UP: ProbeResponse = ("answered", {"stage": "running", "ready": True, "boot_id": "b1"}, 0.01)
TIMED_OUT: ProbeResponse = ("silent", {}, 2.0)


def sample_probe(
    kind: str, component: str, end: float, respond: Callable[[float], ProbeResponse], interval: float = 0.5
) -> list[ProbeSample]:
    """Poll a component from 0 to `end`. As in the observer, each probe waits for the previous response."""
    samples: list[ProbeSample] = []
    due = 0.05
    while due < end:
        outcome, answer, latency_s = respond(due)
        if due + latency_s <= end:
            samples.append(ProbeSample(kind, component, due, due + latency_s, outcome, answer, "", 0))
        due = max(due + interval, due + latency_s)
    return samples


def merge_samples(*runs: list[ProbeSample], end: float, interval: float = 0.5) -> WatchSamples:
    """Merge samples by response time and assign their line numbers."""
    ordered = sorted((s for run in runs for s in run), key=lambda s: (s.received_at, s.probe, s.component))
    numbered = tuple(
        ProbeSample(s.probe, s.component, s.sent_at, s.received_at, s.outcome, s.answer, s.error, line)
        for line, s in enumerate(ordered, 2)
    )
    return WatchSamples(1_790_000_000.0, interval, numbered, ended=end)


def make_etcd_response(name: str, leader: str, term: int, index: int) -> ProbeResponse:
    return ("answered", {"member_id": f"id-{name}", "leader": leader, "term": term, "index": index}, 0.01)


def record_leader_failure(at: float = 10.0, end: float = 30.0, election: float = 1.5) -> WatchSamples:
    """Record the loss of master-1, the etcd leader and active Vault node. master-2 wins the etcd election."""

    def machine(name: str) -> Callable[[float], ProbeResponse]:
        return lambda t: TIMED_OUT if name == "master-1" and t >= at else UP

    def etcd(name: str) -> Callable[[float], ProbeResponse]:
        def respond(t: float) -> ProbeResponse:
            if name == "master-1" and t >= at:
                return TIMED_OUT
            if t < at + election:
                return make_etcd_response(name, "id-master-1", 2, int(min(t, at) * 10))
            return make_etcd_response(name, "id-master-2", 3, int(t * 10))

        return respond

    def write(t: float) -> ProbeResponse:
        if at <= t < at + election:
            return ("answered", {"endpoint": "master-2"}, at + election - t + 0.1)
        return ("answered", {"endpoint": "master-2"}, 0.02)

    def vault(name: str) -> Callable[[float], ProbeResponse]:
        def respond(t: float) -> ProbeResponse:
            if name == "master-1":
                return (
                    TIMED_OUT
                    if t >= at
                    else ("answered", {"initialized": True, "sealed": False, "standby": False}, 0.01)
                )
            standby = not (name == "master-3" and t >= at + 8)
            return ("answered", {"initialized": True, "sealed": False, "standby": standby}, 0.01)

        return respond

    masters = ["master-1", "master-2", "master-3"]
    workers = ["worker-1", "worker-2", "worker-3"]
    runs = [sample_probe("machine", name, end, machine(name)) for name in masters + workers]
    runs += [sample_probe("etcd", name, end, etcd(name)) for name in masters]
    runs += [sample_probe("vault", name, end, vault(name)) for name in masters]
    runs += [sample_probe("kubernetes-api", "kubernetes-api", end, write)]
    healthy: ProbeResponse = ("answered", {"healthy": True, "syncing": False, "lag": 0.0}, 0.02)
    runs += [sample_probe("chain", name, end, lambda _: healthy) for name in ("solana", "ethereum", "tron")]
    return merge_samples(*runs, end=end)


def write_leader_failure(folder: Path) -> Path:
    """Write the leader failure's samples, one parsable log and one unparsable file."""
    leader_record = {"level": "info", "ts": "2026-09-21T14:13:32.000Z", "msg": "ab became leader at term 3"}
    logs = {"etcd-master-2.log": json.dumps(leader_record) + "\n", "notes-of-somebody.txt": "unread"}
    return write_recording(record_leader_failure(), folder, logs)


MASTERS = ("master-1", "master-2", "master-3")
MACHINES = (*MASTERS, "worker-1", "worker-2", "worker-3")
IDS = dict(zip(MASTERS, ("8e9e05c52164694d", "3b9c6f21d07e5a84", "51c2a7e0b3d94f68"), strict=True))
FAULT_START_S = 20.0
END_S = 90.0
REFUSED: ProbeResponse = ("refused", {}, 0.01)
ResponseOverride = Mapping[str, Any] | ProbeResponse
"""Payload fields to change, or a complete replacement response."""
ResponseOverrides = Mapping[tuple[str, str], ResponseOverride | Callable[[float], ResponseOverride]]
"""Overrides by probe and component, applied from `FAULT_START_S`."""


def _make_healthy_payload(probe: str, name: str, time: float) -> dict[str, Any]:
    if probe == "etcd":
        listed = {"voters": sorted(IDS.values()), "learners": []} if int(2 * time) % 10 == 0 else {}
        return {
            "member_id": IDS[name],
            "leader": IDS["master-1"],
            "term": 2,
            "index": int(10 * time),
            **listed,
        }
    answers: dict[str, dict[str, Any]] = {
        "machine": {"stage": "running", "ready": True, "boot_id": "22b62ae3-11f5-43e0-b85d-e269ef75497e"},
        "vault": {"initialized": True, "sealed": False, "standby": name != "master-1"},
        "mesh": {"peers": {other: "up" for other in MACHINES if other != name}},
        "chain": {"healthy": True, "syncing": False, "lag": 0.0},
        "kubernetes-api": {"endpoint": "master-1"},
        "management": {"reachable": True},
    }
    return answers[probe]


def record_with_overrides(
    changes: ResponseOverrides, *, omni_s: Callable[[float], float] | None = None, interval: float = 0.5
) -> WatchSamples:
    """Record a healthy reference cluster with some responses overridden.

    If given, `omni_s` maps a time to the latency that the Omni proxy adds.
    """

    def make_responder(probe: str, name: str) -> Callable[[float], ProbeResponse]:
        def answer(time: float) -> ProbeResponse:
            override = changes.get((probe, name), {}) if time >= FAULT_START_S else {}
            override = override(time) if callable(override) else override
            return (
                override
                if isinstance(override, tuple)
                else ("answered", {**_make_healthy_payload(probe, name, time), **override}, 0.01)
            )

        return answer

    components = {"machine": MACHINES, "mesh": MACHINES, "etcd": MASTERS, "vault": MASTERS}
    components |= {"chain": ("solana", "ethereum", "tron"), "kubernetes-api": ("kubernetes-api",)}
    components |= {"management": ("management",)} if omni_s else {}
    route = partial(_add_omni_latency, omni_s) if omni_s else lambda probe, name, answer: answer
    runs = (
        sample_probe(probe, name, END_S, route(probe, name, make_responder(probe, name)), interval)
        for probe in components
        for name in components[probe]
    )
    return replace(merge_samples(*runs, end=END_S, interval=interval), through_omni=omni_s is not None)


def record_sparsely(changes: ResponseOverrides) -> WatchSamples:
    """Record a sixth of the usual samples, for tests that need no exact times."""
    return record_with_overrides(changes, interval=3.0)


def _add_omni_latency(
    omni_s: Callable[[float], float], probe: str, name: str, respond: Callable[[float], ProbeResponse]
) -> Callable[[float], ProbeResponse]:
    """Add Omni's latency, varied by a third. Non-Talos probes have a timeout that is one second longer."""
    rng = Random(f"{probe} {name}")
    timeout_s = 2.0 if probe in ("machine", "etcd", "mesh") else 3.0

    def answer(time: float) -> ProbeResponse:
        outcome, payload, latency_s = respond(time)
        latency_s += omni_s(time) * rng.uniform(2 / 3, 4 / 3)
        return (
            ("silent", {}, timeout_s)
            if outcome == "silent" or latency_s > timeout_s
            else (outcome, payload, latency_s)
        )

    return answer


def write_recording(samples: WatchSamples, folder: Path, logs: Mapping[str, str] | None = None) -> Path:
    """Write the samples and ``logs/`` as `incident watch` does."""
    with SampleLog(
        folder / "samples.jsonl",
        epoch=samples.epoch,
        interval=samples.interval,
        through_omni=samples.through_omni,
    ) as log:
        for sample in samples.items:
            log.append(sample)
        log.close(samples.ended)
    (folder / "logs").mkdir()
    for name, text in (logs or {}).items():
        (folder / "logs" / name).write_text(text)
    return folder
