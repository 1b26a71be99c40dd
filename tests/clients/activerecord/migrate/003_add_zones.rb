# An enum, a view and a trigger.
class AddZones < ActiveRecord::Migration[6.1]
  def up
    execute <<~SQL
      CREATE TYPE reef_zone AS ENUM ('shallow', 'deep');
      CREATE VIEW reef_zones AS
        SELECT name, CAST(CASE WHEN depth > 10 THEN 'deep' ELSE 'shallow' END AS reef_zone) AS zone FROM reefs;
      CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN NEW.name := lower(NEW.name); RETURN NEW; END';
      CREATE TRIGGER lower_name BEFORE INSERT ON reefs FOR EACH ROW EXECUTE FUNCTION lower_name()
    SQL
  end

  def down
    execute "DROP FUNCTION lower_name CASCADE; DROP VIEW reef_zones; DROP TYPE reef_zone"
  end
end
