"""psycopg 3, with one connection for each worker."""

import os

import psycopg

from rounds import run_workers

INSERT = "insert into written (client, worker, n) values ('psycopg', %s, %s)"
SELECT = "select client || ':' || n from written where client = 'psycopg' and worker = %s and n = %s"

connections: dict[int, psycopg.Connection] = {}


def connect() -> psycopg.Connection:
    url = os.environ["DATABASE_URL"]
    if "OWN_SETTINGS" not in os.environ:
        return psycopg.connect(url)
    connection = psycopg.connect(url, options="-c search_path=tenant -c statement_timeout=47000")
    connection.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
    return connection


def write_and_read(worker: int, n: int) -> str:
    if worker not in connections or connections[worker].closed:
        connections[worker] = connect()
    connection = connections[worker]
    with connection.transaction():
        connection.execute(INSERT, (worker, n))
    with connection.transaction():
        return connection.execute(SELECT, (worker, n)).fetchone()[0]


run_workers(write_and_read)
