"""Forwards Ethernet frames between ports of the playground's switch, each after a fixed delay.

Usage: delay-line.py MILLISECONDS PORT=MAC...
A port may be named several times, once for each MAC address behind it. Prints "ready" when it listens. After the
byte "h" on its standard input, it holds all frames back until the next byte. It ends when that input is closed.
It is written in Python because Node.js has no packet sockets.
"""
import collections
import os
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
    pairs = [pair.split("=") for pair in pairs]
    by_name = {name: listen(name) for name in dict(pairs)}
    by_mac = {bytes.fromhex(mac.replace(":", "")): by_name[name] for name, mac in pairs}
    ports = list(by_name.values())
    queue = collections.deque()
    holds = False
    print("ready", flush=True)
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue and not holds else None
        for source in select.select([sys.stdin, *ports], [], [], timeout)[0]:
            if source is sys.stdin:
                orders = os.read(sys.stdin.fileno(), 64)
                if not orders:
                    return
                holds = orders.endswith(b"h")
                continue
            frame = source.recv(1 << 17)
            mac, due = frame[HEADER : HEADER + 6], time.monotonic() + delay
            if mac in by_mac:
                if by_mac[mac] is not source:
                    queue.append((due, by_mac[mac], frame))
            elif mac[0] & 1:  # broadcast or multicast
                queue.extend((due, port, frame) for port in ports if port is not source)
        while not holds and queue and queue[0][0] <= time.monotonic():
            _, port, frame = queue.popleft()
            port.send(frame)


main(*sys.argv[1:])
