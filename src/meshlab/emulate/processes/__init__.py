"""Child processes of the emulator. Start with `processes`, which manages them, and `binaries`, which locates them."""
