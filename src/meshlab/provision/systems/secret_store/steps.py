"""Plan steps that generate the cluster's secrets at bring-up and archive them after a destroy."""

from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.systems.secret_store.operations import AdminTalosconfig, ArchiveSecrets, TalosSecrets

SECRET_STORE_DURATION = StepDuration(0.5, 0.3, 0.5)


def add_secret_store_steps(builder: PlanBuilder) -> None:
    """Add the steps that generate the CAs and an admin talosconfig. In Omni mode, Omni manages both."""
    if builder.mode == "omni":
        return
    secrets_step = builder.add(
        "strongbox/talos-secrets",
        TalosSecrets(),
        title="Generate the cluster's CAs and tokens",
        why="These CAs issue all cluster certificates. meshlab keeps them only in its encrypted secret store.",
        duration=SECRET_STORE_DURATION,
        natural_key="secret store",
    )
    builder.add(
        "strongbox/talosconfig",
        AdminTalosconfig(endpoints=builder.control_plane),
        title="Issue an admin talosconfig",
        why="Configured nodes accept only client certificates signed by the cluster's Talos CA.",
        duration=SECRET_STORE_DURATION,
        needs=[secrets_step],
        natural_key="secret store",
    )


def add_archive_step(builder: PlanBuilder) -> None:
    """Add the step that archives the secrets, after every step that may need them."""
    builder.add(
        "remove/strongbox",
        ArchiveSecrets(),
        title="Archive the cluster's secrets",
        why="The destroyed cluster's secrets stay archived in the secret store; the next bring-up generates new ones.",
        duration=SECRET_STORE_DURATION,
        needs=builder.leaf_steps,
        intent="remove",
    )
