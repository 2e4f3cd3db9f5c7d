"""The registry of known vendor changes, grouped by product."""

from meshlab.review.upgrade import etcd, kubernetes, omni, talos, vaults
from meshlab.review.upgrade.interface import VendorChange

CHANGES: tuple[VendorChange, ...] = (
    *omni.CHANGES,
    *talos.CHANGES,
    *kubernetes.CHANGES,
    *etcd.CHANGES,
    *vaults.CHANGES,
)
