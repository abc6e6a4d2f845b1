"""The three workers of a Python client that uses threads."""

import itertools
import os
import threading
import time
from collections.abc import Callable


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def run_workers(write_and_read: Callable[[int, int], str]) -> None:
    def work(worker: int) -> None:
        for n in itertools.count(1):
            try:
                say(f"ok {worker} {n} {write_and_read(worker, n)}")
            except Exception as error:
                say(f"error {worker} {n} {error!r}")
            time.sleep(int(os.environ["REST_MS"]) / 1000)

    threads = [threading.Thread(target=work, args=(worker,)) for worker in (1, 2, 3)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
