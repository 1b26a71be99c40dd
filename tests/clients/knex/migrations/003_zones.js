// An enum, a view and a trigger.

exports.up = async (knex) => {
  await knex.raw("CREATE TYPE reef_zone AS ENUM ('shallow', 'deep')")
  const zone = knex.raw("CAST(CASE WHEN depth > 10 THEN 'deep' ELSE 'shallow' END AS reef_zone) AS zone")
  await knex.schema.createView('reef_zones', (view) => view.as(knex('reefs').select('name', zone)))
  await knex.raw(`
    CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
      AS 'BEGIN NEW.name := lower(NEW.name); RETURN NEW; END';
    CREATE TRIGGER lower_name BEFORE INSERT ON reefs FOR EACH ROW EXECUTE FUNCTION lower_name()`)
}

exports.down = (knex) => knex.raw('DROP FUNCTION lower_name CASCADE; DROP VIEW reef_zones; DROP TYPE reef_zone')
