"""The emulator's container runtime, which runs pods as local processes.

Vault containers run a real server, blockchain containers run the `chain` emulator, and all others are
placeholders. Start with `pods.LocalPodRuntime`, then `containers`.
"""
