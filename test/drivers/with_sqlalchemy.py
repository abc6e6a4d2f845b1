"""SQLAlchemy's ORM, with its pool and psycopg2."""

import os

from sqlalchemy import BigInteger, Column, Integer, Text, create_engine, event, select
from sqlalchemy.engine import Engine, make_url
from sqlalchemy.orm import Session, declarative_base

from rounds import run_workers


class Written(declarative_base()):
    __tablename__ = "written"
    id = Column(BigInteger, primary_key=True)
    client = Column(Text)
    worker = Column(Integer)
    n = Column(Integer)


def set_schema(connection, _record) -> None:
    """SQLAlchemy has no setting for the search path, so applications set it on each new connection."""
    with connection.cursor() as cursor:
        cursor.execute("SET search_path = tenant")
    connection.commit()


def make_engine() -> Engine:
    url = make_url(os.environ["DATABASE_URL"]).set(drivername="postgresql+psycopg2")
    if "OWN_SETTINGS" not in os.environ:
        return create_engine(url)
    timeout = {"options": "-c statement_timeout=47000"}
    made = create_engine(url, isolation_level="REPEATABLE READ", connect_args=timeout)
    event.listen(made, "connect", set_schema, insert=True)
    return made


engine = make_engine()


def write_and_read(worker: int, n: int) -> str:
    with Session(engine) as session:
        session.add(Written(client="sqlalchemy", worker=worker, n=n))
        session.commit()
        row = session.scalars(select(Written).filter_by(client="sqlalchemy", worker=worker, n=n)).one()
        return f"{row.client}:{row.n}"


run_workers(write_and_read)
