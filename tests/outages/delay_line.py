"""Returns each packet of a tun device after a delay. Unlike netem, this works on every kernel.

Arguments: DEVICE SECONDS. It runs as a separate process, so that the suite's threads add no jitter.
SIGUSR1 makes it lose some packets, and SIGUSR2 ends that.
"""

import fcntl
import os
import random
import select
import signal
import struct
import sys
import time
from collections import deque

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
REPORTED_LATENESS = 0.5
LOST_SHARE = 0.05


def main(name: str, delay: float) -> None:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    queue: deque[tuple[float, bytes]] = deque()
    is_lossy = False

    def switch_loss(number: int, _: object) -> None:
        nonlocal is_lossy
        is_lossy = number == signal.SIGUSR1

    signal.signal(signal.SIGUSR1, switch_loss)
    signal.signal(signal.SIGUSR2, switch_loss)

    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        if select.select([device], [], [], timeout)[0]:
            packet = os.read(device, 65536)
            if not is_lossy or random.random() >= LOST_SHARE:
                queue.append((time.monotonic() + delay, packet))
        now = time.monotonic()
        if queue and (lateness := now - queue[0][0]) > REPORTED_LATENESS:
            print(f"{time.strftime('%T')} the machine is overloaded: packets are {lateness:.1f} s late", flush=True)
        while queue and queue[0][0] <= now:
            os.write(device, queue.popleft()[1])


if __name__ == "__main__":
    main(sys.argv[1], float(sys.argv[2]))
