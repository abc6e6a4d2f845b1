"""psycopg 3, with one connection for each worker."""

import itertools
import os
import threading
import time

import psycopg

INSERT = "insert into written (client, worker, n) values ('psycopg', %s, %s)"
SELECT = "select client || ':' || n from written where client = 'psycopg' and worker = %s and n = %s"


def say(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def work(worker: int) -> None:
    connection = None
    for n in itertools.count(1):
        try:
            if connection is None or connection.closed:
                connection = psycopg.connect(os.environ["DATABASE_URL"])
            with connection.transaction():
                connection.execute(INSERT, (worker, n))
            with connection.transaction():
                (result,) = connection.execute(SELECT, (worker, n)).fetchone()
            say(f"ok {worker} {n} {result}")
        except Exception as error:
            say(f"error {worker} {n} {error!r}")
        time.sleep(int(os.environ["REST_MS"]) / 1000)


for number in (1, 2, 3):
    threading.Thread(target=work, args=(number,)).start()
