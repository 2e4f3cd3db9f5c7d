"""Calls to AWS as operations: tagged, found again by token, natural key or tag; errors turned into reactions."""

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
"""What the id of a removal begins with; the rest is the step that made the thing."""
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
"""What to do where AWS was not asked, or did not listen, because of who asks; by the error's code."""


@contextmanager
def aws_errors(what: str) -> Iterator[None]:
    """Turns an AWS error into what the executor does about it (facts: live-bringup 1.3)."""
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
        spent = error.kind in (ErrorKind.TOKEN_SPENT, ErrorKind.CAPACITY)
        if error.code in SIGN_IN:
            # Nothing was asked: it says nothing of the account, so that a plan can be made and say what was not seen.
            raise StepFailed(SIGN_IN[error.code], "stop", silent=True) from None
        silent = error.kind in (ErrorKind.UNREACHABLE, ErrorKind.THROTTLED)
        raise StepFailed(f"{what}: {error}", reaction, error.request_id, spent=spent, silent=silent) from None


def resource_tags(cluster: str, part: str) -> dict[str, str]:
    """Return the tags that every resource is created with."""
    return {TAG: cluster, PART: part, "Name": f"{cluster}-{part}"}


def ours(context: Context, kind: str) -> list[Any]:
    """Gives the objects of one of EC2's kinds that have the cluster's tag: one question serves all steps of a look."""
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
    """A look at the account; `looks` are the IAM actions that it takes, `makes` those whose right it asks for."""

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
        """Fails where look after look saw the same for as long as reads may lag; until then AWS may show what was.

        An answer is as old as its question, however late it comes: time counts from where the looks began.

        Raises
        ------
        StepFailed
            The given one.
        """
        since = self._seen_before.get(str(failure), self._begun)
        self._seen[str(failure)] = since
        if self._begun - since >= context.target.patience.read_lag:
            raise failure
        return Absent(str(failure))


