"""Run one experiment on real processes and in the simulator, and record the comparison as a JSON document.

The document stores the real samples and the host measurements. After a model change, :func:`with_simulation`
recomputes the simulated side without running the processes again.
"""

from __future__ import annotations

import datetime
import math
import os
import tempfile
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import asdict
from pathlib import Path
from typing import Any

from meshlab.validation.api import trials as api_trials
from meshlab.validation.api.model import ApiModel
from meshlab.validation.etcd import commit
from meshlab.validation.etcd import trials as etcd_trials
from meshlab.validation.etcd.machine import Machine, ProcessorUse, description, measured
from meshlab.validation.etcd.model import SIMULATED, EtcdModel
from meshlab.validation.experiment import Setting
from meshlab.validation.mesh import trials as mesh_trials
from meshlab.validation.mesh.model import MeshModel
from meshlab.validation.mesh.wireguard_binary import wireguard_version
from meshlab.validation.statistics import compare, quantiles, share
from meshlab.validation.vault import trials as vault_trials
from meshlab.validation.vault.model import VaultModel

SCHEMA = 1
NOTHING = Machine([], [], [])
KEPT = 200
"""The number of quantiles stored for each host measurement. The model samples from them."""

SAMPLES = {
    "leader_after_ms": "leader_after",
    "serving_after_ms": "serving_after",
    "stepped_down_ms": "stepped_down_after",
    "outage_ms": "outages",
    "latency_ms": "latencies",
    "read_outage_ms": "read_outages",
    "back_ms": "back_after",
    "black_hole_ms": "black_hole",
    "carried_on_ms": "carried_on",
    "marked_down_ms": "marked_down",
    "key_age_ms": "key_age",
    "noticed_ms": "noticed",
    "renewal_ms": "renewals",
}
"""Maps each sample key of a document to the trial field that it comes from."""

ALWAYS = ("leader_after_ms", "serving_after_ms", "stepped_down_ms", "outage_ms", "latency_ms")
"""Samples that a document holds even when they are empty."""

Document = dict[str, Any]


async def real_side(setting: Setting, *, progress: bool = True) -> Document:
    """Measure the host, run the real trials, and return a document without the simulated side.

    Raises
    ------
    CannotValidate, MissingBinary
        The fault cannot be injected on this host, or a program is missing.
    """
    if setting.system == "etcd":
        etcd_trials.refuse_what_cannot_be(setting)
    with tempfile.TemporaryDirectory(prefix="meshlab-validate-") as temporary:
        folder = Path(temporary)
        load_before = os.getloadavg()[0]
        if setting.measure == "commit":
            host, latencies = await commit.real(setting, folder)
            trials: list[Any] = [latencies]
        else:
            host = NOTHING if setting.system == "mesh" else await measured(setting, folder)
            trials = [trial async for trial in _real(setting, folder, progress)]
    host = kept(host)
    return {
        "schema": SCHEMA,
        "setting": setting.as_json(),
        "when": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%d"),
        "versions": versions(setting),
        "machine": description() | {"load": [round(load_before, 1), round(os.getloadavg()[0], 1)]},
        "inputs": {k: [round(v * 1000, 3) for v in vs] for k, vs in host.samples().items()},
        "use": asdict(host.use) if host.use is not None else {},
        "real": _seen(trials),
    }


def _real(setting: Setting, folder: Path, progress: bool) -> AsyncIterator[Any]:
    if setting.system == "mesh":
        return mesh_trials.trials(setting, folder, progress=progress)
    runners = {"api": api_trials.trials, "vault": vault_trials.trials, "etcd": etcd_trials.trials}
    return _shown(runners[setting.system](setting, folder), setting, progress)


def _model(setting: Setting, machine: Machine, count: int, programs: dict[str, str]) -> Iterator[Any]:
    if setting.measure == "commit":
        return iter([commit.simulated(setting, machine, count, programs["etcd"])])
    if setting.system == "vault":
        return VaultModel(setting, machine).draws(count)
    if setting.system == "mesh":
        return MeshModel(setting).draws(count)
    if setting.system == "api":
        return ApiModel(setting, machine).draws(count)
    return EtcdModel(setting, machine).draws(count)


async def _shown(stream: AsyncIterator[Any], setting: Setting, progress: bool) -> AsyncIterator[Any]:
    from tqdm import tqdm

    with tqdm(total=setting.repeats, desc=setting.slug, unit="fault", disable=not progress) as bar:
        async for trial in stream:
            bar.update()
            yield trial


