"""Forwards Ethernet frames between ports of the playground's switch, each after a fixed delay.

Usage: delay-line.py MILLISECONDS PORT=MAC...
Prints "ready" when it listens, and ends when its standard input is closed. It is written in Python because Node.js
has no packet sockets.
"""
import collections
import select
import socket
import sys
import time

ETH_P_ALL, SOL_PACKET, PACKET_VNET_HDR, PACKET_IGNORE_OUTGOING, SO_RCVBUFFORCE = 3, 263, 15, 23, 33
# A veth pair carries frames of up to 64 kB without checksums. This header in front of each frame says so.
HEADER = 10


def listen(name):
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
    # A dropped frame would cost a TCP retransmission, which takes far longer than the delay.
    port.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 32 << 20)
    port.bind((name, ETH_P_ALL))
    return port


def main(milliseconds, *pairs):
    delay = float(milliseconds) / 1000
    by_mac = {bytes.fromhex(mac.replace(":", "")): listen(name) for name, mac in (pair.split("=") for pair in pairs)}
    ports = list(by_mac.values())
    queue = collections.deque()
    print("ready", flush=True)
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select([sys.stdin, *ports], [], [], timeout)[0]:
            if source is sys.stdin:
                return
            frame = source.recv(1 << 17)
            mac, due = frame[HEADER : HEADER + 6], time.monotonic() + delay
            if mac in by_mac:
                queue.append((due, by_mac[mac], frame))
            elif mac[0] & 1:  # broadcast or multicast
                queue.extend((due, port, frame) for port in ports if port is not source)
        while queue and queue[0][0] <= time.monotonic():
            _, port, frame = queue.popleft()
            port.send(frame)


main(*sys.argv[1:])
