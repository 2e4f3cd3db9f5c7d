"""Which machines can connect to each other, and how each site reaches the internet."""
