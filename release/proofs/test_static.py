"""The static binary, in a root without a C library."""

import sys
from pathlib import Path

import pytest

from packages.project import ROOT, VERSION, ReleaseError, put, run
from packages.target import host

OWN_NETWORK = ["unshare", "--map-root-user", "--net"]


@pytest.fixture
def root(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """A folder with only the binary: that of --static, or that of the package for npm."""
    try:
        run(*OWN_NETWORK, "true")
    except ReleaseError:
        pytest.skip("namespaces: a root without a C library needs a user namespace")
    if binary := request.config.getoption("static"):
        put(tmp_path / "carillon", Path(binary), 0o755)
    else:
        package = request.getfixturevalue("packages") / f"npm/registry/{host().npm_package}-{VERSION}.tgz"
        run("tar", "--extract", "--strip-components=1", "--file", package, "package/carillon", cwd=tmp_path)
    return tmp_path


def assert_resolves_names(root: Path) -> None:
    modules = f"{ROOT}/release:{ROOT}/cluster-tests/python"
    run(*OWN_NETWORK, sys.executable, Path(__file__).with_name("bare_root.py"), root, env={"PYTHONPATH": modules})


def test_names_resolve_without_libc_or_nsswitch(root: Path) -> None:
    assert_resolves_names(root)


def test_the_modules_of_the_host_are_not_loaded(root: Path) -> None:
    put(root / "etc/nsswitch.conf", "hosts: files mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns myhostname\n")
    # This module ends the process that loads it.
    put(root / "lib/module.c", "__attribute__((constructor)) static void crash(void) { __builtin_trap(); }")
    run("cc", "-shared", "-nostdlib", "-o", "libnss_mdns4_minimal.so.2", "module.c", cwd=root / "lib")
    assert_resolves_names(root)
