"""Preflight check: every container image of a bring-up exists, is accessible and fits its nodes' architecture."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.live.checks import CheckResult
from meshlab.live.registry import ImageReference, RegistryError, fetch_architectures, is_loopback
from meshlab.live.registry_auth import (
    RegistryLogin,
    read_logins,
)
from meshlab.live.talos.config_schema.minors import (
    get_bundled_tags,
)
from meshlab.live.target import Target
from meshlab.model import Machine
from meshlab.model.image_names import OPEN_TAG, is_open_release
from meshlab.provision.manifests import kms_plugin
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.required_images import list_required_images, list_used_logins

OFFLINE_VARIABLE = "MESHLAB_OFFLINE"
PLACEHOLDER_CHECK = "image.placeholder"
_ARCHITECTURE_LABEL = "kubernetes.io/arch"
_GRAVITON_PATTERN = re.compile(r"a1\.|[a-z]+\d+g")
_PLACEHOLDER_HOST_PATTERN = re.compile(
    r"(?:(?:.+\.)?(?:example(?:\.com|\.net|\.org)?|invalid)|registry\.hybrid\.internal)(?::\d+)?"
)
"""The domains that RFC 2606 reserves for documentation, and the registry of the reference spec."""
_PLUGIN_FIX = (
    "Vault's pods must be able to pull it without a login; `versions.images.kms-plugin` can name a copy"
)
_UNUSED_LOGIN_ADVICE = (
    "nodes get only those of the images and patches in the spec. Give other pods an imagePullSecret, or add them to"
    " `workloads` with their `image`"
)
_FIXES = {
    "invalid": "set `image` in the spec to [HOST/]REPOSITORY:TAG",
    "not-found": "push the image, or correct its name or version in the spec",
    "denied": "check the name, and put a login that may pull it in the target's `registry_auth_file`",
    "unavailable": "make sure that the nodes can pull it",
}


def _check_logins(used: Sequence[str], unused: Sequence[str]) -> Iterator[CheckResult]:
    if expiring := [host for host in used if ".dkr.ecr" in host or ".dkr-ecr" in host]:
        detail = f"the password for {', '.join(expiring)} expires after 12 hours, and nodes cannot renew it"
        yield CheckResult(
            "image.credentials", "unknown", detail, "use a registry with long-lived pull tokens"
        )
    elif used:
        yield CheckResult("image.credentials", "pass", f"every node gets logins for {', '.join(used)}")
    if unused:
        detail = f"no node gets the login for {', '.join(unused)}: {_UNUSED_LOGIN_ADVICE}"
        yield CheckResult("image.unused-logins", "pass", detail)


def describe_withdrawn_logins(plan: Plan) -> Iterator[str]:
    """Say why running machines lose a registry's login, and how other pods can still pull from there."""
    edits = (edit for edits in plan.edits.values() for edit in edits)
    if any("RegistryAuthConfig" in edit.path and edit.desired is None for edit in edits):
        yield f"the machines lose a registry's login: {_UNUSED_LOGIN_ADVICE}"


def check_images(context: OperationContext, builder: PlanBuilder) -> list[CheckResult]:
    """Look up every required image in its registry, from this machine and with the nodes' credentials.

    For an emulated target, or with ``MESHLAB_OFFLINE=1``, only registries on loopback are contacted.
    """
    target = context.target
    try:
        logins = read_logins(target.registry_auth_file)
    except InputError as error:
        return [CheckResult("image.credentials", "fail", str(error), "correct the file")]
    used = list_used_logins(builder)
    results = list(_check_logins(used, unused=[host for host in logins if host not in used]))
    images = list_required_images(builder)
    offline_reason = get_offline_reason(target)
    with ThreadPoolExecutor(8, "registry") as pool:
        image_results = list(
            pool.map(lambda image: _check_image(image, images[image], logins, target), images)
        )
    vault = builder.find_vault()
    if vault and (plugin := kms_plugin.select_image(builder.topology.versions, vault)):
        # The pod downloads it, without the nodes' logins.
        vault_machines = [builder.topology.machine(name) for name in vault.machines]
        result = _check_image(plugin, vault_machines, logins={}, target=target)
        image_results.append(replace(result, fix=_PLUGIN_FIX) if result and result.fix else result)
    results += filter(None, image_results)
    unchecked = []
    if offline_reason:
        unchecked.append(f"{image_results.count(None)} images in remote registries ({offline_reason})")
    else:
        if builder.mode == "omni":
            unchecked.append("the installer image, which Omni chooses")
        if not get_bundled_tags(talos := builder.topology.versions.talos):
            unchecked.append(f"the CoreDNS, flannel and pause images of Talos {talos}")
    if unchecked:
        detail = f"not checked: {'; '.join(unchecked)}"
        results.append(
            CheckResult("image.unchecked", "unknown", detail, "make sure that real nodes can pull them")
        )
    return results


