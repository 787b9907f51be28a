"""Builds the Dockerfile's last stage without a registry: images.py FOLDER TOOLS TAG=CORELOG,PERF... It needs root.

A Debian root from debootstrap stands in for debian:bookworm-slim, and existing binaries for the stage that compiles them.
"""

import pathlib
import subprocess
import sys

CHECKOUT = pathlib.Path(__file__).resolve().parents[2]


def main(folder, tools, *images):
    def buildah(*arguments):
        command = ["buildah", f"--root={folder}/storage", f"--runroot={folder}/run", "--storage-driver=vfs", *arguments]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    def save(name):
        buildah("push", "--quiet", name, f"docker-archive:{folder}/{name.replace(':', '-')}.tar:{name}")

    base = buildah("from", "scratch")
    buildah("add", base, f"{tools}/root.tar", "/")
    buildah("config", "--env=PATH=/usr/local/bin:/usr/sbin:/usr/bin", "--cmd=sleep infinity", base)
    buildah("commit", "--quiet", "--rm", base, "docker.io/library/debian:bookworm-slim")
    buildah("tag", "debian:bookworm-slim", "pause:test")
    save("pause:test")
    for image in images:
        tag, binaries = image.split("=")
        (out := pathlib.Path(folder, tag, "out")).mkdir(parents=True)
        for name, binary in zip(("corelog", "corelog-perf"), binaries.split(","), strict=True):
            subprocess.run(["strip", "-o", out / name, binary], check=True)
        options = ("--quiet", "--pull-never", "--isolation=chroot", f"--build-context=build={out.parent}", f"--tag=corelog:{tag}")
        buildah("bud", *options, f"--file={CHECKOUT}/packaging/container/Dockerfile", str(CHECKOUT))
        save(f"corelog:{tag}")


if __name__ == "__main__":
    main(*sys.argv[1:])
