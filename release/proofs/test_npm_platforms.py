"""The packages for npm on a pretended Alpine and macOS, from files and from a registry."""

import json
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from shutil import copytree, ignore_patterns, rmtree
from threading import Thread

import pytest

from brokers import APPS, assert_serves
from packages.project import VERSION, ReleaseError, put, run
from packages.target import host


@pytest.fixture
def registry(packages: Path, tmp_path: Path) -> Iterator[str]:
    """The URL of a registry with the packages to publish."""
    folder = copytree(packages / "npm/registry", tmp_path / "registry")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(folder))) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        for file in list(folder.iterdir()):
            manifest = json.loads(run("tar", "--extract", "--to-stdout", "--file", file, "package/package.json"))
            manifest["dist"] = {"tarball": f"{url}/{file.name}"}
            put(folder / manifest["name"], json.dumps({"name": manifest["name"], "versions": {VERSION: manifest}}))
        Thread(target=server.serve_forever).start()
        yield url
        server.shutdown()


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name, value in {"cache": str(tmp_path / "cache"), "audit": "false", "update_notifier": "false"}.items():
        monkeypatch.setenv(f"npm_config_{name}", value)
    put(tmp_path / "project/package.json", "{}")
    put(tmp_path / "project/embedded.mjs", APPS / "embedded.mjs")
    return tmp_path / "project"


@pytest.fixture(params=["files", "registry"])
def source(request: pytest.FixtureRequest, packages: Path, project: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The arguments of npm install."""
    if request.param == "registry":
        monkeypatch.setenv("npm_config_registry", request.getfixturevalue("registry"))
        return ["carillon"]
    monkeypatch.setenv("npm_config_offline", "true")
    return [f"./{file.relative_to(project)}" for file in copytree(packages / "npm", project / "packages/npm").glob("*.tgz")]


def pretend(monkeypatch: pytest.MonkeyPatch, system: str, processor: str) -> None:
    """npm's --os and --cpu are not enough: it checks required packages against the process."""
    monkeypatch.setenv("NODE_OPTIONS", f'--require "{APPS / "pretend.cjs"}"')
    monkeypatch.setenv("PRETEND", f"{system}-{processor}")
    monkeypatch.setenv("npm_config_libc", "musl")


def install_elsewhere(project: Path) -> Path:
    """Runs npm ci as in an image: in another folder, with an empty cache."""
    copy = copytree(project, project.parent / "image/app", ignore=ignore_patterns("node_modules"))
    rmtree(project)
    rmtree(project.parent / "cache")
    run("npm", "ci", cwd=copy)
    return copy


def test_a_project_from_debian_runs_on_alpine(source: list[str], project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run("npm", "install", *source, cwd=project)
    assert json.loads((project / "package-lock.json").read_text())["packages"][f"node_modules/{host().npm_package}"]["optional"]

    pretend(monkeypatch, "linux", host().npm)
    image = install_elsewhere(project)
    assert_serves(image / "node_modules/.bin/carillon", image)
    with pytest.raises(ReleaseError, match=r"(?s)needs glibc, and this system has musl.*npx carillon"):
        run("node", "embedded.mjs", cwd=image)


def test_a_project_from_macos_runs_on_alpine(source: list[str], project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pretend(monkeypatch, "darwin", "arm64")
    run("npm", "install", *source, cwd=project)
    run("npm", "ci", cwd=project)
    assert not (project / "node_modules" / host().npm_package).exists()
    with pytest.raises(ReleaseError, match=r"(?s)code 69:.*no broker for darwin-arm64.*npm install git\+"):
        run("npx", "--offline", "carillon", "--version", cwd=project)

    pretend(monkeypatch, "linux", host().npm)
    assert run("npx", "--offline", "carillon", "--version", cwd=install_elsewhere(project)) == f"carillon {VERSION}\n"
