"""Makes all packages of a release, with checksums. Uploads nothing."""

import os
import shutil
import sys
from argparse import ArgumentParser, Namespace
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

from . import archive, debian, image, manifests, npm, wheel
from .broker import compile_for, prepare
from .project import HELM, PACKAGES, VERSION, ReleaseError, put, run
from .target import TARGETS, host


def arguments() -> Namespace:
    parser = ArgumentParser(prog="release/run.sh build", description=__doc__)
    parser.add_argument("--out", type=Path, default=PACKAGES, help="a new folder (default: target/packages)")
    parser.add_argument("--target", choices=TARGETS, action="append", default=[], help="also cross-compile for this platform")
    parser.add_argument("--binary", type=Path, help="use this binary for this machine's platform, and do not compile")
    parser.add_argument("--static", type=Path, help="with --binary: the binary that release/static.sh has made")
    parser.add_argument("--native", type=Path, help="with --binary: the module for Node.js, libcarillon_node.so")
    parser.add_argument("--maintainer", default="Carillon <carillon@example.invalid>", help="of the Debian package")
    parser.add_argument("--without-image", action="store_true", help="for machines on which buildah cannot run")
    parser.add_argument("--without-chart", action="store_true", help="for machines without micromamba, which installs helm")
    given = parser.parse_args()
    if not (given.binary is None) == (given.static is None) == (given.native is None):
        parser.error("give all of --binary, --static and --native, or none")
    if given.out.exists():
        parser.error(f"{given.out} exists: remove it, or choose another --out")
    return given


def build(given: Namespace, work: Path, out: Path) -> None:
    targets = list(dict.fromkeys([host(), *(TARGETS[triple] for triple in given.target)]))
    binary, static, native = (given.binary, given.static, given.native) if given.binary else compile_for(host())
    own = prepare(host(), binary, static, native, work / "host")
    for program in own.binary, own.static:
        if (found := run(program, "--version").strip()) != f"carillon {VERSION}":
            raise ReleaseError(f"the binary {program.name} is {found}, and Cargo.toml has {VERSION}: compile it again")
    # Compression takes most of the time.
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        jobs = []
        for target in targets:
            stage = work / target.triple
            broker = own if target == host() else prepare(target, *compile_for(target), stage)
            put(out / f"carillon-{VERSION}-{target.triple}.cdx.json", broker.notices / "sbom.cdx.json")
            jobs += [
                pool.submit(npm.pack_broker, broker, stage / "npm", out),
                pool.submit(archive.pack, broker, stage / "archive", out),
                pool.submit(debian.pack, broker, own.binary, given.maintainer, stage / "debian", out),
                pool.submit(wheel.pack, broker, stage / "wheel", out),
            ]
        jobs.append(pool.submit(npm.pack_client, targets, work / "client", out))
        if not given.without_image:
            jobs.append(pool.submit(image.pack, own, work / "image", out))
        if not given.without_chart:
            run(HELM, "package", "deploy/helm/carillon", "deploy/helm/carillon-sidecar", "--destination", out / "helm")
        for job in jobs:
            job.result()
    files = sorted(path.relative_to(out) for path in out.rglob("*") if path.is_file())
    put(out / "SHA256SUMS", run("sha256sum", *files, cwd=out))
    for path in files:
        print(f"{(out / path).stat().st_size / 1e6:6.2f} MB  {given.out / path}")


def main() -> None:
    given = arguments()
    manifests.check()
    # The modes of folders become part of the packages.
    os.umask(0o022)
    with TemporaryDirectory(prefix="carillon-release-") as work:
        # A failed build leaves no folder that looks like a release.
        out = Path(work, "out")
        out.mkdir()
        build(given, Path(work), out)
        shutil.move(out, given.out)


try:
    main()
except ReleaseError as error:
    sys.exit(f"release: {error}")
