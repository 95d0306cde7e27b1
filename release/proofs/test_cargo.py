"""Cargo with a git address. These proofs compile everything anew."""

import re
from pathlib import Path

import pytest

from brokers import APPS, REPOSITORY, assert_serves
from packages.project import COMPILER_SECONDS_MAX, ROOT, VERSION, put, run

pytestmark = pytest.mark.skipif(
    "not config.getoption('from_source')", reason="cargo-packages: run release/run.sh prove --from-source"
)


@pytest.fixture
def program(tmp_path: Path) -> Path:
    """A program with the dependencies of the install page."""
    run("cargo", "init", "--name=program", "--vcs=none", cwd=tmp_path)
    [lines] = re.findall(r"```toml\n(.*?)```", (ROOT / "docs/INSTALL.md").read_text(), re.DOTALL)
    manifest = tmp_path / "Cargo.toml"
    put(manifest, manifest.read_text().replace("[dependencies]\n", lines.replace("REPOSITORY", REPOSITORY)))
    put(tmp_path / "src/main.rs", APPS / "embedded.rs")
    return tmp_path


def test_cargo_installs_the_broker(tmp_path: Path) -> None:
    install = ["cargo", "install", "--locked", "--profile=dist", "--git", REPOSITORY]
    run(*install, "--root=.", "carillon", cwd=tmp_path, seconds=COMPILER_SECONDS_MAX)
    assert_serves(tmp_path / "bin/carillon", tmp_path)


def test_npx_compiles_the_broker_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    put(tmp_path / "package.json", "{}")
    run("npm", "install", "--no-audit", f"git+{REPOSITORY}#{run('git', 'rev-parse', 'HEAD').strip()}", cwd=tmp_path)
    assert run("npx", "--offline", "carillon", "--version", cwd=tmp_path, seconds=COMPILER_SECONDS_MAX) == f"carillon {VERSION}\n"
    run("npm", "ci", "--no-audit", cwd=tmp_path)
    # A second build would fail.
    monkeypatch.setenv("RUSTC", "false")
    assert_serves(tmp_path / "node_modules/.bin/carillon", tmp_path)


def test_a_program_gets_the_tested_openraft(program: Path) -> None:
    tested, resolved = (run("cargo", "tree", "--invert=openraft", "--depth=0", cwd=folder) for folder in [ROOT, program])
    assert resolved == tested


def test_a_program_contains_broker_and_client(program: Path) -> None:
    assert run("cargo", "run", cwd=program, seconds=COMPILER_SECONDS_MAX) == "hello\n"
