"""Review rules for pod placement, disruption budgets and spare capacity."""
