# recipe_once.py: runs a transaction exactly once, also when connections are lost.
import os, time
import psycopg2

connection = None


def once(work, limit=30):
    """Run work(cursor) in a transaction that is committed exactly once, also when connections are lost."""
    global connection
    token, until = None, time.monotonic() + limit
    while True:
        try:
            if connection is None or connection.closed:
                connection = psycopg2.connect(os.environ["DATABASE"])  # pg_quorum uri --format=psycopg
            outcome = "aborted"
            with connection, connection.cursor() as cursor:
                if token is not None:
                    # On the leader, this also ends the old transaction if it is still open.
                    cursor.execute("SELECT quorum.outcome(%s)", (token,))
                    outcome = cursor.fetchone()[0]
                    if outcome is None:
                        raise LookupError("the transaction is so old that its outcome is not known")
                if outcome == "aborted":
                    cursor.execute("SELECT quorum.transaction()")
                    token = cursor.fetchone()[0]
                    work(cursor)
            if outcome != "in progress":
                return
        except (psycopg2.OperationalError, psycopg2.InterfaceError):
            if connection is not None and not connection.closed:
                raise
        if time.monotonic() > until:
            raise TimeoutError("the outcome of the transaction is not known")
        time.sleep(0.1)
