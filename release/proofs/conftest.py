"""Each proof installs a package in an empty folder outside the checkout, and uses it."""

import os
from pathlib import Path

import pytest

from packages.project import PACKAGES


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--packages", default=PACKAGES, help="the folder that release/run.sh build has made")
    parser.addoption("--static", help="for test_static.py: this binary instead of a packed one")
    parser.addoption("--from-source", action="store_true", help="also prove cargo, which compiles everything anew")


@pytest.fixture
def packages(pytestconfig: pytest.Config) -> Path:
    folder = Path(pytestconfig.getoption("packages")).resolve()
    assert (folder / "SHA256SUMS").exists(), f"{folder} has no packages: run release/run.sh build"
    return folder


@pytest.fixture(autouse=True)
def without_checkout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Variables such as CARILLON_NATIVE would hide a file that a package lacks."""
    for name in list(os.environ):
        if name.startswith("CARILLON_") or name in {"NODE_PATH", "PYTHONPATH"}:
            monkeypatch.delenv(name)
