import pytest


@pytest.fixture(scope="session")
def binary(optimized_binary: str) -> str:
    """Also in the long tier."""
    return optimized_binary
