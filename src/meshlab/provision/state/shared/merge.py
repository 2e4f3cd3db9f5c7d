"""Decide between a local copy of the state and the version in its bucket. The two are never combined."""

from collections.abc import Mapping
from enum import Enum, auto

from meshlab.provision.state.revision import Revision, list_owners
from meshlab.provision.state.secret_store import REVISION_ENTRY


class Merge(Enum):
    """The action for a downloaded version of the state."""

    KEEP = auto()
    """This copy has all of it. The next upload delivers what the bucket lacks."""
    TAKE = auto()
    """It replaces this copy."""
    OLD_VERSION = auto()
    """The bucket went back in time. Only `meshlab share` continues, by uploading this copy."""
    DIVERGED = auto()
    """Each has changes that the other lacks. Only `meshlab share --discard-local` continues."""


def decide_merge(local: Revision, remote: Revision, base: Revision, *, ran_offline: bool) -> Merge:
    """Compare two revisions of one cluster's state.

    Parameters
    ----------
    base
        The revision that this copy last downloaded or uploaded.
    ran_offline
        Whether this copy has changed the cluster without the bucket since. Any other change that it did not upload
        either has its intent in the bucket or never began, so nothing is lost with it.
    """
    copy_has_remote = local.includes(remote)
    bucket_has_base = remote.includes(base)
    bucket_lacks_offline_run = ran_offline and not remote.includes(local)
    return _CASES[copy_has_remote, bucket_has_base, bucket_lacks_offline_run]


_CASES = {
    # (copy_has_remote, bucket_has_base, bucket_lacks_offline_run)
    (True, True, False): Merge.KEEP,  # equal, or an upload failed
    (True, True, True): Merge.KEEP,  # the bucket is unchanged since the offline run
    (True, False, False): Merge.OLD_VERSION,
    (True, False, True): Merge.OLD_VERSION,
    (False, True, False): Merge.TAKE,  # a colleague has continued
    (False, True, True): Merge.DIVERGED,  # a colleague has continued without the offline run
    (False, False, False): Merge.DIVERGED,  # a colleague has continued from an old version
    (False, False, True): Merge.DIVERGED,
}


def is_same_cluster(ours: Mapping[str, bytes], theirs: Mapping[str, bytes]) -> bool:
    """Return whether the entries of two secret stores belong to one cluster. Its name proves nothing.

    The owner ids decide, because release 0.4.0 could merge the histories of two clusters. Before the first resource
    there is no owner id, and a common writer decides. A copy without secrets belongs to no cluster yet.
    """
    if all(name.startswith(".") for name in ours):
        return True
    our_owners, their_owners = list_owners(ours), list_owners(theirs)
    if our_owners and their_owners:
        return bool(our_owners & their_owners)
    local, remote = (Revision.parse(entries.get(REVISION_ENTRY, "")) for entries in (ours, theirs))
    return bool(local.history.keys() & remote.history.keys())
