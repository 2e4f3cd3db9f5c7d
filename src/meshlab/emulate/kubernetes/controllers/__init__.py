"""The control loops of kube-controller-manager and kube-scheduler.

Start with ``base`` for the reconcile loop and ``managers`` for the list of controllers.
"""
