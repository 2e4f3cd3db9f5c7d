"""Base classes for AWS operations.

They tag resources, find them again after an interruption (by client token, natural key or tag), allow for
eventually consistent reads, and translate AWS errors into `StepFailed`.
"""

from __future__ import annotations

import time
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, ClassVar

from meshlab.live import permission
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.journal import Fenced, Journal
from meshlab.provision.state.ownership import LiveResource, Ownership
from meshlab.provision.state.records import SETTLED, Kind, Record, open_intent
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation, Waiting, require_owned
from meshlab.provision.systems.outcome import Absent, Found, Probe, Reaction, Result, StepFailed, Unclear
from meshlab.provision.systems.permissions import Right

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession
    from meshlab.provision.plan.step import Step


CALL = Takes(1.5, 0.5, 0.2)
TAG = "meshlab:cluster"
PART = "meshlab:part"
OWNER = "meshlab:owner"
MACHINE = "meshlab:machine"
REMOVE = "remove/"
"""A removal step's id is this prefix plus the id of the step that created the resource."""
_BEGUN = "a run was interrupted while creating this resource"


_NONE = "no AWS credentials found: run `aws sso login`, set AWS_PROFILE, or name a profile in the target"
_OLD = "the AWS credentials have expired: sign in again, then repeat the command to resume"
SIGN_IN = {
    "NoCredentialsError": _NONE,
    "PartialCredentialsError": _NONE,
    "ProfileNotFound": "the target's AWS profile was not found in ~/.aws",
    "UnauthorizedSSOTokenError": _OLD,
    "SSOTokenLoadError": _OLD,
    "TokenRetrievalError": _OLD,
    "ExpiredToken": _OLD,
    "ExpiredTokenException": _OLD,
    "RequestExpired": _OLD,
}
"""Advice for missing or expired credentials, by error code."""


@contextmanager
def aws_errors(what: str) -> Iterator[None]:
    """Convert an `AwsError` into a `StepFailed` with the appropriate reaction."""
    from meshlab.live.aws.errors import AwsError, ErrorKind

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
        if error.code in SIGN_IN:
            # Treat this as unreachable, so that planning can continue and report what it could not inspect.
            raise StepFailed(SIGN_IN[error.code], "stop", silent=True) from None
        unreachable = error.kind in (ErrorKind.UNREACHABLE, ErrorKind.THROTTLED)
        raise StepFailed(
            f"{what}: {error}", reaction, error.request_id, spent=token_spent, silent=unreachable
        ) from None


def resource_tags(cluster: str, part: str) -> dict[str, str]:
    """Return the tags that every resource is created with."""
    return {TAG: cluster, PART: part, "Name": f"{cluster}-{part}"}


def ours(context: Context, kind: str) -> list[Any]:
    """Return the EC2 resources of one type that have the cluster tag. While planning, all steps share this query."""
    from meshlab.live.aws.sweep import find_by_tag

    return find_by_tag(context.connections.aws, kind, {TAG: context.cluster})


def expect_recent(context: Context) -> None:
    """Tell the session what an earlier runner has just created, so that "not found" is treated as read lag."""
    for row in context.journal.records() if context.journal else ():
        if (
            row.kind in SETTLED
            and row.step.startswith("aws/")
            and "id" in row.data
            and _lag_left(context, row.time)
        ):
            context.connections.aws.expect(str(row.data["id"]))


