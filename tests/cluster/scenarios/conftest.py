import pytest


@pytest.fixture(scope="session")
def binary(optimized_binary: str) -> str:
    """Debug builds of several brokers would take most of the CPU time of the default tier."""
    return optimized_binary
