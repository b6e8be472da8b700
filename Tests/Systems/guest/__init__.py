"""The virtual machine of Tests/Systems/kernel. machine.py runs on the host, and all other modules in the guest."""
