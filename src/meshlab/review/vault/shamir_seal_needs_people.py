"""With Shamir shares, Vault stays sealed after every restart until enough people come."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, names, stated

SOURCES = (
    "https://developer.hashicorp.com/vault/docs/concepts/seal",
    "https://github.com/hashicorp/vault/issues/17470",
)


def look(topology: Topology) -> Iterator[Finding]:
    for workload in (w for w in topology.workloads if w.role == "vault"):
        why = (
            "A restarted Vault pod stays sealed until enough key holders enter their shares. After a rolling reboot "
            "or a zone power failure, Vault can be down until they respond, and automatic upgrades cannot finish."
        )
        fix = (
            "Use auto-unseal (seal: awskms) with a deletion-protected KMS key in the control plane's region, and "
            "distribute recovery keys. Otherwise document who is paged and how long unsealing takes."
        )
        known = stated(workload, "seal") and workload.seal != ""
        if known and workload.seal == "shamir":
            yield Finding(
                "shamir-seal-needs-people",
                "warning",
                (workload.name, *workload.machines),
                f"Vault must be unsealed manually after every reboot of {names(workload.machines)}",
                why,
                f"workloads {workload.name}: seal shamir",
                fix,
            )
        elif not known:
            yield Finding(
                "shamir-seal-needs-people",
                "warning",
                (workload.name,),
                f"the seal type of {workload.name} is not specified; Vault defaults to manual Shamir unsealing",
                why,
                f"workloads {workload.name}: seal " + ("is assumed" if workload.seal else "is not set"),
                fix,
            )
