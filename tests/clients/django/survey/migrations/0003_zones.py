"""An enum, a view and a trigger."""

from django.db import migrations

FORWARD = """
    CREATE TYPE reef_zone AS ENUM ('shallow', 'deep');
    CREATE VIEW reef_zones AS
      SELECT name, CAST(CASE WHEN depth > 10 THEN 'deep' ELSE 'shallow' END AS reef_zone) AS zone FROM survey_reef;
    CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN NEW.name := lower(NEW.name); RETURN NEW; END';
    CREATE TRIGGER lower_name BEFORE INSERT ON survey_reef FOR EACH ROW EXECUTE FUNCTION lower_name()
"""


class Migration(migrations.Migration):
    dependencies = [("survey", "0002_changes")]
    operations = [migrations.RunSQL(FORWARD, "DROP FUNCTION lower_name CASCADE; DROP VIEW reef_zones; DROP TYPE reef_zone")]
