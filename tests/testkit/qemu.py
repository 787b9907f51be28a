"""How the tests' guests are emulated."""

# With a thread for each CPU, QEMU 7.2 can run a breakpoint that the guest's kernel has already removed while it patched its own code.
# The kernel then panics with "Oops: int3".
EMULATION = ("-accel", "tcg,thread=single")
