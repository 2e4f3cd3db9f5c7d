"""The kinds of data that an operation can destroy."""

from enum import Enum, auto


class Destroys(Enum):
    """The most that an operation can destroy. The data guard lists what is on a machine for the last three."""

    NOTHING = auto()
    """Nothing that a later plan or a controller could not create again."""
    POD_SCRATCH = auto()
    """The memory and emptyDir volumes of the pods that it stops."""
    KEYS = auto()
    """The key or credential that the step's title names."""
    OBJECTS = auto()
    """The Kubernetes objects that the step's title names, which meshlab owns. A claim's volume can go with it."""
    CHAIN_DATA = auto()
    """The files in the claims that the step's title names. The plan lists them, and the step checks for consent."""
    RAFT_MEMBER = auto()
    """One member of etcd. The quorum guard protects the group."""
    LATER_WRITES = auto()
    """Everything that was written to etcd or Vault after the snapshot that it restores."""
    INSTALL_DISK = auto()
    """The contents of a new machine's install disk. The disk guard asks for consent."""
    EPHEMERAL = auto()
    """A machine's EPHEMERAL volume."""
    SYSTEM_VOLUMES = auto()
    """STATE and EPHEMERAL, and the encrypted volumes whose key goes with them."""
    MACHINE = auto()
    """All data on a machine, which is deleted or leaves the cluster."""


LASTING_LOSSES = {
    Destroys.CHAIN_DATA: "It erases chain data on {}.",
    Destroys.RAFT_MEMBER: "It removes {} from etcd, which loses that member and its copy of the data.",
    Destroys.LATER_WRITES: "It erases everything written after the snapshot.",
    Destroys.EPHEMERAL: "It erases the EPHEMERAL volume of {}.",
    Destroys.SYSTEM_VOLUMES: "It erases the STATE and EPHEMERAL volumes of {}.",
    Destroys.MACHINE: "The cluster loses {} and any data that is still on it.",
}
"""The kinds that make every step irreversible, each with the warning for a step that lists nothing to erase.

With another kind, only a step that erases something is irreversible.
"""
