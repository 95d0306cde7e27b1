"""Runs a node and a sidecar in a root without a C library. test_static.py starts this in a new network namespace."""

import socket
import struct
import sys
from pathlib import Path
from threading import Thread

from brokers import assert_sidecar_serves, started
from packages.project import put, run

NODE = "127.0.0.7"
# broker.shop.test, type A, class IN.
KNOWN_QUESTION = b"\x06broker\x04shop\x04test\x00\x00\x01\x00\x01"


def serve_dns(server: socket.socket) -> None:
    """Answers one question, and has no records for the others (RFC 1035, section 4.1)."""
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        is_known = question == KNOWN_QUESTION
        header = query[:2] + struct.pack("!5H", 0x8180, 1, is_known, 0, 0)
        record = struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(NODE)
        server.sendto(header + question + (record if is_known else b""), client)


def main(root: Path) -> None:
    run("ip", "link", "set", "lo", "up")
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("127.0.0.1", 53))
    Thread(target=serve_dns, args=[server], daemon=True).start()
    put(root / "etc/resolv.conf", "nameserver 127.0.0.1\nsearch other.test shop.test\noptions ndots:5\n")
    put(root / "etc/hosts", f"{NODE} listed\n")

    carillon = ["unshare", f"--root={root}", "/carillon"]
    with started(*carillon, f"--client-addr={NODE}:6379", cwd=root):
        for name in ["listed", "broker.shop.test", "broker"]:
            assert run(*carillon, "pub", f"--server={name}:6379", "news", "hello") == "0\n"
        assert_sidecar_serves(*carillon, to="broker:6379", cwd=root)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