class AwsLook(Waiting):
    """A read-only check of the AWS account. It declares IAM actions in the same attributes as `AwsOperation`."""

    looks: ClassVar[tuple[str, ...]] = ()
    makes: ClassVar[tuple[str, ...]] = ()
    mends: ClassVar[tuple[str, ...]] = ()
    removes: ClassVar[tuple[str, ...]] = ()

    def __init__(self, step: Step, clock: Callable[[], float] = time.monotonic) -> None:
        super().__init__(step)
        self._clock = clock
        self._begun = clock()
        self._seen: dict[str, float] = {}
        self._seen_before: dict[str, float] = {}

    def rights(self) -> set[Right]:
        return {Right("aws", action) for action in actions(type(self), self.step)}

    def probe(self, context: Context) -> Probe:
        self._begun = self._clock()
        self._seen_before, self._seen = self._seen, {}
        return super().probe(context)

    def lasting(self, context: Context, failure: StepFailed) -> Probe:
        """Raise `failure` once consecutive probes have seen it for the whole read lag; until then return `Absent`.

        A slow reply may be as stale as its request, so time is measured between the starts of the probes.
        """
        since = self._seen_before.get(str(failure), self._begun)
        self._seen[str(failure)] = since
        if self._begun - since >= context.target.patience.read_lag:
            raise failure
        return Absent(str(failure))


