"""What-if changes of growth, traffic, inter-site latency and worker count."""

from meshlab.capacity.whatif.change import Change, apply_change

__all__ = ["Change", "apply_change"]
