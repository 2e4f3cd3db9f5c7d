"""Who may do what in the emulated cloud: policies, what each call asks of them, and who has which."""
