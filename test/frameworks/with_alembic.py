# with_alembic.py migrate|write: a client of 526_sandbox_frameworks.pl
import os, sys
import sqlalchemy as sa
from alembic.migration import MigrationContext
from alembic.operations import Operations

with sa.create_engine(os.environ["DATABASE_URL"]).begin() as connection:
    if sys.argv[1] == "migrate":
        Operations(MigrationContext.configure(connection)).create_table("alembic", sa.Column("id", sa.Integer))
    else:
        connection.execute(sa.table("alembic", sa.column("id")).insert().values(id=1))
