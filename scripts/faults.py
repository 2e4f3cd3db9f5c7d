"""Writes `docs/faults.md`: the faults that meshlab knows by name, and what to do about each.

python scripts/faults.py            # writes it
python scripts/faults.py --check    # ends with 1 where it is outdated
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

from meshlab.incident.catalogue import chains, etcd, kubernetes, machines, network, vault
from meshlab.incident.catalogue.interface import Fault
from meshlab.incident.catalogue.played import PLAYED, Played
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.rank.simulation.candidates import candidates
from meshlab.incident.rank.watched import word_of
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
HEAD = """# Fault catalog

The causes that `meshlab incident` can report, with recommended actions. NAME is the affected component.
`python scripts/faults.py` generates this page.

*Scenario* is an example [simulator fault](reference/scenario.md) on the reference cluster. Faults without one are
ranked from logs and have no predicted outage. *Emulator* injects the fault; *log text only* injects just its messages.
"""
EXAMS = """## Comparison with SREGym and ITBench

These are the infrastructure faults of SREGym/SREGym at ba07faf1 and itbench-hub/ITBench at 8949d5b2. The mapping is
model-labelled from their descriptions; **neither benchmark was run**. *Modeled* and *injectable* refer to a fault's
effect, not its mechanism. *Ranked* means that the catalog has it, not that their instance would be diagnosed.

| Benchmark fault | meshlab fault | Modeled | Injectable | Ranked | Identified from |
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
        given = ["effect"] * bool(played.injected) + ["log text"] * bool(played.said)
        modelled, ranked = ("yes" if one else "no" for one in (played.faults, ours in FAULTS))
        apart = "recording or logs" if ours in watched else "logs"
        cells = (theirs, ours, modelled, ", ".join(given) or "no", ranked, apart)
        yield f"| {' | '.join(cells)} |"


def _told(name: str, fault: Fault) -> Iterator[str]:
    advice = fault.advice.of("NAME")
    yield f"**{name}**: {fault.name.format('NAME')}.\n"
    yield f"- Action: {advice['do']}. Reason: {advice['why']}."
    if advice["never"]:
        yield f"- Caution: {advice['never']}."
    yield f"- Check: `{fault.look.format('NAME')}`"
    if fault.leads_to:
        yield f"- Can cause: {', '.join(dict.fromkeys(fault.leads_to))}."
    yield f"- {' '.join(_played(PLAYED[name]))}"
    yield ""


def _played(played: Played) -> Iterator[str]:
    yield f"Scenario: {' and '.join(f'`{one}`' for one in played.faults) or 'none'}."
    if played.injected:
        yield f"Emulator: `meshlab emulate {_command(played.injected)}`"
    if played.said:
        yield f"Log text only: `meshlab emulate {_command(played.said)}`"
    if played.but:
        yield f"(but {played.but})."


def _command(text: str) -> str:
    """Replace a hidden alias of an `emulate` command with its documented name."""
    name, *arguments = text.split(" ")
    return " ".join([{"say": "inject-log", "narrow": "mtu-blackhole"}.get(name, name), *arguments])


def main() -> int:
    """Writes the page, or compares."""
    asked = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    asked.add_argument("--check", action="store_true", help="compare only")
    if not asked.parse_args().check:
        PAGE.write_text(page(), encoding="utf-8")
        return 0
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == page():
        return 0
    print(f"{PAGE.name} is outdated: run scripts/faults.py")
    return 1


if __name__ == "__main__":
    sys.exit(main())
