# recipe_psycopg3.py: runs a transaction on the present leader.
import os, time
import psycopg
from psycopg.conninfo import conninfo_to_dict

database = conninfo_to_dict(os.environ["DATABASE"])  # pg_quorum uri --format=psycopg
connection = None


def connect():
    """Older versions of psycopg 3 give up at a host that does not answer, so the next attempt begins with another host."""
    try:
        return psycopg.connect(**database)
    except psycopg.OperationalError:
        for key in database.keys() & {"host", "port"}:
            first, *others = database[key].split(",")
            database[key] = ",".join([*others, first])
        raise


def transaction(work, limit=30):
    """Run work(connection) in a transaction; again on a new connection when this one has ended."""
    global connection
    until = time.monotonic() + limit
    while True:
        try:
            if connection is None or connection.closed:
                connection = connect()
            with connection.transaction():
                return work(connection)
        except psycopg.OperationalError:
            if connection is not None and not connection.closed or time.monotonic() > until:
                raise
            time.sleep(0.1)
