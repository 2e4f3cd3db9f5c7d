"""The way from today's cluster to a chosen design, and its price. Start with `move.plan_move`."""
