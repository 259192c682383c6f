"""sleepers.py - when the machine itself stands still: on each CPU a real-time process that only sleeps."""

import json
import os
import select
import subprocess
import sys
import time

NAP_S = 0.005
LATE_MS = 10


class Sleepers:
    """No process of the benchmark can keep them from running. Without the right to real time there are none."""

    def __init__(self):
        self.processes = [subprocess.Popen([sys.executable, __file__, str(cpu)], stdin=subprocess.PIPE,
                                           stdout=subprocess.PIPE) for cpu in sorted(os.sched_getaffinity(0))]

    def stop(self):
        """For each CPU the (begin, end) of the times in which it stood, since 1970. None: it is not known."""
        told = [process.communicate(timeout=30)[0] for process in self.processes]
        return [json.loads(text) for text in told] if all(told) else None


def stood_ms(stops, begin, end):
    """For how long at most one CPU stood between these times."""
    return 1000 * max(sum(max(0, min(end, last) - max(begin, first)) for first, last in some) for some in stops)


def sleep_on(cpu):
    """Until its input ends, as it does with its parent."""
    try:
        os.sched_setaffinity(0, {cpu})
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    except OSError:
        return
    stops, due = [], time.time() + NAP_S
    while not select.select([sys.stdin], [], [], NAP_S)[0]:
        now = time.time()
        if now - due >= LATE_MS / 1000:
            stops.append((due, now))
        due = now + NAP_S
    print(json.dumps(stops))


if __name__ == "__main__":
    sleep_on(int(sys.argv[1]))
