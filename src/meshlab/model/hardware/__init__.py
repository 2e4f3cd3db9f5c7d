"""What machines provide: instance sizes, disks, and the volumes on them."""
