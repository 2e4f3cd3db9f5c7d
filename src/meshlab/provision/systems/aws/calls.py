"""Base classes for the operations that create and delete AWS resources.

Each resource is tagged with its cluster, its *part* (its role, such as ``vpc``) and the state's owner id. A step lists
the resources with its tags, and creates one only if there is none. AWS errors become `StepFailed`.

The hazard is that AWS reads are eventually consistent. For the *read lag* after a change, any read may miss it, even
if an earlier read showed it. The process that made the change may have crashed since, so the times come from the
journal. It has an intent before each attempt at a step, and then a completion, a failure, or after a crash nothing.

| The journal shows | Trusting a read could | So the step |
|---|---|---|
| A recent deletion | Reuse the deleted resource | Waits for the rest of the lag, then lists |
| A recent creation, or an earlier attempt at one | Create a duplicate | Waits and lists again, if it found nothing |
| A recent creation, when deleting | Leave the resource behind | Waits and lists again, if it found nothing |
| A creation without an outcome, when deleting | Leave the resource behind | Keeps listing for a whole lag |
"""

from __future__ import annotations

import time
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.live import permission
from meshlab.live.aws.errors import AwsError, ErrorKind
from meshlab.live.aws.session import AwsSession
from meshlab.live.aws.sweep import find_by_tag
from meshlab.model import Topology
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Reaction, Result, StepFailed, Unclear
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.ownership import LiveResource, Ownership
from meshlab.provision.state.records import COMPLETION_KINDS, Record, RecordKind, find_open_intent
from meshlab.provision.systems.aws.terraform import TerraformConfig
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation, WaitOperation, require_owned
from meshlab.provision.systems.permissions import Permission

AWS_CALL_DURATION = StepDuration(1.5, 0.5, 0.2)
CLUSTER_TAG = "meshlab:cluster"
PART_TAG = "meshlab:part"
OWNER_TAG = "meshlab:owner"
MACHINE_TAG = "meshlab:machine"
_INTERRUPTED_MESSAGE = "a run was interrupted while creating this resource"


_NO_CREDENTIALS_MESSAGE = (
    "no AWS credentials found: run `aws sso login`, set AWS_PROFILE, or name a profile in the target"
)
_EXPIRED_CREDENTIALS_MESSAGE = (
    "the AWS credentials have expired: sign in again, then repeat the command to resume"
)
CREDENTIAL_ERROR_MESSAGES = {
    "NoCredentialsError": _NO_CREDENTIALS_MESSAGE,
    "PartialCredentialsError": _NO_CREDENTIALS_MESSAGE,
    "ProfileNotFound": "the target's AWS profile was not found in ~/.aws",
    "UnauthorizedSSOTokenError": _EXPIRED_CREDENTIALS_MESSAGE,
    "SSOTokenLoadError": _EXPIRED_CREDENTIALS_MESSAGE,
    "TokenRetrievalError": _EXPIRED_CREDENTIALS_MESSAGE,
    "ExpiredToken": _EXPIRED_CREDENTIALS_MESSAGE,
    "ExpiredTokenException": _EXPIRED_CREDENTIALS_MESSAGE,
    "RequestExpired": _EXPIRED_CREDENTIALS_MESSAGE,
}
"""Advice for missing or expired credentials, by error code."""


@contextmanager
def translate_aws_errors(activity: str) -> Iterator[None]:
    """Convert an `AwsError` into a `StepFailed` with the appropriate reaction."""
    reactions: dict[ErrorKind, Reaction] = {
        ErrorKind.THROTTLED: "retry",
        ErrorKind.UNREACHABLE: "retry",
        ErrorKind.LAGGING: "retry",
        ErrorKind.NOT_READY: "retry",
        ErrorKind.DEPENDENCY: "retry",
        ErrorKind.TOKEN_SPENT: "retry",
        ErrorKind.UNKNOWN_OUTCOME: "unknown",
        ErrorKind.EXISTS: "unknown",
    }
    try:
        yield
    except AwsError as error:
        reaction = reactions.get(error.kind, "stop")
        token_spent = error.kind in (ErrorKind.TOKEN_SPENT, ErrorKind.CAPACITY)
        if error.code in CREDENTIAL_ERROR_MESSAGES:
            # Treat this as unreachable, so that planning can continue and report what it could not inspect.
            raise StepFailed(CREDENTIAL_ERROR_MESSAGES[error.code], "stop", unresponsive=True) from None
        unreachable = error.kind in (ErrorKind.UNREACHABLE, ErrorKind.THROTTLED)
        raise StepFailed(
            f"{activity}: {error}", reaction, error.request_id, spent=token_spent, unresponsive=unreachable
        ) from None


