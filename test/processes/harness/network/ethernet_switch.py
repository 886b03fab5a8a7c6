"""An Ethernet switch between TAP devices that can block, delay and drop frames.

Kernels do not always have netem, and this needs nothing but TAP. Usage: ethernet_switch.py DEVICE...
Each JSON line on stdin replaces all rules. The switch prints "ok" once they apply:
  {"cut": [[from, to], ...], "slow": [[from, to], ...], "delayMs": 200, "jitterMs": 50, "loss": 0.05,
   "reorders": false, "bytesPerSecond": 250000, "queueMs": 500, "frameBytesMax": 1200}
Ports are numbered from 1, in the order of the devices. What is slow passes at the given rate from one port to another, is lost
where it would wait longer than that for its turn, and where it is larger than the largest frame. Jitter
reorders what passes from one port to another only where it is told to.
"""

import fcntl
import heapq
import json
import math
import os
import random
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
FRAME_BYTES_MAX = 65536
WAITING_MAX = 20000


def open_tap(name):
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return descriptor


class Switch:
    def __init__(self, names):
        self.ports = {number: open_tap(name) for number, name in enumerate(names, 1)}
        self.learned = {}
        self.waiting = []
        self.sequence = 0
        self.last_due = {}
        self.free_at = {}
        self.set_rules({})

    def set_rules(self, rules):
        self.cut = {tuple(pair) for pair in rules.get("cut", [])}
        self.slow = {tuple(pair) for pair in rules.get("slow", [])}
        self.delay = rules.get("delayMs", 0) / 1000
        self.jitter = rules.get("jitterMs", 0) / 1000
        self.loss = rules.get("loss", 0)
        self.reorders = rules.get("reorders", False)
        self.rate = rules.get("bytesPerSecond", math.inf)
        self.queue = rules.get("queueMs", math.inf) / 1000
        self.frame_bytes_max = rules.get("frameBytesMax", math.inf)

    def receive(self, source):
        try:
            frame = os.read(self.ports[source], FRAME_BYTES_MAX)
        except OSError:
            return
        self.learned[frame[6:12]] = source
        target = self.learned.get(frame[0:6])
        targets = self.ports if target is None else [target]
        for port in targets:
            if port != source:
                self.forward(source, port, frame)

    def forward(self, source, target, frame):
        path = (source, target)
        if path in self.cut:
            return
        if path not in self.slow:
            self.send(target, frame)
            return
        if random.random() < self.loss or len(self.waiting) >= WAITING_MAX:
            return
        now = time.monotonic()
        sent_from = max(now, self.free_at.get(path, 0))
        if len(frame) > self.frame_bytes_max or sent_from - now > self.queue:
            return
        sent = sent_from + len(frame) / self.rate
        self.free_at[path] = sent
        due = sent + self.delay + random.uniform(-self.jitter, self.jitter)
        if not self.reorders:
            due = max(due, self.last_due.get(path, 0))
            self.last_due[path] = due
        self.sequence += 1
        heapq.heappush(self.waiting, (due, self.sequence, target, frame))

    def send(self, target, frame):
        try:
            os.write(self.ports[target], frame)
        except OSError:
            pass

    def send_due(self):
        while self.waiting and self.waiting[0][0] <= time.monotonic():
            _, _, target, frame = heapq.heappop(self.waiting)
            self.send(target, frame)

    def timeout(self):
        return max(0, self.waiting[0][0] - time.monotonic()) if self.waiting else None

    def run(self):
        numbers = {descriptor: number for number, descriptor in self.ports.items()}
        print("ok", flush=True)
        while True:
            readable, _, _ = select.select([sys.stdin, *numbers], [], [], self.timeout())
            self.send_due()
            for descriptor in readable:
                if descriptor is not sys.stdin:
                    self.receive(numbers[descriptor])
                    continue
                line = sys.stdin.readline()
                if line == "":
                    return
                self.set_rules(json.loads(line))
                print("ok", flush=True)


Switch(sys.argv[1:]).run()
