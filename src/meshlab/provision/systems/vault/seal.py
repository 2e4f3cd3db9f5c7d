"""Check that a Vault image supports the seal in the spec.

The seal protects Vault's root key: either Shamir key shares or AWS KMS auto-unseal (``awskms``).
"""

from __future__ import annotations

from meshlab.live.checks import CheckResult
from meshlab.model import Workload
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.context import OperationContext
from meshlab.review.compatibility import lacks_kms_seal, parse_image

_FIX = "set `seal: shamir`; only a Vault without data can change to a HashiCorp Vault or OpenBao 2.6 image"


def check_kms_support(workload: Workload) -> CheckResult:
    """Decide from an image's name and tag whether it has the ``awskms`` seal built in."""
    name, version = parse_image(workload.image)
    if lacks_kms_seal(workload.image):
        detail = f"{workload.image} lacks the awskms seal (a plugin since OpenBao 2.7)"
        return CheckResult("vault.seal", "fail", detail, _FIX)
    is_recognized = bool(version) if "bao" in name else "vault" in name
    if is_recognized:
        return CheckResult("vault.seal", "pass", f"{workload.image} has the awskms seal built in")
    detail = f"the name and tag of {workload.image} do not show whether it has the awskms seal"
    return CheckResult("vault.seal", "unknown", detail, _FIX)


def run_seal_checks(context: OperationContext, builder: PlanBuilder) -> list[CheckResult]:
    """Check the seal of the spec's Vault, if it has one."""
    workload = builder.find_vault()
    if workload is None:
        return []
    if workload.seal == "awskms":
        return [check_kms_support(workload)]
    return [CheckResult("vault.seal", "pass", "every Vault and OpenBao image has the Shamir seal")]