def build_resource_tags(cluster: str, part: str) -> dict[str, str]:
    """Return the tags that every resource is created with."""
    return {CLUSTER_TAG: cluster, PART_TAG: part, "Name": f"{cluster}-{part}"}


def find_cluster_resources(context: OperationContext, kind: str) -> list[Any]:
    """Return the EC2 resources of one type that have the cluster tag. While planning, all steps share this query."""
    return find_by_tag(context.connections.aws, kind, {CLUSTER_TAG: context.cluster})


def expect_recent_resources(context: OperationContext) -> None:
    """Tell the session what an earlier runner has just created, so that "not found" is treated as read lag."""
    for row in context.journal.records() if context.journal else ():
        is_creation = row.kind in COMPLETION_KINDS and step_ids.AWS.matches(row.step) and "id" in row.data
        if is_creation and _get_remaining_lag_s(context, row.time):
            context.connections.aws.mark_created(str(row.data["id"]))


class _StepHistory(NamedTuple):
    """When a step may last have created its resource, in Unix time.

    Attributes
    ----------
    completed_at
        When it last completed, or 0.
    unfinished_attempt_at
        The last record of a later attempt that failed or was interrupted. It is None unless the step is being retried.
    """

    completed_at: float
    unfinished_attempt_at: float | None

    @classmethod
    def from_records(cls, rows: Iterable[Record]) -> _StepHistory:
        completed_at = 0.0
        since_completion: list[Record] = []
        for row in rows:
            if row.kind in COMPLETION_KINDS:
                completed_at = row.time
                since_completion.clear()
            elif row.kind in (RecordKind.INTENT, RecordKind.FAILED):
                since_completion.append(row)

        match since_completion:
            # The runner has already recorded the intent of the current attempt. The record before that is the earlier
            # attempt's failure, or its intent if it was interrupted.
            case [*_, earlier, current] if current.kind is RecordKind.INTENT:
                return cls(completed_at, earlier.time)
            case _:
                return cls(completed_at, None)


