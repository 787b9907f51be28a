"""scripts/check-upgrade, from each release that can form a cluster."""

import pytest
from harness import releases


# The first run compiles the release.
@pytest.mark.long
@pytest.mark.alone
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("release", releases.CLUSTER_LEVELS)
def test_an_upgrade_under_load_loses_nothing(release, run_command, binary):
    run_command("scripts/check-upgrade", "--from", release, "--binary", binary)
