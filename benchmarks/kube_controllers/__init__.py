"""Compare simulated node losses and drains with a real kube-controller-manager, kube-scheduler and kubectl."""
