"""Check that Vault can use the seal in the spec, and read the seal of a server.

The seal protects Vault's root key: either Shamir key shares or AWS KMS auto-unseal (``awskms``).
"""

from __future__ import annotations

from dataclasses import replace

from meshlab.live.checks import CheckResult
from meshlab.live.vault import Seal, VaultClient
from meshlab.model import Workload
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.context import OperationContext
from meshlab.review.compatibility import lacks_kms_seal, parse_image
from meshlab.review.vault import find_auto_unseal_blocker


def read_seal(context: OperationContext, client: VaultClient) -> Seal:
    """Return a server's seal status. The emulator's static seal counts as ``awskms``, which it replaces."""
    seal = client.read_seal()
    is_emulated = not context.target.real or bool(context.target.aws_endpoint)
    return replace(seal, kind="awskms") if is_emulated and seal.kind == "static" else seal


def check_kms_support(workload: Workload) -> CheckResult:
    """Decide from an image's name and tag how it gets the ``awskms`` seal."""
    name, version = parse_image(workload.image)
    if lacks_kms_seal(workload.image):
        return CheckResult("vault.seal", "pass", f"{workload.image} gets the awskms seal as a plugin")
    is_recognized = bool(version) if "bao" in name else "vault" in name
    if is_recognized:
        return CheckResult("vault.seal", "pass", f"{workload.image} has the awskms seal built in")
    detail = f"the name and tag of {workload.image} do not show whether it has the awskms seal"
    fix = "for OpenBao 2.7 or later, name the image like openbao:2.7.2, so that meshlab adds the KMS plugin"
    return CheckResult("vault.seal", "unknown", detail, fix)


def run_seal_checks(context: OperationContext, builder: PlanBuilder) -> list[CheckResult]:
    """Check the seal of the spec's Vault, if it has one."""
    workload = builder.find_vault()
    if workload is None:
        return []
    if workload.seal == "awskms":
        if blocker := find_auto_unseal_blocker(builder.topology, workload):
            return [CheckResult("vault.seal", "fail", blocker, "set `seal: shamir`")]
        return [check_kms_support(workload)]
    return [CheckResult("vault.seal", "pass", "every Vault and OpenBao image has the Shamir seal")]
