"""Instance sizes, disks and the layout of volumes."""
