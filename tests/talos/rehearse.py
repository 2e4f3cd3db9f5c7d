"""`make test-talos`: list the disks that the scenarios will wipe, ask for consent, and run them."""

from __future__ import annotations

import argparse
import hashlib
import sys
import time
from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

import pytest
from talos_lab import Lab

import meshlab
from meshlab.base.errors import MeshlabError
from meshlab.live.target import Target, state_root

HERE = Path(__file__).parent


class _LabPlugin:
    """The only provider of the `lab` fixture, so pytest alone cannot run a scenario."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab

    @pytest.fixture
    def lab(self) -> Lab:
        return self._lab


def build_consent_phrase(lab: Lab) -> str:
    """Return a phrase that changes with the machines, their disks and the disks' contents."""
    digest = hashlib.sha256(lab.describe_disks().encode()).hexdigest()[:8]
    return f"wipe {' '.join(lab.disks)} {digest}"


def prepare(spec: str, target_name: str, full: bool) -> Lab:
    """Check the spec and inspect its machines, without changing them."""
    topology = meshlab.load(spec).topology
    if len(topology.control_plane) != 3:
        raise MeshlabError(f"{spec}: needs 3 control-plane nodes, has {len(topology.control_plane)}")
    if cloud := [site.name for site in topology.sites if site.place == "aws-region"]:
        raise MeshlabError(f"{spec}: remove the AWS site {cloud[0]}; the suite uses existing machines only")
    target = Target.named(target_name)
    if target.mode == "omni" or target.reach:
        raise MeshlabError(f"{target_name}: needs direct access, without `mode: omni` or `reach`")
    runs = state_root() / "test-talos"
    runs.mkdir(parents=True, exist_ok=True)
    output = Path(mkdtemp(prefix=time.strftime("%Y%m%dT%H%M%SZ-", time.gmtime()), dir=runs)).resolve()
    if target.real:
        # An empty secret store: no credential of an existing cluster is available to the scenarios.
        target = replace(target, directory=output, kubeconfig="", vault_token_file="")
    return Lab(Path(spec), replace(target, mode="direct"), output, full)


def main(arguments: list[str] | None = None) -> int:
    """Return 2 if the suite was refused, otherwise pytest's exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("spec")
    parser.add_argument("target")
    parser.add_argument("--consent", default="", help="the phrase printed by a run without it")
    parser.add_argument("--full", action="store_true", help="also wait for Kubernetes and verify it")
    options = parser.parse_args(arguments)
    if not (options.spec and options.target):
        parser.error("run `make test-talos SPEC=cluster.yaml TARGET=target.json`; see docs/bring-up.md")
    try:
        lab = prepare(options.spec, options.target, options.full)
    except MeshlabError as error:
        print(f"{error}\nNo machine was changed.", file=sys.stderr)
        return 2
    phrase = build_consent_phrase(lab)
    typed = options.consent
    print(f"This suite DESTROYS DATA on these machines:\n\n{lab.describe_disks()}\n")
    if not typed and sys.stdin.isatty():
        typed = input(f"To continue, type `{phrase}`: ")
    if typed.split() != phrase.split():
        print(f'No machine was changed. To continue, add CONSENT="{phrase}"')
        return 2

    omitted = {}
    if not lab.target.real:
        omitted["encrypted volumes"] = "the emulator does not encrypt volumes"
    if not lab.find_spare_volume():
        omitted["encrypted volumes"] = "no control-plane node has 512 MiB left beside its user volumes"
    selection = ["-k", "not encrypted"] if omitted else []
    if not lab.full:
        omitted["Kubernetes, workloads and verification"] = "add FULL=1"
    # tests/conftest.py is excluded: it redirects the key directory and disables registry checks.
    flags = ["-vsx", "--tb=short", "--timeout=0", "--durations=0", f"--confcutdir={HERE}", *selection]
    code = pytest.main([str(HERE / "talos_scenarios.py"), *flags], plugins=[_LabPlugin(lab)])
    for name, reason in omitted.items():
        print(f"Not run: {name} ({reason})")
    print(f"Bundles and triage results: {lab.output}")
    if lab.configured:
        print(f"To reset the machines: meshlab destroy {lab.spec} --target {lab.target_file}")
    return int(code)


if __name__ == "__main__":
    sys.exit(main())
