"""Rules about disks: what is on them, how quick they are, how long they last."""
