"""The analysis methods of `Cluster`, one mixin per subject. `api.analyses` combines them; start there."""
