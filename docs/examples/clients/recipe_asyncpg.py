# recipe_asyncpg.py: runs a transaction on the present leader.
import asyncio, os, re, time
import asyncpg

database = os.environ["DATABASE"]  # pg_quorum uri --format=asyncpg
connection = None


async def attempt(work):
    # The timer ends the wait for a lost or frozen server.  It must be longer than the longest transaction.
    timer = asyncio.get_running_loop().call_later(10, connection.terminate)
    try:
        async with connection.transaction():
            return await work(connection)
    finally:
        timer.cancel()


async def transaction(work, limit=30):
    """Run work(connection) in a transaction; again on a new connection when this one has ended."""
    global connection, database
    until = time.monotonic() + limit
    while True:
        try:
            if connection is None or connection.is_closed():
                connection = await asyncpg.connect(database, timeout=2)
            return await attempt(work)
        except (asyncpg.PostgresConnectionError, asyncpg.OperatorInterventionError, asyncpg.InterfaceError,
                asyncpg.ReadOnlySQLTransactionError, asyncpg.TargetServerAttributeNotMatched, OSError, asyncio.TimeoutError):
            if connection is not None:
                connection.terminate()
            if time.monotonic() > until:
                raise
            # asyncpg gives up at a host that does not answer, so the next attempt begins with another host.
            database = re.sub(r"([^@/,]+),([^/]+)/", r"\2,\1/", database)
            await asyncio.sleep(0.05)
