"""The packages for servers: archive, Debian package, image and chart."""

import json
from pathlib import Path

import pytest

from brokers import assert_serves
from packages.image import own_storage
from packages.project import HELM, ROOT, VERSION, put, run
from packages.target import host

DEB = f"carillon_{VERSION}_{host().debian}.deb"


def test_the_archive_has_a_stripped_broker_and_licences(packages: Path, tmp_path: Path) -> None:
    run(
        "tar",
        "--extract",
        "--strip-components=1",
        "--file",
        packages / f"carillon-{VERSION}-{host().triple}.tar.gz",
        cwd=tmp_path,
    )
    assert ".debug_line" not in run("readelf", "--sections", "--wide", tmp_path / "carillon")
    assert "jemalloc/COPYING" in (tmp_path / "THIRD-PARTY-LICENSES.txt").read_text()
    assert_serves(tmp_path / "carillon", tmp_path)


def test_the_debian_package_has_a_broker(packages: Path, tmp_path: Path) -> None:
    run("dpkg-deb", "--extract", packages / DEB, tmp_path)
    assert_serves(tmp_path / "usr/bin/carillon", tmp_path)


def test_the_debian_package_runs_under_systemd(packages: Path) -> None:
    output = run(ROOT / "cluster-tests/systemd/run.sh", env={"CARILLON_DEB": str(packages / DEB)})
    if not output:
        pytest.skip("namespaces: the Debian package under systemd needs root")
    assert "systemctl enable --now carillon" in output


def test_the_image_loads_and_its_binary_runs(packages: Path, tmp_path: Path) -> None:
    archive = packages / f"carillon-{VERSION}-image-{host().debian}.tar"
    if not archive.exists():
        pytest.skip("image-package: built with --without-image; buildah needs root")
    [manifest] = json.loads(run("tar", "--extract", "--to-stdout", "--file", archive, "manifest.json"))
    assert [tag.rpartition("/")[2] for tag in manifest["RepoTags"]] == [f"carillon:{VERSION}"]
    env = own_storage(tmp_path)
    container = run("buildah", "from", "--quiet", f"docker-archive:{archive}", env=env).strip()
    assert (
        run("buildah", "run", "--isolation=chroot", container, "/usr/local/bin/carillon", "--version", env=env)
        == f"carillon {VERSION}\n"
    )


def test_the_packed_chart_renders_like_its_source(packages: Path, tmp_path: Path) -> None:
    if not (packages / "helm").exists():
        pytest.skip("chart-package: built with --without-chart; helm needs micromamba")
    template = ["template", "carillon", "--set=secret.existing=ours,monitoring.enabled=true"]
    packed = run(HELM, *template, packages / f"helm/carillon-{VERSION}.tgz", cwd=tmp_path)
    assert packed == run(HELM, *template, "deploy/helm/carillon")
    assert f"carillon:{VERSION}" in packed


def test_another_chart_includes_the_packed_sidecar(packages: Path, tmp_path: Path) -> None:
    if not (packages / "helm").exists():
        pytest.skip("chart-package: built with --without-chart; helm needs micromamba")
    put(tmp_path / "charts/sidecar.tgz", packages / f"helm/carillon-sidecar-{VERSION}.tgz")
    put(tmp_path / "Chart.yaml", json.dumps({"apiVersion": "v2", "name": "shop", "version": "9.0.0"}))
    put(tmp_path / "templates/pod.yaml", 'initContainers: {{ include "carillon-sidecar.container" . | nindent 2 }}')
    assert f"image: carillon:{VERSION}" in run(HELM, "template", tmp_path)
