"""Settings of a Raft member, covering the behaviour of both etcd-io/raft and hashicorp/raft."""

from dataclasses import dataclass

from meshlab.simulate.raft.messages import INFINITE_BYTES


@dataclass(frozen=True, slots=True)
class RaftSettings:
    """A member's settings. Times are in ticks and sizes in bytes.

    Parameters
    ----------
    election, heartbeat
        The minimum election timeout and the heartbeat interval.
    prevote
        Hold a pre-vote before each election (Raft thesis 9.6).
    check_quorum
        A leader without an active quorum steps down, and voters ignore candidates while they have an active leader
        (Raft thesis 6.2).
    answers_stale
        Reply to a stale leader with the current term (Raft paper 5.1). etcd-io/raft does this only with `prevote` or
        `check_quorum`, and otherwise relies on vote requests to spread the term.
    refuses_while_led
        Explicitly reject candidates while a leader is known, however old the last contact, as hashicorp/raft does.
        This replaces the lease of `check_quorum`.
    step_down_on_removal
        A leader steps down immediately when it is removed or demoted to learner.
    max_committed
        The maximum size of entries being applied at once; 0 means `max_message`.
    """

    election: int = 10
    heartbeat: int = 1
    prevote: bool = False
    check_quorum: bool = False
    lease_reads: bool = False
    """Whether reads rely on the leader's lease, so that a follower must not forget its leader."""
    max_message: int = INFINITE_BYTES
    max_committed: int = 0
    max_inflight: int = 2**31 - 1
    """The limit on unacknowledged append messages per follower."""
    asynchronous: bool = False
    """Whether storage work goes to append and apply threads as messages, so that writes can overlap."""
    checks_changes: bool = True
    """Whether the leader ignores a membership change that conflicts with a pending one or the joint phase."""
    answers_stale: bool = False
    refuses_while_led: bool = False
    step_down_on_removal: bool = False

    def __post_init__(self) -> None:
        if self.heartbeat <= 0 or self.election <= self.heartbeat:
            raise ValueError(
                f"the election timeout ({self.election} ticks) must be longer than the heartbeat interval "
                f"({self.heartbeat} ticks, at least 1)"
            )
        if self.max_inflight <= 0:
            raise ValueError(f"max_inflight must be at least 1, got {self.max_inflight}")
        if self.lease_reads and not self.check_quorum:
            raise ValueError("lease-based reads require check_quorum")
