"""Generate `docs/faults.md`, the catalog of known faults and their remedies.

python scripts/faults.py            # write the page
python scripts/faults.py --check    # exit with 1 if it is outdated
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

from meshlab.emulate.faults.recipes import recipe
from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.catalogue.table import BUILT_IN, FAULTS

PAGE = Path(__file__).parents[1] / "docs" / "faults.md"
SECTION_GROUPS = {
    "etcd": "etcd",
    "Vault": "vault",
    "Talos": "talos",
    "Machines, clocks, processes": "machines",
    "Network and mesh": "network",
    "Kubernetes": "kubernetes",
    "Objects of a snapshot": "objects",
    "Chain nodes": "chains",
}
INTRODUCTION = r"""# Fault catalog

The faults that `meshlab incident` can report. `python scripts/faults.py` generates this page from `data/faults/`.

## Writing rules

Put YAML files in a directory and pass it as `--rules DIR`, or `rules=` in Python. Built-in entries have the same form.

```yaml
db-pool-exhausted:
  title: the database pool of {component} is exhausted
  leads-to: [probes-fail]
  signatures:
    - program: payments
      operation: acquire connection
      error: 'pool (?P<pool>\S+) exhausted'
      matches: ['failed to acquire connection: pool orders exhausted']
      ignores: ['failed to acquire connection: context canceled']
  recovery:
    - error: pool \S+ recovered
      matches: [pool orders recovered]
  check: ['kubectl get pods -A -l pool={pool}', kubectl get pods -A]
  advice:
    do: raise the pool size
```

| Rule key | Meaning |
|---|---|
| `title`, `signatures` | Required. Titles and advice may use `{component}`; titles also `{program}`. |
| `role` | `cause` (default), `intermediate`, `symptom`, or `harmless` to silence matching lines. |
| `severity` | `critical`, `major` (default) or `minor`. |
| `subject` | `node` (default) or `pod`. |
| `persistent` | `true` if the fault lasts after its logging stops. |
| `during-boot` | `true` if the lines are normal during a boot. |
| `leads-to` | Faults or finding kinds that it explains. |
| `recovery` | Signatures that close the finding. Their named groups must equal the finding's. |
| `confirmation` | Signatures of independent evidence from the same component within an hour. |
| `check` | Read-only commands. The first whose variables are known is shown. |
| `advice` | `do`, `why`, `never`, `commands`, `prevent`; `destructive`, `destructive-commands`, `confirmed-by`. |

Commands may use `{node}`, `{address}`, `{pod}`, `{namespace}`, `{host}`, `{port}` and named groups. A value with shell
metacharacters counts as unknown.

