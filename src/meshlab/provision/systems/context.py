"""What an operation is given: the target, the secrets, the results of the steps before it, and a voice."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, TypeVar

from meshlab.live.target import Target
from meshlab.once import Once
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.ownership import Ownership
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.systems.outcome import Absent, Found, NothingToAsk, Probe, Result, StepFailed

if TYPE_CHECKING:
    from meshlab.provision.state.connections import Connections

T = TypeVar("T")


def _silent(text: str) -> None:
    """Says nothing; where nobody listens."""


@dataclass(frozen=True)
class Context:
    """The world of one operation. `token` is the client token of this attempt; `cluster` names the tag of everything.

    ``say`` tells a watching person what is going on; it goes to the journal, so it must not carry a secret.
    ``absent``, while a plan is compared with what is: the steps whose thing is known not to be there; ``look``
    has the answers that its steps share then.
    """

    target: Target
    cluster: str
    strongbox: Strongbox
    connections: Connections
    journal: Journal | None = None
    results: Mapping[str, Result] = field(default_factory=dict)
    absent: frozenset[str] = frozenset()
    token: str = ""
    say: Callable[[str], None] = _silent
    stop: threading.Event = field(default_factory=threading.Event)
    look: Once | None = None

    @property
    def ownership(self) -> Ownership:
        """The records of what this state created or adopted."""
        return self.shared("ownership", lambda: Ownership(self.strongbox, self.journal))

    def shared(self, question: str, ask: Callable[[], T]) -> T:
        """Gives an answer; while a plan is compared with what is, the one that another step has got."""
        return ask() if self.look is None else self.look.asked(question, ask)

    def result(self, step: str) -> Result:
        """Gives what an earlier step left.

        Raises
        ------
        NothingToAsk
            It has left nothing yet.
        """
        if step not in self.results:
            raise NothingToAsk(step)
        return self.results[step]

    def insist(self, *steps: str) -> None:
        """Ends a look whose subject is known not to be there, so that nobody waits for an answer.

        Raises
        ------
        NothingToAsk
            What one of these steps makes is not there.
        """
        for step in steps:
            if step in self.absent:
                raise NothingToAsk(step)

    def known(self, step: str, key: str) -> Any:
        """Gives one value of an earlier step's result; None where the step or the value is not there yet."""
        return self.results.get(step, {}).get(key)

    def within(self, **changes: Any) -> Context:
        """Gives the same context with some parts replaced."""
        return replace(self, **changes)

    def wait_until(self, look: Callable[[], Probe], deadline_s: float, what: str) -> Result:
        """Looks again and again until it is found; says what is missing whenever that changes.

        Raises
        ------
        StepFailed
            The deadline passed (the last reason is in the text), or the run was stopped.
        """
        deadline = time.monotonic() + deadline_s
        said = ""
        while True:
            probe = look()
            if isinstance(probe, Found) and not probe.differs:
                return probe.result
            if probe.reason and probe.reason != said:
                self.say(probe.reason)
                said = probe.reason
            if time.monotonic() >= deadline:
                hint = f". {probe.hint}" if isinstance(probe, Absent) and probe.hint else ""
                raise StepFailed(
                    f"{what}: timed out after {deadline_s:.0f} s; last status: {probe.reason or 'none'}{hint}"
                )
            if self.stop.wait(self.target.patience.poll):
                raise StepFailed(f"{what}: the run was stopped while waiting", "retry")
