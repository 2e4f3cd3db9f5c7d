"""The exception for failed Talos API calls."""

from meshlab.base.errors import LiveError


class TalosError(LiveError):
    """A call to the Talos API failed.

    Attributes
    ----------
    code
        The gRPC status name, such as ``FAILED_PRECONDITION``. See also `outcome_unknown`.
    message
        The error message from Talos.
    node
        The target machine, as passed by the caller.
    unresponsive
        Whether the call timed out, as with a powered-off machine. False for a refused connection.
    certificate_rejected
        Whether either side rejected the other's certificate.
    """

    def __init__(
        self,
        code: str,
        message: str,
        node: str,
        method: str = "",
        *,
        unresponsive: bool = False,
        certificate_rejected: bool = False,
    ) -> None:
        call = f"{method}: " if method else ""
        super().__init__(f"{node}: {call}{message} ({code})")
        self.code = code
        self.message = message
        self.node = node
        self.method = method
        self.unresponsive = unresponsive
        self.certificate_rejected = certificate_rejected

    @property
    def outcome_unknown(self) -> bool:
        """Whether the call may have had its effect although it failed here."""
        return self.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "INTERNAL", "CANCELLED")
