"""The container image, as an archive for `docker load`. It takes its C library from this machine."""

from pathlib import Path

from .broker import Broker
from .project import ROOT, VERSION, put, run


def own_storage(folder: Path) -> dict[str, str]:
    """Variables that keep buildah away from the user's images."""
    put(folder / "storage.conf", f'[storage]\ndriver = "vfs"\ngraphroot = "{folder}/images"\nrunroot = "{folder}/run"\n')
    return {"CONTAINERS_STORAGE_CONF": str(folder / "storage.conf"), "STORAGE_DRIVER": "vfs"}


def pack(broker: Broker, stage: Path, out: Path) -> None:
    env = own_storage(stage)
    # Docker's full form of carillon:VERSION.
    name = f"docker.io/library/carillon:{VERSION}"
    run(ROOT / "deploy/image/build-without-docker.sh", broker.binary, name, broker.notices, env=env)
    archive = f"docker-archive:carillon-{VERSION}-image-{broker.target.debian}.tar"
    run("buildah", "push", name, archive, cwd=out, env=env)