class AwsOperation(Operation):
    """An operation on one tagged AWS resource. `kind` is its EC2 resource type.

    ``looks``, ``makes`` and ``removes`` are the IAM actions needed to read, create and delete it. ``mends`` are
    the actions needed only to repair one that differs from the spec.
    """

    lags = True
    marks_resources = True
    kind: ClassVar[str] = ""
    looks: ClassVar[tuple[str, ...]] = ()
    makes: ClassVar[tuple[str, ...]] = ()
    mends: ClassVar[tuple[str, ...]] = ()
    removes: ClassVar[tuple[str, ...]] = ()

    def rights(self) -> set[Right]:
        return {Right("aws", action) for action in actions(type(self), self.step)}

    def tags(self, context: Context) -> dict[str, str]:
        """Return the tags of a new resource: cluster and part find it, and the owner id proves that it is ours."""
        return resource_tags(context.cluster, str(self.settings["part"])) | {
            OWNER: context.ownership.owner_id()
        }

    def resources(self, context: Context) -> list[LiveResource]:
        with aws_errors(self.step.title):
            return [self.classify(resource, context) for resource in self.find_all(context)]

    def classify(self, thing: Any, context: Context) -> LiveResource:
        """Decide whether a result of `find_all` is owned."""
        ownership = context.ownership
        description = f"AWS {self.kind.replace('-', ' ')} {thing.id}"
        legacy = self.in_journal(thing.id, ownership)
        return ownership.classify(description, thing.id, thing.tags.get(OWNER, ""), legacy=legacy)

    def in_journal(self, id: str, ownership: Ownership) -> bool:
        """Return whether the journal has this id, or an earlier release was interrupted while creating the resource."""
        if any(row.kind in SETTLED and row.data.get("id") == id for row in ownership.rows):
            return True
        step = self.step.id.removeprefix(REMOVE)
        intent_seqs = [row.seq for row in ownership.legacy_rows(step) if row.kind is Kind.INTENT]
        return bool(intent_seqs) and not any(
            row.seq > intent_seqs[-1] and row.kind in SETTLED and row.step.removeprefix(REMOVE) == step
            for row in ownership.rows
        )

    def _require_owned(self, found: list[Any], context: Context) -> None:
        """Reads are eventually consistent, so a listing can contain what the check before the step did not."""
        if context.look is None:  # a plan reports all such resources together
            require_owned(self.classify(resource, context) for resource in found)

    def find_all(self, context: Context) -> list[Any]:
        """Return every resource with this step's tags."""
        return [
            resource
            for resource in ours(context, self.kind)
            if resource.tags.get(PART) == self.settings["part"]
        ]

    def find(self, context: Context) -> Any:
        """Return the resource with this step's tags, or None.

        Raises
        ------
        StepFailed
            Several match and the journal does not single one out, so the user must choose.
        """
        self._let_reads_catch_up(context)
        resources = self.find_all(context)
        if not resources and self._let_an_earlier_attempt_show(context):
            resources = self.find_all(context)
        self._require_owned(resources, context)
        if len(resources) > 1:
            journaled_ids = _known(context)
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

    def _let_reads_catch_up(self, context: Context) -> bool:
        """Wait until reads reflect our latest creation or deletion of the resource. Return whether a wait was
        needed.

        Otherwise a step could reuse a resource that was just deleted, or fail to delete one that was just created.
        """
        create_step = self.step.id.removeprefix(REMOVE)
        opposite_step = create_step if self.step.intent == "remove" else REMOVE + create_step
        rows = context.journal.of_step(opposite_step) if context.journal else []
        times = [row.time for row in rows if row.kind in SETTLED]
        remaining_s = _lag_left(context, times[-1]) if times else 0.0
        if remaining_s > 0:
            self._wait(context, remaining_s)
            context.connections.aws.look_anew()
        return remaining_s > 0

    def _let_an_earlier_attempt_show(self, context: Context) -> bool:
        """Wait until anything created by an earlier attempt is visible. Return whether there was such an attempt.

        That attempt may have created the resource and failed on its next call, or succeeded in the previous
        run. Even after one read has shown the resource, the next may not.
        """
        attempts: list[Record] = []
        created_at = 0.0
        for row in context.journal.records() if context.journal else []:
            if row.step == self.step.id and row.kind in SETTLED:
                attempts.clear()
                created_at = row.time
            elif row.step == self.step.id and row.kind in (Kind.INTENT, Kind.FAILED):
                attempts.append(row)
        if len(attempts) > 1 and attempts[-1].kind is Kind.INTENT:
            created_at = attempts[-2].time
        elif not _lag_left(context, created_at):
            return False
        self._wait(context, _lag_left(context, created_at))
        context.connections.aws.look_anew()
        return True

    def _wait(self, context: Context, seconds: float) -> None:
        if context.stop.wait(seconds):
            raise StepFailed(f"{self.step.title}: the run was stopped", "retry")

    def probe(self, context: Context) -> Probe:
        from meshlab.live.aws.errors import AwsError, ErrorKind

        with aws_errors(self.step.title):
            try:
                return self._look(context)
            except AwsError as error:
                if error.kind is not ErrorKind.NOT_FOUND:
                    raise
            # A stale listing contained a resource that was just deleted, and the follow-up call did not find it.
            self._wait(context, context.target.patience.read_lag)
            context.connections.aws.look_anew()
            return self._look(context)

    def _look(self, context: Context) -> Probe:
        if self.step.intent == "remove":
            return self._to_remove(context)
        resource = self.find(context)
        if resource is None:
            return Absent()
        return Found(self.describe(resource), tuple(self.differences(resource, context)))

    def perform(self, context: Context) -> Result:
        with aws_errors(self.step.title):
            expect_recent(context)
            result = self.make(context, context.connections.aws)
        return result | {"request_id": context.connections.request_ids()}

    def _to_remove(self, context: Context) -> Probe:
        resources = self.find_all(context)
        if not resources and self._let_reads_catch_up(context):
            resources = self.find_all(context)
        if resources:
            return Found(self.describe(resources[0]))
        return Unclear(f"{_BEGUN}; AWS may not list it yet") if self._begun(context) else Absent()

    def _begun(self, context: Context) -> bool:
        """Return whether any run, even before an earlier destroy, began creating the resource with no recorded
        outcome.
        """
        create_step = self.step.id.removeprefix(REMOVE)
        rows = context.journal.records() if context.journal else []
        history = [
            record
            for record in rows
            if record.step == create_step or (record.step == REMOVE + create_step and record.kind in SETTLED)
        ]
        return open_intent(history) is not None

    def undo(self, context: Context) -> Result:
        """Delete all resources with this step's tags. After an interrupted creation, keep checking for the read lag."""
        patience = context.target.patience
        deadline = time.monotonic() + (patience.read_lag if self._begun(context) else 0.0)
        while True:
            started_at = time.monotonic()
            with aws_errors(self.step.title):
                removed = self._remove_when_free(context)
            if removed or started_at >= deadline:
                return {"request_id": context.connections.request_ids()}
            context.say(_BEGUN)
            self._wait(context, patience.poll)

    def _remove_when_free(self, context: Context) -> list[Any]:
        """Retry the deletion while the resource is in use: a load balancer's interfaces outlive it by minutes."""
        from meshlab.live.aws.errors import AwsError, ErrorKind

        patience = context.target.patience
        reported = False
        deadline = time.monotonic() + patience.deletion
        while True:
            try:
                return self._remove_all(context)
            except AwsError as error:
                if error.kind is not ErrorKind.DEPENDENCY:
                    raise
                if time.monotonic() >= deadline:
                    message = f"still in use after {patience.deletion:g} s: {error}; delete its dependents and resume"
                    raise StepFailed(f"{self.step.title}: {message}", "needs-you", error.request_id) from None
                if not reported:
                    context.say(f"the resource is still in use: {error}")
                reported = True
            self._wait(context, patience.poll)

    def _remove_all(self, context: Context, *, sure: bool = False) -> list[Any]:
        """Delete and return the listed resources.

        Under a tag-based IAM policy, deleting an already deleted resource is denied instead of "not found",
        because it has no tags. So a denial is retried once after the read lag.
        """
        from meshlab.live.aws.errors import AwsError

        resources = self.find_all(context)
        self._require_owned(resources, context)
        try:
            for resource in resources:
                gone(lambda resource=resource: self.remove(resource, context.connections.aws, context))
        except AwsError as error:
            if sure or error.code != "UnauthorizedOperation":
                raise
            self._wait(context, context.target.patience.read_lag)
            self._remove_all(context, sure=True)
        return resources

    def only(self, made: Any, context: Context) -> Any:
        """Return a resource just created without a client token, or raise `Fenced` if another runner has taken over.

        While our request was in flight, the other runner may have found nothing and created a duplicate. Ours
        is deleted if the journal then shows that the other one is used.
        """
        try:
            permission.insist()
        except Fenced:
            journal = context.journal
            assert journal is not None
            patience = context.target.patience
            deadline = time.monotonic() + patience.read_lag + patience.retries
            while not (settled_id := _settled(journal, self.step.id)) and time.monotonic() < deadline:
                time.sleep(patience.poll)
            if settled_id and settled_id != made.id:
                with permission.given_by(lambda: None), aws_errors(self.step.title):
                    gone(lambda: self.remove(made, context.connections.aws, context))
            raise
        return made

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        """Yield the fields in which the resource differs from the plan."""
        yield from ()

    @abstractmethod
    def make(self, context: Context, aws: AwsSession) -> Result:
        """Create the resource, or update it to match the plan."""

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        """Delete the resource. The default does nothing."""


