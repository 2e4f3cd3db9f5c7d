"""The `meshlab drift` command, which lists the differences between a running cluster and its spec."""

import shlex

from meshlab.base.environment.extras import require_modules
from meshlab.commands.bringup import options
from meshlab.commands.bringup.options import select_target
from meshlab.commands.options import FromCluster, Json, Kubeconfig, Spec, TargetName, Verbose
from meshlab.commands.output import load_topology, print_result, resolve_target, show_activity
from meshlab.commands.screen import format_result
from meshlab.commands.snapshot import read_state
from meshlab.commands.strict import Problems, Strict

RESOURCES_TIMEOUT_S = 3600.0
"""A large cluster behind a slow tunnel takes minutes to compare, and the user can interrupt the command."""


def drift(
    spec: Spec,
    target: TargetName = "embedded",
    mode: options.ProvisioningMode = None,
    as_json: Json = False,
    from_cluster: FromCluster = None,
    kubeconfig: Kubeconfig = None,
    verbose: Verbose = False,
    strict: Strict = False,
) -> None:
    """Compare the live systems with the spec. Example: `meshlab drift cluster.yaml`

    Exits with 1 if they differ, or with 3 if no difference was found but something could not be checked.
    With `--from-cluster`, unchecked systems other than Kubernetes count only with `--strict`.
    """
    from meshlab.api.live.binding import Binding
    from meshlab.api.live.drift import detect_drift

    topology = load_topology(spec)
    if from_cluster is not None or kubeconfig is not None:
        binding = Binding(select_target(topology, target, kubeconfig, from_cluster))
        state = read_state(topology, binding.target)
        deployment = binding.target if binding.has_deployed(topology) else None
        report = detect_drift(
            topology, state, deployment, RESOURCES_TIMEOUT_S, stateless_target=binding.target
        )
        is_incomplete = any(comparison.source in ("kubernetes", "plan") for comparison in report.unchecked)
        next_action = "change the cluster or the spec, so that they agree."
    else:
        binding = Binding(resolve_target(target, topology))
        require_modules("boto3", "grpc")
        with show_activity(f"comparing {binding.target.name} with {spec.name}"):
            report = binding.drift(topology, mode=mode, resources_timeout_s=RESOURCES_TIMEOUT_S)
        is_incomplete = bool(report.unchecked)
        command = ["meshlab", "plan", str(spec), "--target", target, *(["--mode", mode] if mode else [])]
        next_action = f"`{shlex.join(command)}` shows what `apply` would change."
    if not report.differences:
        next_action = "`meshlab status` shows which systems cannot be read."
    closing = [f"Next: {next_action}"] if report else []
    print_result(report.to_dict(), as_json, format_result(report, verbose=verbose, closing=closing))
    failed = list(dict.fromkeys(comparison.component for comparison in report.differences))
    unchecked = list(dict.fromkeys(comparison.component for comparison in report.unchecked))
    Problems(failed=failed, unchecked=unchecked).exit_if_any(strict=strict or is_incomplete)
