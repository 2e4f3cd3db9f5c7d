"""The error for a broken network path to a machine."""

from meshlab.base.errors import LiveError


class NoRouteError(LiveError):
    """An intermediary such as a jump host or Omni is unusable, so the machine's state is unknown."""
