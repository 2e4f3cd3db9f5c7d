"""Breaking changes in OpenBao and Vault releases."""

from collections.abc import Callable
from functools import partial

from meshlab.model.components import Workload
from meshlab.model.topology import Topology
from meshlab.review.upgrade.interface import ChangeImpact, VendorChange, build_impact

_OPENBAO_NOTES_URL = "https://openbao.org/community/release-notes/2-{}-0/"


def _match_vault_workloads(
    get_evidence: Callable[[Workload], str],
) -> Callable[[Topology], ChangeImpact | None]:
    """Return a check for the Vault workloads for which `get_evidence` returns a non-empty string."""

    def check(topology: Topology) -> ChangeImpact | None:
        affected = [w for w in topology.workloads if w.role == "vault" and get_evidence(w)]
        evidence = "; ".join(f"workloads {workload.name}: {get_evidence(workload)}" for workload in affected)
        return build_impact(affected, evidence) if affected else None

    return check


_change = partial(VendorChange, "openbao")
CHANGES = (
    _change(
        "openbao-audit-devices-by-configuration",
        (2, 3, 2),
        "warning",
        "{parts} accepts new audit devices only from its configuration, no longer through the API",
        _OPENBAO_NOTES_URL.format(3),
        "The audit API was restricted because it let callers write files on the server. Scripts that "
        "enable an audit device after init will fail.",
        "First declare the audit devices in the server configuration.",
        _match_vault_workloads(
            lambda vault: f"audit-devices {', '.join(vault.audit_devices)}" if vault.audit_devices else ""
        ),
    ),
    _change(
        "openbao-rekey-needs-a-login",
        (2, 5),
        "warning",
        "rekeying {parts} now needs a token: unauthenticated sys/rekey is disabled",
        _OPENBAO_NOTES_URL.format(5),
        "Key shares alone are no longer enough to rekey, and a token may not be available in an emergency.",
        "Use `sys/rotate/root` with an authorised token, and update the runbook.",
        _match_vault_workloads(lambda vault: "seal shamir" if vault.seal == "shamir" else ""),
    ),
    _change(
        "openbao-images-for-all-architectures",
        (2, 6),
        "error",
        "the image for {parts} will not exist: architecture-specific tags are no longer published",
        _OPENBAO_NOTES_URL.format(6),
        "The pod will be stuck in ImagePullBackOff.",
        "Use the multi-architecture image tag, without the architecture suffix.",
        _match_vault_workloads(
            lambda vault: f"image {vault.image}" if vault.image.endswith(("-amd64", "-arm64")) else ""
        ),
    ),
    _change(
        "openbao-kms-seal-is-a-plugin",
        (2, 7),
        "error",
        "{parts} stays sealed without a plugin: the awskms seal is no longer built in",
        _OPENBAO_NOTES_URL.format(7),
        "Without the KMS plugin, OpenBao cannot unseal its data and does not start.",
        "`meshlab apply` adds the plugin to a Vault that it deployed. Otherwise, while still on OpenBao 2.6, "
        'install openbao-plugin-kms-aws and declare it as `plugin "kms" "awskms"`.',
        _match_vault_workloads(lambda vault: "seal awskms" if vault.seal == "awskms" else ""),
    ),
    VendorChange(
        "vault",
        "vault-wants-disable-mlock-said",
        (1, 20),
        "warning",
        "{parts} will not start unless disable_mlock is set explicitly",
        "https://github.com/hashicorp/web-unified-docs/blob/main/content/vault/v1.20.x/content/docs/updates/"
        "important-changes.mdx",
        "With integrated storage, disable_mlock no longer has a default.",
        "First set disable_mlock in the server configuration; use `true` on machines without swap.",
        _match_vault_workloads(lambda vault: f"group {vault.group}" if vault.group else ""),
    ),
)
