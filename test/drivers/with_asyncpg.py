"""asyncpg, with its pool."""

import asyncio
import itertools
import os

import asyncpg

INSERT = "insert into written (client, worker, n) values ('asyncpg', $1, $2)"
SELECT = "select client || ':' || n from written where client = 'asyncpg' and worker = $1 and n = $2"
OWN_SETTINGS = {
    "search_path": "tenant",
    "default_transaction_isolation": "repeatable read",
    "statement_timeout": "47000",
}


async def work(pool: asyncpg.Pool, worker: int) -> None:
    for n in itertools.count(1):
        try:
            async with pool.acquire() as connection:
                async with connection.transaction():
                    await connection.execute(INSERT, worker, n)
                result = await connection.fetchval(SELECT, worker, n)
            print("ok", worker, n, result, flush=True)
        except Exception as error:
            print("error", worker, n, repr(error), flush=True)
        await asyncio.sleep(int(os.environ["REST_MS"]) / 1000)


async def main() -> None:
    # The pool runs RESET ALL whenever it gets a connection back, which must keep these.
    settings = OWN_SETTINGS if "OWN_SETTINGS" in os.environ else None
    pool = await asyncpg.create_pool(os.environ["DATABASE_URL"], server_settings=settings)
    await asyncio.gather(*(work(pool, worker) for worker in (1, 2, 3)))


asyncio.run(main())
