"""The properties of an operation that do not depend on its settings."""

from enum import Flag, auto


class Trait(Flag):
    """A property that the planner, a guard or the runner asks about. A subclass inherits its parent's traits."""

    NONE = 0
    RUNS_WITHOUT_STATE = auto()
    """It changes no configuration or data, so the user's own credentials are enough to run it on any cluster."""
    RUNS_WHILE_LOCKED = auto()
    """It may run although Omni has locked the cluster."""
    REPAIRS_ONLY = auto()
    """It is a check that acts only if it fails."""
    CHECKS_ACCOUNT = auto()
    """It checks the AWS or Omni account before anything is created."""
    FREE_ON_AWS = auto()
    """It costs nothing on AWS, so it need not wait for the on-premises machines."""
    PREPARES_MACHINES = auto()
    """It finds or inspects machines, or lets them join Omni."""
    LAUNCHES_MACHINE = auto()
    """It launches an instance, whose image is already installed."""
    APPLIES_REPLICA = auto()
    """It applies the StatefulSet of a chain replica."""
    SCALES_REPLICA = auto()
    """It stops or starts a chain replica."""
    WAITS_FOR_BOOT = auto()
    """It waits for a machine to boot and connect to Omni."""
    WAITS_FOR_CONTROL_PLANE = auto()
    """It needs all control-plane machines, although it does not name them."""
