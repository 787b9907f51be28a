import pytest


@pytest.fixture(scope="session")
def binary(binary: str, optimized_binary: str, pytestconfig: pytest.Config) -> str:
    """Debug builds of several brokers would take most of the CPU time of the default tier. Both builds have all assertions."""
    return binary if pytestconfig.option.long else optimized_binary