def is_emulated(target: Target) -> bool:
    """Return whether the target's nodes are emulated, and so pull no images."""
    return not target.real or is_loopback(target.aws_endpoint)


def get_offline_reason(target: Target) -> str:
    """Return why remote hosts must not be contacted; empty if they may be."""
    if is_emulated(target):
        return "the target is emulated"
    return f"{OFFLINE_VARIABLE} is set" if os.environ.get(OFFLINE_VARIABLE, "") not in ("", "0") else ""


def _check_image(
    image: str, machines: list[Machine], logins: Mapping[str, RegistryLogin], target: Target
) -> CheckResult | None:
    """Check one image for the machines that run it; None if its registry must not be contacted."""
    check = f"image.pull/{image}"
    try:
        reference = ImageReference.parse(image)
        if _PLACEHOLDER_HOST_PATTERN.fullmatch(reference.host) and not is_emulated(target):
            detail = f"{image} is a placeholder: {reference.host} is not a real registry"
            fix = "push the image to your registry, and name it in the spec (docs/bring-up.md)"
            return CheckResult(f"{PLACEHOLDER_CHECK}/{image}", "fail", detail, fix)
        if is_open_release(image) and not is_emulated(target):
            fix = f"replace {OPEN_TAG} in the spec with a release that has the latest fork (docs/forks.md)"
            return CheckResult(f"{PLACEHOLDER_CHECK}/{image}", "fail", f"{image} names no release", fix)
        if get_offline_reason(target) and not reference.local:
            return None
        if reference.local and not get_offline_reason(target):
            raise RegistryError("unavailable", "a loopback address means the node itself, not this machine")
        architectures = fetch_architectures(
            reference, logins.get(reference.host), timeout_s=min(10.0, target.timeouts.call)
        )
    except RegistryError as error:
        subject = image or f"the empty `image` of the workload on {machines[0].name}"
        return CheckResult(
            check,
            "unknown" if error.kind == "unavailable" else "fail",
            f"{subject}: {error}",
            _FIXES[error.kind],
        )
    return _check_architectures(check, image, architectures, machines)


def _check_architectures(
    check: str, image: str, architectures: Collection[str], machines: Sequence[Machine]
) -> CheckResult:
    detail = f"{image} is available for {', '.join(sorted(architectures)) or 'no Linux platform'}"
    for machine in machines:
        declared = get_declared_architecture(machine)
        if (needed := declared or "amd64") not in architectures:
            detail += f", but {machine.name} is {declared or 'assumed to be amd64'}"
            label = (
                "" if declared else f", or set the label {_ARCHITECTURE_LABEL} on {machine.name} in the spec"
            )
            return CheckResult(check, "fail", detail, f"push a linux/{needed} build{label}")
    if "arm64" not in architectures and not all(map(get_declared_architecture, machines)):
        detail += " (unlabelled machines are assumed to be amd64)"
    return CheckResult(check, "pass", detail)


def get_declared_architecture(machine: Machine) -> str:
    """Return a machine's architecture from its label or EC2 instance type; empty if the spec has neither."""
    if labelled := dict(machine.labels).get(_ARCHITECTURE_LABEL):
        return labelled
    if not machine.instance_type:
        return ""
    return "arm64" if _GRAVITON_PATTERN.match(machine.instance_type) else "amd64"
