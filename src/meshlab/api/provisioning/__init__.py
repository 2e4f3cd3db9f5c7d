"""Provisioning from Python. Start with `plans`, which previews and approves changes; `runs` tracks their execution."""
