// What later releases change: TypeORM's migrations.

const { Table, TableColumn, TableForeignKey, TableIndex } = require('typeorm')

class Boats1700000000001 {
  name = 'Boats1700000000001'

  async up(runner) {
    await runner.createTable(new Table({
      name: 'boats',
      columns: [
        { name: 'id', type: 'int', isPrimary: true, isGenerated: true, generationStrategy: 'increment' },
        { name: 'title', type: 'varchar', length: '40', isUnique: true },
        { name: 'reef_id', type: 'int', isNullable: true },
      ],
    }), true)
    await runner.createForeignKey('boats', new TableForeignKey({
      columnNames: ['reef_id'], referencedTableName: 'reefs', referencedColumnNames: ['id'], onDelete: 'SET NULL',
    }))
    await runner.query(`INSERT INTO "boats" ("title") VALUES ('Nautilus')`)
  }

  async down(runner) {
    await runner.dropTable('boats')
  }
}

class BoatNames1700000000002 {
  name = 'BoatNames1700000000002'

  async up(runner) {
    await runner.renameColumn('boats', 'title', 'name')
    await runner.addColumn('boats', new TableColumn({ name: 'seats', type: 'int', default: 4 }))
    await runner.createIndex('boats', new TableIndex({ name: 'boats_by_seats', columnNames: ['seats'] }))
  }

  async down(runner) {
    await runner.dropIndex('boats', 'boats_by_seats')
    await runner.dropColumn('boats', 'seats')
    await runner.renameColumn('boats', 'name', 'title')
  }
}

class Zones1700000000003 {
  name = 'Zones1700000000003'

  async up(runner) {
    await runner.query(`
      CREATE TYPE reef_zone AS ENUM ('shallow', 'deep');
      CREATE VIEW reef_zones AS
        SELECT name, CAST(CASE WHEN depth > 10 THEN 'deep' ELSE 'shallow' END AS reef_zone) AS zone FROM reefs;
      CREATE FUNCTION lower_name() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN NEW.name := lower(NEW.name); RETURN NEW; END';
      CREATE TRIGGER lower_name BEFORE INSERT ON reefs FOR EACH ROW EXECUTE FUNCTION lower_name()`)
  }

  async down(runner) {
    await runner.query('DROP FUNCTION lower_name CASCADE; DROP VIEW reef_zones; DROP TYPE reef_zone')
  }
}

module.exports = [Boats1700000000001, BoatNames1700000000002, Zones1700000000003]