class AwsOperation(Operation):
    """An operation on one AWS object of one kind, which carries our tags; `kind` is EC2's name of it.

    ``looks``, ``makes`` and ``removes`` are the IAM actions that looking, making and removing take; ``mends`` those
    that it takes only where the object is there and differs.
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
            return [self.classify(thing, context) for thing in self.find_all(context)]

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
        begun = [row.seq for row in ownership.legacy_rows(step) if row.kind is Kind.INTENT]
        return bool(begun) and not any(
            row.seq > begun[-1] and row.kind in SETTLED and row.step.removeprefix(REMOVE) == step
            for row in ownership.rows
        )

    def _require_owned(self, found: list[Any], context: Context) -> None:
        """Reads are eventually consistent, so a listing can contain what the check before the step did not."""
        if context.look is None:  # a plan reports all such resources together
            require_owned(self.classify(thing, context) for thing in found)

    def find_all(self, context: Context) -> list[Any]:
        """Gives every object with our tags."""
        return [thing for thing in ours(context, self.kind) if thing.tags.get(PART) == self.settings["part"]]

    def find(self, context: Context) -> Any:
        """Gives the one object with our tags; None where there is none.

        Raises
        ------
        StepFailed
            There are two, and the journal does not know one of them: only a person can say which one counts.
        """
        self._let_reads_catch_up(context)
        found = self.find_all(context)
        if not found and self._let_an_earlier_attempt_show(context):
            found = self.find_all(context)
        self._require_owned(found, context)
        if len(found) > 1:
            known = _known(context)
            used = [thing for thing in found if thing.id in known]
            if len(used) == 1:
                return used[0]
            names = ", ".join(thing.id for thing in found)
            raise StepFailed(
                f"{self.step.title!r}: {len(found)} resources have the same meshlab tags: {names}; delete all but one",
                "needs-you",
            )
        return found[0] if found else None

    def _let_reads_catch_up(self, context: Context) -> bool:
        """Waits while AWS may still show what was before our own latest change; says whether it had to.

        What was removed a moment ago nobody builds upon, and what was made a moment ago is not taken for gone.
        """
        made = self.step.id.removeprefix(REMOVE)
        before = made if self.step.intent == "remove" else REMOVE + made
        rows = context.journal.of_step(before) if context.journal else []
        times = [row.time for row in rows if row.kind in SETTLED]
        left = _lag_left(context, times[-1]) if times else 0.0
        if left > 0:
            self._wait(context, left)
            context.connections.aws.look_anew()
        return left > 0

    def _let_an_earlier_attempt_show(self, context: Context) -> bool:
        """Waits while AWS may not show what an attempt before this one has made; says whether there was one.

        That one may have made the object and failed at its next call, or have ended well in the run before. A read that
        has shown it does not bind the next.
        """
        tried: list[Record] = []
        made_at = 0.0
        for row in context.journal.records() if context.journal else []:
            if row.step == self.step.id and row.kind in SETTLED:
                tried.clear()
                made_at = row.time
            elif row.step == self.step.id and row.kind in (Kind.INTENT, Kind.FAILED):
                tried.append(row)
        if len(tried) > 1 and tried[-1].kind is Kind.INTENT:
            made_at = tried[-2].time
        elif not _lag_left(context, made_at):
            return False
        self._wait(context, _lag_left(context, made_at))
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
            # A listing still showed what somebody has just deleted, and the next question knew better.
            self._wait(context, context.target.patience.read_lag)
            context.connections.aws.look_anew()
            return self._look(context)

    def _look(self, context: Context) -> Probe:
        if self.step.intent == "remove":
            return self._to_remove(context)
        thing = self.find(context)
        if thing is None:
            return Absent()
        return Found(self.describe(thing), tuple(self.differences(thing, context)))

    def perform(self, context: Context) -> Result:
        with aws_errors(self.step.title):
            expect_recent(context)
            result = self.make(context, context.connections.aws)
        return result | {"request_id": context.connections.request_ids()}

    def _to_remove(self, context: Context) -> Probe:
        found = self.find_all(context)
        if not found and self._let_reads_catch_up(context):
            found = self.find_all(context)
        if found:
            return Found(self.describe(found[0]))
        return Unclear(f"{_BEGUN}; AWS may not list it yet") if self._begun(context) else Absent()

    def _begun(self, context: Context) -> bool:
        """Whether some run, in whatever life, began to make what this step removes, and nothing says how that ended."""
        made = self.step.id.removeprefix(REMOVE)
        rows = context.journal.records() if context.journal else []
        told = [r for r in rows if r.step == made or (r.step == REMOVE + made and r.kind in SETTLED)]
        return open_intent(told) is not None

    def undo(self, context: Context) -> Result:
        """Removes everything with our tags; what may just have been made is waited for as long as reads may lag."""
        patience = context.target.patience
        until = time.monotonic() + (patience.read_lag if self._begun(context) else 0.0)
        while True:
            begun = time.monotonic()
            with aws_errors(self.step.title):
                found = self._remove_when_free(context)
            if found or begun >= until:
                return {"request_id": context.connections.request_ids()}
            context.say(_BEGUN)
            self._wait(context, patience.poll)

    def _remove_when_free(self, context: Context) -> list[Any]:
        """Waits while something holds it: a load balancer's network interfaces stay for minutes after it is gone."""
        from meshlab.live.aws.errors import AwsError, ErrorKind

        patience = context.target.patience
        said = False
        until = time.monotonic() + patience.deletion
        while True:
            try:
                return self._remove_all(context)
            except AwsError as error:
                if error.kind is not ErrorKind.DEPENDENCY:
                    raise
                if time.monotonic() >= until:
                    held = f"still in use after {patience.deletion:g} s: {error}; delete its dependents and resume"
                    raise StepFailed(f"{self.step.title}: {held}", "needs-you", error.request_id) from None
                if not said:
                    context.say(f"the resource is still in use: {error}")
                said = True
            self._wait(context, patience.poll)

    def _remove_all(self, context: Context, *, sure: bool = False) -> list[Any]:
        """Removes what is shown, and gives it.

        Where rights go by tags, what is gone and still shown is not "not found" but forbidden: it has no tag any more.
        """
        from meshlab.live.aws.errors import AwsError

        found = self.find_all(context)
        self._require_owned(found, context)
        try:
            for thing in found:
                gone(lambda thing=thing: self.remove(thing, context.connections.aws, context))
        except AwsError as error:
            if sure or error.code != "UnauthorizedOperation":
                raise
            self._wait(context, context.target.patience.read_lag)
            self._remove_all(context, sure=True)
        return found

    def only(self, made: Any, context: Context) -> Any:
        """Gives what was just made without a client token, unless another runner has taken over meanwhile.

        The request may have been on its way for long, while that other one looked, saw nothing and made its own. Then
        ours is taken back, once the journal says which one is used.
        """
        try:
            permission.insist()
        except Fenced:
            journal = context.journal
            assert journal is not None
            patience = context.target.patience
            until = time.monotonic() + patience.read_lag + patience.retries
            while not (known := _settled(journal, self.step.id)) and time.monotonic() < until:
                time.sleep(patience.poll)
            if known and known != made.id:
                with permission.given_by(lambda: None), aws_errors(self.step.title):
                    gone(lambda: self.remove(made, context.connections.aws, context))
            raise
        return made

    def describe(self, thing: Any) -> Result:
        return {"id": thing.id}

    def differences(self, thing: Any, context: Context) -> Iterator[Edit]:
        """Gives where the object is not as the plan wants it."""
        yield from ()

    @abstractmethod
    def make(self, context: Context, aws: AwsSession) -> Result:
        """Makes it, or makes it as it should be."""

    def remove(self, thing: Any, aws: AwsSession, context: Context) -> None:
        """Removes it; overridden where there is something to remove."""


def actions(kind: type[AwsLook | AwsOperation], step: Step, *, mending: bool = True) -> set[str]:
    """Gives the IAM actions that a step may call; without `mending` none that only puts right what was changed."""
    making = (*kind.makes, *(kind.mends if mending else ()))
    return {*kind.looks, *(kind.removes if step.intent == "remove" else making)}


def _lag_left(context: Context, since: float) -> float:
    """Gives the seconds for which reads may still show what was before a change at that Unix time."""
    lag = context.target.patience.read_lag
    return max(0.0, min(since + lag - time.time(), lag))


def _settled(journal: Journal, step: str) -> str:
    """Gives the object that a step ended in, in this life of the cluster; "" where it has not ended."""
    ends = [record for record in journal.ever(step) if record.kind in SETTLED]
    return str(ends[-1].data.get("id", "")) if ends else ""


def _known(context: Context) -> set[str]:
    """Gives the objects that steps of this life of the cluster ended in."""
    journal = context.journal
    if journal is None:
        return set()
    life = journal.life()
    return {str(r.data.get("id")) for r in journal.records() if r.life == life and r.kind in SETTLED}


def gone(call: Any) -> None:
    """Calls a removal; what is not there any more needs none."""
    from meshlab.live.aws.errors import AwsError, ErrorKind

    try:
        call()
    except AwsError as error:
        if error.kind is not ErrorKind.NOT_FOUND:
            raise
