"""Apply the advice of `rightsize` to a real Kubernetes control plane."""
