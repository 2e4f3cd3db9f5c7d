"""The steps of a first bring-up, in order, and the state of each on a target.

`STEPS` is the only list of them: ``docs/first-bring-up.md`` explains it, and a test compares the two. A step's state
comes from the results of `meshlab doctor`, the spec and the local state, so this module contacts no system.
"""

import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from meshlab.live.checks import CheckResult
from meshlab.live.omni.roles import format_account_command
from meshlab.live.target_lookup import TARGET_FILE
from meshlab.model import Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.state.backups import describe_outdated_backup
from meshlab.provision.state.connections import JOIN_TOKEN
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems import backups
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.images import get_offline_reason
from meshlab.provision.systems.verify import VERIFY_STEP_ID
from meshlab.review import review

StepState = Literal["done", "open", "not checked"]
_SLOW_SYNC_S = 2 * 86400
"""A chain whose first sync typically takes longer should start from an archive."""
_SPEC = "cluster.yaml"
_TARGET = f" --target {TARGET_FILE}"


class Progress(NamedTuple):
    """A step's state, and its reason unless a check of `meshlab doctor` gives one."""

    state: StepState
    reason: str = ""


_DONE = Progress("done")
_OPEN = Progress("open")
_NOT_CHECKED = Progress("not checked")


@dataclass(frozen=True)
class Evidence:
    """What decides the steps' states. `builder` has the spec, the target, the mode and the completed plan steps."""

    results: Sequence[CheckResult]
    builder: PlanBuilder
    context: OperationContext

    def select(self, *prefixes: str) -> list[CheckResult]:
        """Return the results whose id starts with one of these prefixes."""
        return [result for result in self.results if result.id.startswith(prefixes)]

    @property
    def uses_omni(self) -> bool:
        return self.builder.mode == "omni"

    @property
    def has_bare_metal(self) -> bool:
        return len(self.builder.cloud_machines) < len(self.builder.topology.machines)

    @property
    def has_chains(self) -> bool:
        return bool(self.builder.list_chain_workloads())

    @property
    def is_brought_up(self) -> bool:
        """Whether a bring-up has reached its end."""
        return VERIFY_STEP_ID in self.builder.completed_steps


@dataclass(frozen=True)
class BringUpStep:
    """One thing that the user does. `command` has the file names that `meshlab init` writes."""

    id: str
    title: str
    command: str
    assess: Callable[[Evidence], Progress]
    applies: Callable[[Evidence], bool] = lambda _: True


@dataclass(frozen=True)
class StepStatus:
    """A step that applies to a cluster. `number` is its number in the manual."""

    number: int
    id: str
    title: str
    state: StepState
    reason: str
    command: str


def _summarize(results: Sequence[CheckResult]) -> Progress:
    """A step is done only if it has checks, and all of them passed."""
    statuses = {result.status for result in results}
    if "fail" in statuses:
        return _OPEN
    return _DONE if statuses == {"pass"} else _NOT_CHECKED


def _assess_spec(evidence: Evidence) -> Progress:
    if any(finding.severity == "error" for finding in review(evidence.builder.topology)):
        return Progress("open", "the review has errors")
    return _summarize(evidence.select("spec.", "version.", "volume.", "vault."))


def _assess_target(evidence: Evidence) -> Progress:
    target = evidence.builder.target
    if not target.real:
        return _NOT_CHECKED
    region = evidence.builder.topology.aws_region
    if evidence.builder.cloud_machines and region and region != target.region:
        return Progress("open", f"set `region` to {region}")
    return _DONE


def _assess_aws_account(evidence: Evidence) -> Progress:
    return _summarize(evidence.select("aws."))


def _assess_omni_account(evidence: Evidence) -> Progress:
    if not evidence.select("omni.role"):  # The checks stopped early, so those that passed prove too little.
        has_failed = _summarize(evidence.select("omni.access")) == _OPEN
        return _OPEN if has_failed else _NOT_CHECKED
    return _summarize(evidence.select("omni.access", "omni.role", "omni.releases", "omni.extensions"))


def _assess_backup_store(evidence: Evidence) -> Progress:
    orchestrator = evidence.builder.topology.orchestrator
    if not (orchestrator and orchestrator.backup_every):
        return Progress("open", "set `orchestrator.backup-every: 1h`")
    return _summarize(evidence.select("omni.backups"))


def _assess_backup_bucket(evidence: Evidence) -> Progress:
    builder = evidence.builder
    if builder.topology.backups is None:
        is_accepted = not backups.describe_missing_backups(builder.topology, builder.mode)
        return _DONE if is_accepted else Progress("open", "add `backups`")
    return _DONE if backups.STORE_STEP in builder.completed_steps else _NOT_CHECKED


def _assess_images(evidence: Evidence) -> Progress:
    results = evidence.select("image.")
    if not get_offline_reason(evidence.builder.target):
        # What is left unchecked then are images that Omni or Talos choose, and that the user does not supply.
        results = [result for result in results if result.id != "image.unchecked"]
    return _summarize(results)


def _lacks_archive(topology: Topology, chain: Workload) -> bool:
    if chain.initial_data:
        return False
    recovery = estimate_recovery(topology, chain)
    return not recovery.unknown and recovery.unattended.quantile(0.5) > _SLOW_SYNC_S


def _assess_archives(evidence: Evidence) -> Progress:
    chains = evidence.builder.list_chain_workloads()
    slow_chains = [chain.name for chain in chains if _lacks_archive(evidence.builder.topology, chain)]
    if slow_chains:
        return Progress("open", f"no `initial-data` for {', '.join(slow_chains)}")
    archive_count = sum(bool(chain.initial_data) for chain in chains)
    results = evidence.select("outside.initial-data/")
    progress = _summarize(results)
    if progress == _OPEN:
        return progress
    if len(results) < archive_count:
        return _NOT_CHECKED
    if not archive_count:
        return Progress("not checked", "no chain has `initial-data`, which is optional")
    return progress