class AwsStep(Operation):
    """What all AWS operations have: IAM actions, Terraform blocks and a comparison without AWS.

    ``read_actions``, ``create_actions`` and ``delete_actions`` are the IAM actions needed to read, create and delete
    the resource. ``repair_actions`` are the actions needed only to repair one that differs from the spec.
    """

    systems = ("aws",)
    read_actions: ClassVar[tuple[str, ...]] = ()
    create_actions: ClassVar[tuple[str, ...]] = ()
    repair_actions: ClassVar[tuple[str, ...]] = ()
    delete_actions: ClassVar[tuple[str, ...]] = ()

    def list_iam_actions(self, *, include_repairs: bool = True) -> set[str]:
        """Return the IAM actions that the step may call, optionally without those that only repair drift."""
        if self.step.intent == "remove":
            return {*self.read_actions, *self.delete_actions}
        repair_actions = self.repair_actions if include_repairs else ()
        return {*self.read_actions, *self.create_actions, *repair_actions}

    def permissions(self) -> set[Permission]:
        return {Permission("aws", action) for action in self.list_iam_actions()}

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        """Return what `probe` would find if `earlier` had been applied. It is this step's operation in another plan.

        The changes are priced for `topology`. By default, each field can change without an interruption.

        Raises
        ------
        StepFailed
            AWS cannot make the change.
        """
        current, desired = earlier.to_settings(), self.to_settings()
        return tuple(
            FieldDiff(key, current.get(key), desired.get(key), interrupts=())
            for key in current | desired
            if current.get(key) != desired.get(key)
        )

    def export(self, export: Export) -> None:
        if self.step.intent != "remove":
            self.add_terraform_blocks(TerraformConfig(export))

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Add the blocks that create the same resource. Without any, the export lists the step as left out."""
        config.export.left_out.append(self.step)


@dataclass(kw_only=True)
class AwsWaitOperation(AwsStep, WaitOperation):
    """A read-only check of the AWS account."""

    _clock: Callable[[], float] = field(init=False, default=time.monotonic)
    _probe_started_at: float = field(init=False, default=0.0)
    # When each failure message was first seen: for this probe's failures, and for the previous probe's.
    _failing_since: dict[str, float] = field(init=False, default_factory=dict)
    _previous_failing_since: dict[str, float] = field(init=False, default_factory=dict)

    def add_terraform_blocks(self, config: TerraformConfig) -> None:
        """Add nothing: a check creates no resource."""

    def compare_with(self, earlier: Any, topology: Topology | None) -> tuple[FieldDiff, ...]:
        return ()

    def probe(self, context: OperationContext) -> Probe:
        self._probe_started_at = self._clock()
        self._previous_failing_since, self._failing_since = self._failing_since, {}
        return super().probe(context)

    def fail_if_persistent(self, context: OperationContext, failure: StepFailed) -> Probe:
        """Raise `failure` once consecutive probes have seen it for the whole read lag; until then return `Absent`.

        A slow reply may be as stale as its request, so time is measured between the starts of the probes.
        """
        since = self._previous_failing_since.get(str(failure), self._probe_started_at)
        self._failing_since[str(failure)] = since
        if self._probe_started_at - since >= context.target.timeouts.read_lag:
            raise failure
        return Absent(str(failure))


@dataclass(kw_only=True)
class AwsOperation(AwsStep):
    """An operation on one tagged AWS resource. `kind` is its EC2 resource type.

    Attributes
    ----------
    part
        The resource's role in the cluster, such as ``vpc``. It is the value of `PART_TAG`.
    """

    eventually_consistent = True
    marks_resources = True
    """New resources get `OWNER_TAG`, which later proves that meshlab created them."""
    destroys: ClassVar[Destroys | None] = Destroys.NOTHING
    destroys_when_undone: ClassVar[Destroys | None] = Destroys.NOTHING
    kind: ClassVar[str] = ""

    part: str

    def build_tags(self, context: OperationContext) -> dict[str, str]:
        """Return the tags of a new resource: cluster and part find it, and the owner id proves that it is ours."""
        return build_resource_tags(context.cluster, self.part) | {OWNER_TAG: context.ownership.owner_id()}

    def build_exported_tags(self, config: TerraformConfig) -> dict[str, str]:
        """Return the tags by which `meshlab apply --adopt` finds a resource that Terraform has created."""
        return build_resource_tags(config.cluster, self.part)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        with translate_aws_errors(self.step.title):
            return [self.classify(resource, context) for resource in self.find_all(context)]

    def classify(self, resource: Any, context: OperationContext) -> LiveResource:
        """Decide whether a result of `find_all` is owned."""
        ownership = context.ownership
        description = f"AWS {self.kind.replace('-', ' ')} {resource.id}"
        legacy = self.is_in_journal(resource.id, ownership)
        return ownership.classify(description, resource.id, resource.tags.get(OWNER_TAG, ""), legacy=legacy)

    def is_in_journal(self, id: str, ownership: Ownership) -> bool:
        """Return whether the journal has this id, or an earlier release was interrupted while creating the resource."""
        completions = [row for row in ownership.rows if row.kind in COMPLETION_KINDS]
        if any(row.data.get("id") == id for row in completions):
            return True

        # Such a release set no owner tag, and had no id to record yet. Its intent is the only trace.
        create_step = self._create_step_id
        intents = [row for row in ownership.legacy_rows(create_step) if row.kind is RecordKind.INTENT]
        if not intents:
            return False
        was_created_or_removed_since = any(
            row.seq > intents[-1].seq and step_ids.get_creation_id(row.step) == create_step
            for row in completions
        )
        return not was_created_or_removed_since

    @property
    def _create_step_id(self) -> str:
        """The id of the step that creates the resource. It differs from this step's id in a removal."""
        return step_ids.get_creation_id(self.step.id)

    def _require_owned(self, resources: list[Any], context: OperationContext) -> None:
        """Reads are eventually consistent, so a listing can contain what the check before the step did not."""
        if context.query_cache is None:  # a plan reports all such resources together
            require_owned(self.classify(resource, context) for resource in resources)

    def find_all(self, context: OperationContext) -> list[Any]:
        """Return every resource with this step's tags."""
        return [
            resource
            for resource in find_cluster_resources(context, self.kind)
            if resource.tags.get(PART_TAG) == self.part
        ]

    def find(self, context: OperationContext) -> Any:
        """Return the resource with this step's tags, or None.

        Raises
        ------
        StepFailed
            Several match and the journal does not single one out, so the user must choose.
        """
        self._wait_for_consistent_reads(context)
        resources = self.find_all(context)
        if not resources and self._wait_for_earlier_attempt(context):
            resources = self.find_all(context)
        self._require_owned(resources, context)
        if len(resources) > 1:
            journaled_ids = _get_journaled_ids(context)
            journaled = [resource for resource in resources if resource.id in journaled_ids]
            if len(journaled) == 1:
                return journaled[0]
            names = ", ".join(resource.id for resource in resources)
            raise StepFailed(
                f"{self.step.title!r}: {len(resources)} resources have the same meshlab tags: {names};"
                " delete all but one",
                "needs-you",
            )
        return resources[0] if resources else None

    def _wait_for_consistent_reads(self, context: OperationContext) -> bool:
        """Wait until reads show the last deletion, or in a removal the last creation. Return whether it waited."""
        is_removal = self.step.intent == "remove"
        opposite_step = self._create_step_id if is_removal else step_ids.REMOVAL.format(self._create_step_id)
        rows = context.journal.read_step_records(opposite_step) if context.journal else []
        completions = [row for row in rows if row.kind in COMPLETION_KINDS]
        if not completions:
            return False
        remaining_s = _get_remaining_lag_s(context, completions[-1].time)
        if not remaining_s:
            return False
        self._wait_for_fresh_reads(context, remaining_s)
        return True

    def _wait_for_earlier_attempt(self, context: OperationContext) -> bool:
        """Wait until anything that this step created before is visible. Return whether to list the resources again."""
        rows = context.journal.records() if context.journal else []
        history = _StepHistory.from_records(row for row in rows if row.step == self.step.id)

        if history.unfinished_attempt_at is not None:
            # The attempt may have created the resource, and then crashed or failed on its next call.
            self._wait_for_fresh_reads(context, _get_remaining_lag_s(context, history.unfinished_attempt_at))
            return True
        if remaining_s := _get_remaining_lag_s(context, history.completed_at):
            # The step succeeded a moment ago, for example in the previous run.
            self._wait_for_fresh_reads(context, remaining_s)
            return True
        return False

    def _wait_for_fresh_reads(self, context: OperationContext, seconds: float) -> None:
        self._wait(context, seconds)
        context.connections.aws.clear_read_cache()

    def _wait(self, context: OperationContext, seconds: float) -> None:
        if context.stop.wait(seconds):
            raise StepFailed(f"{self.step.title}: the run was stopped", "retry")

    def probe(self, context: OperationContext) -> Probe:
        with translate_aws_errors(self.step.title):
            try:
                return self._probe_once(context)
            except AwsError as error:
                if error.kind is not ErrorKind.NOT_FOUND:
                    raise
            # A stale listing contained a resource that was just deleted, and the follow-up call did not find it.
            self._wait_for_fresh_reads(context, context.target.timeouts.read_lag)
            return self._probe_once(context)

    def _probe_once(self, context: OperationContext) -> Probe:
        if self.step.intent == "remove":
            return self._probe_for_removal(context)
        resource = self.find(context)
        if resource is None:
            return Absent()
        return Found(self.describe(resource), tuple(self.find_differences(resource, context)))

    def perform(self, context: OperationContext) -> Result:
        with translate_aws_errors(self.step.title):
            expect_recent_resources(context)
            result = self.create_or_update(context, context.connections.aws)
        return replace(result, request_id=context.connections.pop_request_ids())

    def _probe_for_removal(self, context: OperationContext) -> Probe:
        resources = self.find_all(context)
        if not resources and self._wait_for_consistent_reads(context):
            resources = self.find_all(context)
        if resources:
            return Found(self.describe(resources[0]))
        if self._was_creation_interrupted(context):
            return Unclear(f"{_INTERRUPTED_MESSAGE}; AWS may not list it yet")
        return Absent()

    def _was_creation_interrupted(self, context: OperationContext) -> bool:
        """Return whether any run, even before an earlier destroy, began a creation that has no outcome."""
        create_step = self._create_step_id
        history = []
        for row in context.journal.records() if context.journal else []:
            # A completed removal has deleted whatever the creation left, so it closes the intent too.
            is_completed_removal = (
                row.step == step_ids.REMOVAL.format(create_step) and row.kind in COMPLETION_KINDS
            )
            if row.step == create_step or is_completed_removal:
                history.append(row)
        return find_open_intent(history) is not None

    def undo(self, context: OperationContext) -> Result:
        """Delete all resources with this step's tags. After an interrupted creation, keep checking for the read lag."""
        timeouts = context.target.timeouts
        deadline = time.monotonic() + (timeouts.read_lag if self._was_creation_interrupted(context) else 0.0)
        while True:
            started_at = time.monotonic()
            with translate_aws_errors(self.step.title):
                removed = self._remove_when_free(context)
            if removed or started_at >= deadline:
                return Result(request_id=context.connections.pop_request_ids())
            context.report_progress(_INTERRUPTED_MESSAGE)
            self._wait(context, timeouts.poll)

    def _remove_when_free(self, context: OperationContext) -> list[Any]:
        """Retry the deletion while the resource is in use: a load balancer's interfaces outlive it by minutes."""
        timeouts = context.target.timeouts
        reported = False
        deadline = time.monotonic() + timeouts.deletion
        while True:
            try:
                return self._remove_all(context)
            except AwsError as error:
                if error.kind is not ErrorKind.DEPENDENCY:
                    raise
                if time.monotonic() >= deadline:
                    waited = humanize_duration(timeouts.deletion)
                    message = f"still in use after {waited}: {error}; delete its dependents and resume"
                    raise StepFailed(f"{self.step.title}: {message}", "needs-you", error.request_id) from None
                if not reported:
                    context.report_progress(f"the resource is still in use: {error}")
                reported = True
            self._wait(context, timeouts.poll)

    def _remove_all(self, context: OperationContext, *, is_retry: bool = False) -> list[Any]:
        """Delete and return the listed resources.

        Under a tag-based IAM policy, deleting an already deleted resource is denied instead of "not found",
        because it has no tags. So a denial is retried once after the read lag.
        """
        resources = self.find_all(context)
        self._require_owned(resources, context)
        try:
            for resource in resources:
                ignore_not_found(
                    lambda resource=resource: self.remove(resource, context.connections.aws, context)
                )
        except AwsError as error:
            if is_retry or error.code != "UnauthorizedOperation":
                raise
            self._wait(context, context.target.timeouts.read_lag)
            self._remove_all(context, is_retry=True)
        return resources

    def keep_unless_fenced(self, new_resource: Any, context: OperationContext) -> Any:
        """Return a resource just created without a client token, or raise `Fenced` if another runner has taken over.

        While our request was in flight, the other runner may have found nothing and created a duplicate. Ours
        is deleted if the journal then shows that the other one is used.
        """
        try:
            permission.check_allowed()
        except Fenced:
            journal = context.journal
            assert journal is not None
            timeouts = context.target.timeouts
            deadline = time.monotonic() + timeouts.read_lag + timeouts.retries
            recorded_id = _get_recorded_id(journal, self.step.id)
            while not recorded_id and time.monotonic() < deadline:
                time.sleep(timeouts.poll)
                recorded_id = _get_recorded_id(journal, self.step.id)
            if recorded_id and recorded_id != new_resource.id:
                with permission.guard_requests(lambda: None), translate_aws_errors(self.step.title):
                    ignore_not_found(lambda: self.remove(new_resource, context.connections.aws, context))
            raise
        return new_resource

    def describe(self, resource: Any) -> Result:
        return Result(resource_id=resource.id)

    def find_differences(self, resource: Any, context: OperationContext) -> Iterator[FieldDiff]:
        """Yield the fields in which the resource differs from the plan."""
        yield from ()

    @abstractmethod
    def create_or_update(self, context: OperationContext, aws: AwsSession) -> Result:
        """Create the resource, or update it to match the plan."""

    def remove(self, resource: Any, aws: AwsSession, context: OperationContext) -> None:
        """Delete the resource. The default does nothing."""


def _get_remaining_lag_s(context: OperationContext, since: float) -> float:
    """Return how much longer reads may be stale after a change at Unix time `since`.

    That is ``since + lag - now``, limited to between 0 and the lag, because the clock can have been set back.
    """
    lag = context.target.timeouts.read_lag
    return max(0.0, min(since + lag - time.time(), lag))


def _get_recorded_id(journal: Journal, step: str) -> str:
    """Return the resource id that a step recorded since the last destroy; empty if it has not completed."""
    completions = [record for record in journal.read_step_history(step) if record.kind in COMPLETION_KINDS]
    return str(completions[-1].data.get("id", "")) if completions else ""


def _get_journaled_ids(context: OperationContext) -> set[str]:
    """Return the resource ids that completed steps recorded since the last destroy."""
    journal = context.journal
    if journal is None:
        return set()
    generation = journal.read_generation()
    return {
        str(record.data.get("id"))
        for record in journal.records()
        if record.life == generation and record.kind in COMPLETION_KINDS
    }


def ignore_not_found(call: Any) -> None:
    """Run `call`, ignoring the error that the resource does not exist."""
    try:
        call()
    except AwsError as error:
        if error.kind is not ErrorKind.NOT_FOUND:
            raise