def actions(kind: type[AwsLook | AwsOperation], step: Step, *, mending: bool = True) -> set[str]:
    """Return the IAM actions that a step may call, optionally without those that only repair drift."""
    write_actions = (*kind.makes, *(kind.mends if mending else ()))
    return {*kind.looks, *(kind.removes if step.intent == "remove" else write_actions)}


def _lag_left(context: Context, since: float) -> float:
    """Return how much longer reads may be stale after a change at Unix time `since`."""
    lag = context.target.patience.read_lag
    return max(0.0, min(since + lag - time.time(), lag))


def _settled(journal: Journal, step: str) -> str:
    """Return the resource id that a step recorded since the last destroy; empty if it has not completed."""
    settled = [record for record in journal.ever(step) if record.kind in SETTLED]
    return str(settled[-1].data.get("id", "")) if settled else ""


def _known(context: Context) -> set[str]:
    """Return the resource ids that completed steps recorded since the last destroy."""
    journal = context.journal
    if journal is None:
        return set()
    life = journal.life()
    return {
        str(record.data.get("id"))
        for record in journal.records()
        if record.life == life and record.kind in SETTLED
    }


def gone(call: Any) -> None:
    """Run `call`, ignoring the error that the resource does not exist."""
    from meshlab.live.aws.errors import AwsError, ErrorKind

    try:
        call()
    except AwsError as error:
        if error.kind is not ErrorKind.NOT_FOUND:
            raise