| Signature key | Meaning |
|---|---|
| `operation`, `error` | Case-insensitive [RE2](https://github.com/google/re2/wiki/Syntax) patterns. Both must match. |
| `unless` | A pattern that excludes the line. |
| `program` | The program, or part of its log's path. Waived for an unidentified log if both patterns are given. |
| `not-program`, `event`, `level` | Excluded programs; the kind that a parser assigned; the minimum log level. |
| `min-count`, `min-seconds` | The smallest burst to report. Ten minutes of silence end a burst. |
| `max-gap` | Seconds of silence after which those two start counting again. |
| `component` | A fixed component, instead of the line's node or pod. |
| `fallback` | `true` to apply only if no other signature matches. |
| `matches` (required), `ignores` | Example lines, checked against the patterns on every load. |

Patterns match the original line, including JSON escapes, in linear time. Each line counts for one fault, and your
rules take precedence. Errors name the file and line. The limits are 500 signatures and 1,000 RE2 instructions per
pattern; very slow patterns are refused. A saved incident opens without its rule files.

## Advice that can lose data

Steps such as a rollback, member removal, reset, wipe, restore or resync belong under `destructive`. Log lines never
suffice for them. Triage gives one only if the fault is not resolved, a `confirmation` line was logged (where the rule
has any), and the status at capture shows the state that `confirmed-by` names. Otherwise it gives a read-only command
that shows this state.

| `confirmed-by` | Required state |
|---|---|
| `subject-failing` (default) | The node or pod fails its status check. |
| `etcd-member-down` | The member or its machine fails, and most of the checked members are healthy. |
| `vault-server-down` | The server fails, and most of the checked servers are healthy. |
| `dead-voter` | A current member list has the voter, and no check shows it running. |
| `any-node-down` | Some node is not Ready. |
| `operator` | No status suffices; the operator must state the fault. |

## Injecting faults

Below, NAME is the affected component. *Scenario* is an example [simulator fault](reference/scenario.md) on the
reference cluster; faults without one have no predicted outage.

`meshlab emulate inject FAULT [MACHINE]` runs the commands under *Inject*. They name the reference cluster's sites and
workloads; on another cluster, adapt them and run them with `meshlab emulate`.

| Label | What happens |
|---|---|
| effect | The emulator breaks something, and the running programs log what they notice. |
| imitated effect and messages | **The fault itself does not occur.** A generic failure follows prepared log lines. |
| messages only | Prepared lines or status values appear. Nothing fails. |

Detecting prepared lines tests the pipeline, not its accuracy on real faults.
"""
BENCHMARK_SECTION = """## Comparison with SREGym and ITBench

These are the infrastructure faults of SREGym/SREGym at ba07faf1 and itbench-hub/ITBench at 8949d5b2. The mapping is
model-labelled from their descriptions; **neither benchmark was run**. *Modeled* and *injectable* refer to a fault's
effect, not its mechanism. *Ranked* means that the catalog has it, not that their instance would be diagnosed.

| Benchmark fault | meshlab fault | Modeled | Injectable | Ranked |
|---|---|---|---|---|"""
BENCHMARK_FAULTS = {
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
"""The meshlab fault id for each problem in two public benchmarks."""


def render_page() -> str:
    """Return the page as Markdown."""
    lines = [INTRODUCTION]
    for title, group in SECTION_GROUPS.items():
        lines.append(f"## {title}\n")
        lines += [
            line
            for _, fault in sorted(FAULTS.items())
            if fault.group == group
            for line in _render_fault(fault)
        ]
    lines.append("## Harmless messages\n")
    lines += [
        f"- **{entry.id}**: {entry.title}." for entry in BUILT_IN.entries.values() if entry.role == "harmless"
    ]
    return "\n".join([*lines, "", BENCHMARK_SECTION, *_render_benchmark_rows(), ""])


def _render_benchmark_rows() -> Iterator[str]:
    for problem, fault_id in BENCHMARK_FAULTS.items():
        injection = FAULTS[fault_id].injection
        injectable = ["effect"] * bool(injection.effect) + ["log text"] * bool(injection.symptoms)
        modelled = "yes" if FAULTS[fault_id].scenario else "no"
        ranked = "yes" if fault_id in FAULTS else "no"
        cells = (problem, fault_id, modelled, ", ".join(injectable) or "no", ranked)
        yield f"| {' | '.join(cells)} |"


def _render_fault(fault: FaultDefinition) -> Iterator[str]:
    advice = fault.advice
    steps, fidelity = ((), "") if fault.group == "objects" else recipe(fault.id)
    inject_commands = ", then ".join(f"`{' '.join(step)}`" for step in steps)
    items = {
        "Action": advice.do,
        f"Destructive, only if confirmed by `{advice.confirmed_by}`": advice.destructive,
        "Caution": advice.never,
        "Prevention": advice.prevent,
        "Check": f"`{fault.check[0]}`",
        "Can cause": ", ".join(fault.leads_to),
        "Scenario": " and ".join(f"`{scenario}`" for scenario in fault.scenario),
        "Inject": f"{inject_commands} ({fidelity})" if steps else "",
    }
    yield f"**{fault.id}** ({fault.role}, {fault.severity}): {fault.describe('NAME')}.\n"
    yield from (f"- {label}: {text.replace('{component}', 'NAME')}." for label, text in items.items() if text)
    yield ""


def main() -> int:
    """Write the page, or check that it is current."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--check", action="store_true", help="compare only")
    if not parser.parse_args().check:
        PAGE.write_text(render_page(), encoding="utf-8")
        return 0
    if PAGE.exists() and PAGE.read_text(encoding="utf-8") == render_page():
        return 0
    print(f"{PAGE.name} is outdated: run scripts/faults.py")
    return 1


if __name__ == "__main__":
    sys.exit(main())
