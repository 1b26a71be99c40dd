"""An enum, a view and a trigger."""

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"

zone = sa.Enum("shallow", "deep", name="reef_zone")


def upgrade():
    zone.create(op.get_bind(), checkfirst=True)
    op.execute("""
        CREATE VIEW reef_zones AS
          SELECT name, CAST(CASE WHEN depth > 10 THEN 'deep' ELSE 'shallow' END AS reef_zone) AS zone FROM reefs""")
    op.execute("""
        CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
          AS 'BEGIN NEW.name := lower(NEW.name); RETURN NEW; END'""")
    op.execute("CREATE TRIGGER lower_name BEFORE INSERT ON reefs FOR EACH ROW EXECUTE FUNCTION lower_name()")


def downgrade():
    op.execute("DROP FUNCTION lower_name CASCADE")
    op.execute("DROP VIEW reef_zones")
    zone.drop(op.get_bind(), checkfirst=True)
