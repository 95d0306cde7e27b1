"""The packages for npm, from files and from a git address."""

import json
import secrets
from contextlib import ExitStack
from pathlib import Path

import pytest

from brokers import ANY_PORTS, APPS, REPOSITORY, assert_serves, started
from launcher import reserved_ports
from packages.project import CLIENT, VERSION, ReleaseError, put, run
from packages.target import host


def install(project: Path, *words: str | Path) -> None:
    run("npm", "install", "--no-audit", "--no-fund", *words, cwd=project)


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """A Socket.IO application without Carillon."""
    pinned = json.loads((CLIENT / "package.json").read_text())["devDependencies"]
    put(tmp_path / "package.json", "{}")
    install(
        tmp_path,
        "--prefer-offline",
        *(f"{name}@{pinned[name]}" for name in ["socket.io", "socket.io-client", "@socket.io/redis-adapter"]),
    )
    for app in APPS.glob("*.mjs"):
        put(tmp_path / app.name, app)
    return tmp_path


def assert_works(project: Path) -> None:
    assert_serves(project / "node_modules/.bin/carillon", project)
    assert run("node", "embedded.mjs", cwd=project) == "hello\n"
    put(project / "secret", secrets.token_hex(32), 0o600)
    with reserved_ports() as ports, ExitStack() as stack:
        peers = [f"127.0.0.1:{port}" for port in ports[:3]]
        command = ["npx", "--offline", "carillon", *ANY_PORTS, f"--peers={','.join(peers)}", "--cluster-secret-file=secret"]
        words = []
        for name, peer in zip("abc", peers, strict=True):
            node = stack.enter_context(
                started(*command, f"--name={name}", f"--data-dir={name}", f"--peer-addr={peer}", cwd=project)
            )
            words.append({"url": node.urls[0], "console": node.console, "group": node.process.pid})
        assert json.loads(run("node", "failover.mjs", json.dumps(words), cwd=project)) == list(range(200))


def test_packed_files_survive_a_killed_node(packages: Path, project: Path) -> None:
    install(project, "--offline", *packages.glob("npm/*.tgz"))
    assert_works(project)
    assert "](../" not in (project / "node_modules/carillon/README.md").read_text()
    with reserved_ports() as ports:
        flags = [f"--client-port={ports[0]}", f"--peer-port={ports[0]}", f"--admin-port={ports[3]}"]
        with started("npx", "--offline", "carillon", "dev", "--nodes=3", *flags, cwd=project) as cluster:
            assert len(cluster.urls) == 3


def test_a_git_address_survives_a_killed_node(packages: Path, project: Path) -> None:
    install(project, "--prefer-offline", f"git+{REPOSITORY}#{run('git', 'rev-parse', 'HEAD').strip()}")
    # The package has a complete workspace, and would compile it.
    run(
        "cargo",
        "metadata",
        "--locked",
        "--format-version=1",
        "--filter-platform",
        host().triple,
        cwd=project / "node_modules/carillon",
    )
    node = run("node", "--print", "process.execPath").strip()
    with pytest.raises(ReleaseError, match=r"code 69:\n.*cargo is not on the PATH"):
        run(node, "node_modules/.bin/carillon", cwd=project, env={"PATH": str(project), "XDG_CACHE_HOME": str(project)})
    install(project, "--offline", packages / f"npm/registry/{host().npm_package}-{VERSION}.tgz")
    assert_works(project)