def _assess_media(evidence: Evidence) -> Progress:
    """Only a machine that has joined shows that the image was built, and that its token was valid."""
    if evidence.is_brought_up:
        return _DONE
    if images := evidence.select("omni.image/"):
        return _summarize(images)
    return _NOT_CHECKED if JOIN_TOKEN in evidence.context.secret_store else _OPEN


def _assess_servers(evidence: Evidence) -> Progress:
    # A machine that has not joined Omni is `unknown` among the checks, because a run waits for it.
    if any(result.status != "pass" for result in evidence.select("talos.reachable/")):
        return _OPEN
    return _summarize(evidence.select("talos.", "disk."))


def _assess_apply(evidence: Evidence) -> Progress:
    return _DONE if evidence.is_brought_up else _OPEN


def _assess_key_backup(evidence: Evidence) -> Progress:
    if not evidence.is_brought_up:
        return _OPEN
    workspace = Workspace.locate(evidence.builder.target, evidence.builder.topology.name)
    return _OPEN if describe_outdated_backup(workspace) else _DONE


def _assess_alerts(evidence: Evidence) -> Progress:
    if evidence.builder.topology.monitoring is None:
        return Progress("open", "add `monitoring`")
    if any(map(step_ids.ALERT_RULES.matches, evidence.builder.completed_steps)):
        return _DONE
    return _assess_unobserved(evidence)  # A Prometheus without the operator may have the exported rules.


def _assess_unobserved(evidence: Evidence) -> Progress:
    """Assess a step that needs the cluster, and that leaves no record."""
    return _NOT_CHECKED if evidence.is_brought_up else _OPEN


STEPS = (
    BringUpStep("spec", "Describe the cluster", f"meshlab review {_SPEC}", _assess_spec),
    BringUpStep("target", "Complete the target file", f"$EDITOR {TARGET_FILE}", _assess_target),
    BringUpStep(
        "aws-account",
        "Prepare the AWS account",
        f"meshlab plan {_SPEC}{_TARGET} --policy -o policies",
        _assess_aws_account,
        applies=lambda evidence: bool(evidence.builder.cloud_machines),
    ),
    BringUpStep(
        "omni-account",
        "Create an Omni service account",
        format_account_command("Operator"),
        _assess_omni_account,
        applies=lambda evidence: evidence.uses_omni,
    ),
    BringUpStep(
        "etcd-backups",
        "Give Omni a backup store",
        "omnictl apply -f backup-store.yaml",
        _assess_backup_store,
        applies=lambda evidence: evidence.uses_omni,
    ),
    BringUpStep(
        "backups",
        "Name a bucket for the backups",
        "aws s3 mb s3://BUCKET",
        _assess_backup_bucket,
        applies=lambda evidence: bool(
            backups.list_subjects(evidence.builder.topology, evidence.builder.mode)
        ),
    ),
    BringUpStep("images", "Publish the images", "docker push IMAGE", _assess_images),
    BringUpStep(
        "archives",
        "Choose the chain archives",
        "curl -fL URL | sha256sum",
        _assess_archives,
        applies=lambda evidence: evidence.has_chains,
    ),
    BringUpStep(
        "media",
        "Build the boot media",
        f"meshlab media {_SPEC}{_TARGET}",
        _assess_media,
        applies=lambda evidence: evidence.uses_omni and evidence.has_bare_metal,
    ),
    BringUpStep(
        "servers",
        "Boot the servers",
        f"meshlab doctor {_SPEC}{_TARGET}",
        _assess_servers,
        applies=lambda evidence: evidence.has_bare_metal,
    ),
    BringUpStep("apply", "Approve the plan", f"meshlab apply {_SPEC}{_TARGET}", _assess_apply),
    BringUpStep(
        "key-backup",
        "Back up the keys",
        f"meshlab backup {_SPEC}{_TARGET} -o strongbox.backup",
        _assess_key_backup,
    ),
    BringUpStep(
        "credentials",
        "Get the credentials",
        f"meshlab credentials {_SPEC}{_TARGET} -o credentials",
        _assess_unobserved,
    ),
    BringUpStep("alerts", "Turn on the alerts", f"meshlab apply {_SPEC}{_TARGET}", _assess_alerts),
    BringUpStep(
        "sync",
        "Wait for the first sync",
        f"meshlab status {_SPEC}{_TARGET}",
        _assess_unobserved,
        applies=lambda evidence: evidence.has_chains,
    ),
)


def name_files(step: StepStatus, spec: str, target: str) -> StepStatus:
    """Return the step with the user's own spec and target in its command."""
    files = {_SPEC: shlex.quote(spec), TARGET_FILE: shlex.quote(target)}
    if not target.endswith(".json") and _TARGET not in step.command:  # There is no such file to edit.
        del files[TARGET_FILE]
    words = [files.get(word, word) for word in step.command.split()]
    return replace(step, command=" ".join(words))


def assess_steps(evidence: Evidence) -> tuple[StepStatus, ...]:
    """Return the steps that apply to a cluster, in order. On the emulator, the commands select it too."""
    statuses = []
    for number, step in enumerate(STEPS, 1):
        if not step.applies(evidence):
            continue
        command = step.command if evidence.builder.target.real else step.command.replace(_TARGET, "")
        progress = step.assess(evidence)
        statuses.append(
            StepStatus(
                number, step.id, step.title, state=progress.state, reason=progress.reason, command=command
            )
        )
    return tuple(statuses)
