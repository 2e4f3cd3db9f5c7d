"""The registry of systems, in bring-up order. To add a system, create its package and list it here."""

from meshlab.provision.systems.aws.system import SYSTEM as aws
from meshlab.provision.systems.chains.system import SYSTEM as chains
from meshlab.provision.systems.interface import System
from meshlab.provision.systems.kubernetes.system import SYSTEM as kubernetes
from meshlab.provision.systems.omni.system import SYSTEM as omni
from meshlab.provision.systems.prometheus.verification import SYSTEM as prometheus
from meshlab.provision.systems.secret_store.system import SYSTEM as secret_store
from meshlab.provision.systems.talos.system import SYSTEM as talos
from meshlab.provision.systems.vault.system import SYSTEM as vault

SYSTEMS: tuple[System, ...] = (aws, secret_store, talos, omni, kubernetes, vault, chains, prometheus)
