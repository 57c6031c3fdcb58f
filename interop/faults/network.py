"""Machines as network namespaces, and a switch between them that drops and delays packets.

Each machine has one tun device, and this process carries the packets from one to the other. So the kernel needs neither netem nor a
firewall, and no packet can leave. The process must have network and mount namespaces of its own.
"""

import fcntl
import heapq
import itertools
import os
import select
import socket
import struct
import subprocess
import threading
import time

from harness.cluster import NAMES

# The range for tests of networks (RFC 2544). Clients and store are in the namespace of this process.
ADDRESSES = {name: f"198.18.0.{number}" for number, name in enumerate((*NAMES, "clients", "store"), 1)}
MACHINES = {socket.inet_aton(address): name for name, address in ADDRESSES.items()}
PACKET_BYTES = 32_000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


def ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)


def device(name):
    opened = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(opened, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return opened


class Rule:
    """Delays the packets on some lines, or drops them if there is no delay. A line is (from, to)."""

    def __init__(self, lines, delay_seconds=None):
        self.lines = set(lines)
        self.delay_seconds = delay_seconds


class Network:
    def __init__(self):
        self.rules = []
        self.dropped = self.delayed = 0
        os.makedirs("/run/netns", exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "names", "/run/netns"], check=True)
        self.devices = dict.fromkeys(("clients", "store"), device("line"))
        self.configure("", "clients", "store")
        for name in NAMES:
            ip(f"netns add {name}")
            self.devices[name] = device("new")
            ip(f"link set new netns {name} name line")
            self.configure(f"-netns {name}", name)
        threading.Thread(target=self.switch, daemon=True).start()

    @staticmethod
    def configure(where, *machines):
        for machine in machines:
            ip(f"{where} address add {ADDRESSES[machine]}/24 dev line")
        ip(f"{where} link set lo up")
        ip(f"{where} link set line mtu {PACKET_BYTES} up")

    def switch(self):
        devices, waiting, order = list(set(self.devices.values())), [], itertools.count()
        while True:
            pause = max(0, waiting[0][0] - time.monotonic()) if waiting else None
            for ready in select.select(devices, [], [], pause)[0]:
                packet = os.read(ready, PACKET_BYTES)
                line = MACHINES.get(packet[12:16]), MACHINES.get(packet[16:20])
                delays = [rule.delay_seconds for rule in tuple(self.rules) if line in rule.lines]
                if None in delays:
                    self.dropped += 1
                elif None not in line:
                    self.delayed += bool(delays)
                    heapq.heappush(waiting, (time.monotonic() + sum(delays), next(order), line[1], packet))
            while waiting and waiting[0][0] <= time.monotonic():
                _, _, to, packet = heapq.heappop(waiting)
                os.write(self.devices[to], packet)