def versions(setting: Setting) -> dict[str, str]:
    """Return the versions of meshlab and of the programs that the experiment runs."""
    from importlib.metadata import version

    from meshlab.emulate.processes import binaries

    program_versions = {"meshlab": version("meshlab")}
    if setting.system == "mesh":
        return program_versions | {"wireguard-go": wireguard_version()}
    if setting.system == "api":
        from meshlab.emulate.kubernetes.upstream.server import available, described

        program_versions["API server"] = described(
            available() if setting.server == "kube-apiserver" else None
        )
    name = (setting.server or "bao") if setting.system == "vault" else "etcd"
    return program_versions | {name: ".".join(map(str, binaries.version(binaries.find(name))))}


def kept(machine: Machine) -> Machine:
    """Reduce each host sample to evenly spaced quantiles, rounded to a microsecond."""
    import numpy as np

    grid = (np.arange(KEPT) + 0.5) / KEPT
    if not machine.ask:
        return machine
    samples = {name: np.quantile(sample, grid) for name, sample in machine.samples().items() if sample}
    rounded = {name: [round(float(v), 6) for v in sample] for name, sample in samples.items()}
    return Machine(**rounded, use=machine.use)


def _ms(value: Any, digits: int | None) -> list[float]:
    """Convert a trial field to rounded milliseconds, dropping missing and infinite values."""
    values = value if isinstance(value, list) else [value]
    return [round(1000 * v, digits) for v in values if v is not None and math.isfinite(v)]


def _seen(found: Iterable[Any]) -> Document:
    """Gather the samples of real or simulated trials, in milliseconds."""
    trials = list(found)
    side: Document = {"n": len(trials), "terms": [t.terms for t in trials if hasattr(t, "terms")]}
    for name, attribute in SAMPLES.items():
        digits = 2 if name == "latency_ms" else None
        samples = [v for t in trials for v in _ms(getattr(t, attribute, None), digits)]
        if samples or name in ALWAYS:
            side[name] = samples
    return side


def simulated_side(document: Document, simulate: int = SIMULATED) -> Document:
    """Simulate a document's experiment with its stored host measurements."""
    experiment = Setting(**document["setting"])
    use = ProcessorUse(**document["use"]) if document.get("use") else None
    host = Machine(**{k: [v / 1000 for v in vs] for k, vs in document["inputs"].items()}, use=use)
    return _seen(_model(experiment, host, simulate, document["versions"]))


def with_simulation(document: Document, simulate: int = SIMULATED) -> Document:
    """Return the document with the simulated side and the comparison recomputed."""
    experiment = Setting(**document["setting"])
    side = simulated_side(document, simulate)
    return document | {
        "simulated": _summary(side),
        "comparison": _comparison(experiment, document["real"], side),
    }


def _summary(side: Document) -> Document:
    """Keep only the quantiles, because simulated samples can be regenerated."""
    return {"n": side["n"]} | {
        name: [asdict(q) for q in quantiles(side[name])] for name in SAMPLES if side.get(name)
    }


def _comparison(setting: Setting, real: Document, simulated: Document) -> Document:
    comparison: Document = {}
    for name in SAMPLES:
        if real.get(name) and simulated.get(name):
            comparison[name] = compare(real[name], simulated[name]).as_json()
    if setting.measure == "commit" or setting.system == "api":
        return comparison
    if setting.system == "mesh":
        return comparison | _of_the_mesh(setting, real, simulated)
    if setting.fault == "kill-follower":
        comparison["leader_changed"] = _shares(real["terms"], simulated["terms"], 1)
        return comparison
    if real["terms"]:
        comparison["split_vote"] = _shares(real["terms"], simulated["terms"], 2)
    recovery_key = "leader_after_ms" if setting.system == "etcd" else "serving_after_ms"
    unrecovered = [side["n"] - len(side[recovery_key]) for side in (real, simulated)]
    comparison["no_leader"] = _share_of(unrecovered[0], real["n"], unrecovered[1] / simulated["n"])
    return comparison


def _of_the_mesh(setting: Setting, real: Document, simulated: Document) -> Document:
    """Compare the proportions of pairs that did not recover and that Talos marked down."""
    sides = real, simulated
    unrecovered = [side["n"] - len(side.get("back_ms", [])) for side in sides]
    comparison = {"not_back": _share_of(unrecovered[0], real["n"], unrecovered[1] / simulated["n"])}
    if setting.fault != "restart":
        down = [len(side.get("marked_down_ms", [])) for side in sides]
        comparison["marked_down"] = _share_of(down[0], real["n"], down[1] / simulated["n"])
    return comparison


def _shares(real: list[int], simulated: list[int], least: int) -> Document:
    simulated_share = sum(terms >= least for terms in simulated) / len(simulated)
    return _share_of(sum(terms >= least for terms in real), len(real), simulated_share)


def _share_of(count: int, of: int, simulated: float) -> Document:
    observed = share(count, of)
    return {"real": asdict(observed), "simulated": simulated, "inside": observed.holds(simulated)}
