"""Deploy, initialise, configure and maintain Vault or OpenBao.

Start with `steps` for the bring-up plan and `operations` for init and unseal.
"""
