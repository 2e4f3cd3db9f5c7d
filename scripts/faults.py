"""Writes `docs/faults.md`: the faults that meshlab knows by name, and what to do about each.

python scripts/faults.py            # writes it
python scripts/faults.py --check    # ends with 1 where it is not what the table says
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

from meshlab.incident.causes.faults import chains, etcd, kubernetes, machines, network, vault
from meshlab.incident.causes.faults.interface import Fault
from meshlab.incident.causes.faults.played import PLAYED, Played
from meshlab.incident.causes.faults.table import FAULTS
from meshlab.incident.causes.watched import word_of
from meshlab.incident.explain.candidates import candidates
from meshlab.model.spec import reference

PAGE = Path(__file__).parents[1] / "docs" / "faults.md"
PARTS = {
    "etcd": etcd,
    "Vault": vault,
    "Machines, clocks, processes": machines,
    "Network and mesh": network,
    "Kubernetes": kubernetes,
    "Chain nodes": chains,
}
HEAD = """# Faults, and what to do about each

What `meshlab incident` names as a cause, and what `meshlab advise` goes by; NAME stands for what is broken.
This page is made by `scripts/faults.py` of the table in `incident/causes/faults/`.

*Scenario* is how the simulator plays a fault, by an example on the reference cluster ([the kinds](reference.md#the-
scenario-file)); *embedded* how the embedded cluster is given it. Where no process there can have it, its words are
put *only in what is collected* (`data/said.yaml` has them, with their sources). A scenario says what happens to the
parts and not why, so several faults are played alike. One without a scenario is ranked by what lines say, and nothing
is predicted of it.
"""
EXAMS = """## Beside the faults of SREGym and ITBench

Their problems of nodes, network, control plane and certificates (SREGym/SREGym at ba07faf1, itbench-hub/ITBench at
8949d5b2); those of applications and their manifests are left out. Which of ours is meant is model-labelled from their
names and descriptions: none of them was run. *Modelled* and *injectable* are said of what a fault does to the parts,
not of its mechanism; *ranked* says that the vocabulary has it, not that their instance of it would be found.
A *watch* tells a fault apart where it is among the [candidates](explain.md); the others need a
line that names them.

| theirs | ours | modelled | injectable | ranked | told apart by |
|---|---|---|---|---|---|"""
THEIRS = {
    "SREGym kubelet_crash": "kubelet-away",
    "SREGym kubelet_eviction_threshold_misconfig": "evicted",
    "SREGym node_clock_drift": "clock-skew",
    "SREGym node_conntrack_exhaustion": "connections-full",
    "SREGym file_descriptor_exhaustion": "open-files",
    "SREGym latent_sector_error": "hardware",
    "SREGym silent_data_corruption": "ends-again",
    "SREGym cfs_cpu_throttling": "throttled",
    "SREGym nightly_rebalance_oom": "oom-kill",
    "SREGym pod_cidr_exhaustion": "addresses-used-up",
    "SREGym calico_route_reflector_label_drift": "timeout",
    "SREGym network_policy_block": "timeout",
    "SREGym ephemeral_port_range": "ports-used-up",
    "SREGym service_dns_resolution_failure, stale_coredns_config, wrong_dns_policy": "dns",
    "SREGym admission_webhook_outage, admission_webhook_tls_mismatch, cumulative_admission_webhook_timeout": "webhook",
    "SREGym expired_tls": "certificate",
    "SREGym psa_restricted_blocks_recreation": "pod-security",
    "SREGym assign_to_non_existent_node, taint_no_toleration": "no-place",
    "ITBench cordoned-kubernetes-worker-node, nonexistent-kubernetes-workload-node": "no-place",
    "ITBench kubernetes-api-server-request-surge": "overload",
    "ITBench ingress-port-blocking-network-policy": "timeout",
    "ITBench failing-name-resolution-kubernetes-workload-dns-policy": "dns",
}
"""Problems of two public benchmarks, and our word for each."""


def page() -> str:
    """Gives the page as Markdown."""
    parts = [HEAD]
    for title, module in PARTS.items():
        parts.append(f"## {title}\n")
        parts += [part for name, fault in sorted(module.FAULTS.items()) for part in _told(name, fault)]
    return "\n".join([*parts, EXAMS, *_beside_theirs(), ""])


def _beside_theirs() -> Iterator[str]:
    cluster = reference()
    watched = {word_of(one, cluster) for one in candidates(cluster) if one.fault}
    for theirs, ours in THEIRS.items():
        played = PLAYED[ours]
        given = ["its effect"] * bool(played.injected) + ["its words"] * bool(played.said)
        modelled, ranked = ("yes" if one else "no" for one in (played.faults, ours in FAULTS))
        apart = "a watch, or lines" if ours in watched else "lines"
        cells = (theirs, ours, modelled, ", ".join(given) or "no", ranked, apart)
        yield f"| {' | '.join(cells)} |"


def _told(name: str, fault: Fault) -> Iterator[str]:
    advice = fault.advice.of("NAME")
    yield f"**{name}**: {fault.name.format('NAME')}.\n"
    yield f"- Do: {advice['do']}. Why: {advice['why']}."
    if advice["never"]:
        yield f"- But {advice['never']}."
    yield f"- Look: `{fault.look.format('NAME')}`"
    if fault.leads_to:
        yield f"- Leads to: {', '.join(dict.fromkeys(fault.leads_to))}."
    yield f"- {' '.join(_played(PLAYED[name]))}"
    yield ""


def _played(played: Played) -> Iterator[str]:
    yield f"Scenario: {' and '.join(f'`{one}`' for one in played.faults) or 'none'}."
    if played.injected:
        yield f"Embedded: `meshlab emulate {played.injected}`"
    if played.said:
        yield f"Only in what is collected: `meshlab emulate {played.said}`"
    if played.but:
        yield f"(but {played.but})."


def main() -> int:
    """Writes the page, or compares."""
    asked = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    asked.add_argument("--check", action="store_true", help="compare only")
    if not asked.parse_args().check:
        PAGE.write_text(page(), encoding="utf-8")
        return 0
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == page():
        return 0
    print(f"{PAGE.name} is not what the table says: run scripts/faults.py")
    return 1


if __name__ == "__main__":
    sys.exit(main())
