// Sequelize, its models and its schema changes: a program as its users write it.

const { DataTypes, Op, Sequelize, Transaction, fn, col, literal } = require('sequelize')
const { again, assert, connection, restartTheNode, run, sqlstate, step } = require('../steps')

const SAMPLE = {
  id: 1,
  small: -32768,
  large: '9223372036854775807',
  price: '12345678901234567890.123456789',
  ratio: 0.1,
  label: 'Ärger, \'quotes\', "more", \\ and\nlines 🐠',
  valid: true,
  taken: new Date('2024-02-29T23:59:59.123Z'),
  day: '1582-10-15',
  atTime: '13:14:15.000016',
  code: '01234567-89ab-cdef-0123-456789abcdef',
  document: { a: [1, 2.5, null, true], ü: { b: 'c' } },
  counts: [1, 2, -3],
  tags: ['plain', 'with "quotes"', 'and, commas', 'NULL', ''],
  raw: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)),
}
const NOTHING = Object.fromEntries(Object.keys(SAMPLE).map((name) => [name, name === 'id' ? 2 : null]))

const { host, port, user, password, database, ssl } = connection()
const sequelize = new Sequelize(database, user, password, {
  host, port, dialect: 'postgres', dialectOptions: { ssl }, logging: false, pool: { min: 0, max: 4 }, define: { underscored: true },
})

const Reef = sequelize.define('reef', {
  name: { type: DataTypes.TEXT, allowNull: false, unique: true },
  depth: { type: DataTypes.DECIMAL(6, 2), comment: 'in metres' },
  visits: { type: DataTypes.INTEGER, allowNull: false, defaultValue: 0 },
})
const Sighting = sequelize.define('sighting', {
  id: { type: DataTypes.BIGINT, primaryKey: true, autoIncrement: true },
  species: { type: DataTypes.STRING(120), allowNull: false },
  seen: { type: DataTypes.DATE, allowNull: false, defaultValue: DataTypes.NOW },
}, { indexes: [{ name: 'sightings_by_species', fields: ['species', { name: 'seen', order: 'DESC' }] }] })
const Tag = sequelize.define('tag', { name: { type: DataTypes.STRING, unique: true } }, { timestamps: false })
Reef.hasMany(Sighting, { foreignKey: { allowNull: false }, onDelete: 'CASCADE' })
Sighting.belongsTo(Reef)
Sighting.belongsToMany(Tag, { through: 'sighting_tags', timestamps: false })
Tag.belongsToMany(Sighting, { through: 'sighting_tags', timestamps: false })
const Sample = sequelize.define('sample', {
  id: { type: DataTypes.INTEGER, primaryKey: true },
  small: DataTypes.SMALLINT,
  large: DataTypes.BIGINT,
  price: DataTypes.DECIMAL,
  ratio: DataTypes.DOUBLE,
  label: DataTypes.TEXT,
  valid: DataTypes.BOOLEAN,
  taken: DataTypes.DATE(6),
  day: DataTypes.DATEONLY,
  atTime: DataTypes.TIME,
  code: DataTypes.UUID,
  document: DataTypes.JSONB,
  counts: DataTypes.ARRAY(DataTypes.INTEGER),
  tags: DataTypes.ARRAY(DataTypes.TEXT),
  raw: DataTypes.BLOB,
}, { timestamps: false })

// Runs work(transaction, attempt) in a serializable transaction until it was not disturbed; answers how many it took.
async function retrying(work) {
  for (let attempt = 1; attempt < 20; attempt++) {
    try {
      await sequelize.transaction({ isolationLevel: Transaction.ISOLATION_LEVELS.SERIALIZABLE }, (transaction) => work(transaction, attempt))
      return attempt
    } catch (error) {
      if (!['40001', '40P01'].includes(sqlstate(error))) throw error
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 20 * attempt))
    }
  }
  throw new Error('too many retries')
}

// What a statement that fails with this SQLSTATE is rejected with.
const state = (code) => (error) => sqlstate(error) === code || assert.fail(`${sqlstate(error)} rather than ${code}: ${error.message}`)

run('sequelize', async () => {
  await step('connect', async () => {
    await sequelize.authenticate()
    assert.ok(await sequelize.databaseVersion() >= '15')
  })

  const steps = sequelize.getQueryInterface()

  await step('migrate', async () => {
    await sequelize.sync()
    await sequelize.sync() // finds everything there
    await steps.addColumn('reefs', 'country', { type: DataTypes.STRING(2), allowNull: false, defaultValue: 'pw' })
    await steps.changeColumn('reefs', 'country', { type: DataTypes.STRING(3), allowNull: true })
    await steps.renameColumn('reefs', 'country', 'land')
    await steps.addIndex('reefs', ['land'], { name: 'reefs_land' })
    await steps.addConstraint('reefs', { fields: ['depth'], type: 'check', name: 'reefs_depth_check', where: { depth: { [Op.gte]: 0 } } })
    await steps.removeIndex('reefs', 'reefs_land')
    await steps.removeColumn('reefs', 'land')

    await steps.createTable('boats', { name: DataTypes.TEXT, hull: DataTypes.ENUM('wood', 'steel') })
    await steps.createFunction('lower_name', [], 'trigger', 'plpgsql', 'NEW.name := lower(NEW.name); RETURN NEW;')
    await steps.createTrigger('boats', 'lower_name', 'before', ['insert'], 'lower_name', [], ['FOR EACH ROW'])
    await sequelize.query("CREATE VIEW steel_boats AS SELECT name FROM boats WHERE hull > 'wood'")
    await steps.bulkInsert('boats', [{ name: 'Nautilus', hull: 'steel' }, { name: 'Argo', hull: 'wood' }])
    assert.deepEqual((await sequelize.query('SELECT name FROM steel_boats'))[0], [{ name: 'nautilus' }])
    await steps.dropTable('boats', { cascade: true })
    await steps.dropFunction('lower_name', [])
    await steps.dropEnum('enum_boats_hull')
  })

  await step('alter', () => sequelize.sync({ alter: true })) // compares all tables with the models

  await step('write', async () => {
    const north = await Reef.create({ name: 'north', depth: 12.5 })
    await Reef.bulkCreate([{ name: 'south', depth: 3 }, { name: 'empty' }])
    await Sighting.bulkCreate(
      Array.from({ length: 10 }, (_, day) => ({ reefId: north.id, species: 'turtle', seen: new Date(Date.UTC(2024, 0, day + 1)) })))
    const moray = await north.createSighting({ species: 'moray' })
    await moray.setTags([await Tag.create({ name: 'shy' }), await Tag.create({ name: 'night' })])
    await Sighting.create({ species: 'parrotfish', reefId: north.id })
    await north.increment('visits')
    await Reef.upsert({ name: 'south', depth: 4 })
    assert.equal((await Reef.findOrCreate({ where: { name: 'south' }, defaults: { depth: 9 } }))[1], false)
    assert.equal((await Reef.update({ depth: literal('depth * 1') }, { where: { name: 'south' }, returning: true }))[1][0].depth, '4.00')
  })

  await step('read', async () => {
    const reefs = await Reef.findAll({ include: Sighting, order: ['name', [Sighting, 'id']] })
    assert.deepEqual(reefs.map((reef) => [reef.name, reef.depth, reef.visits, reef.sightings.length]),
      [['empty', null, 0, 0], ['north', '12.50', 1, 12], ['south', '4.00', 0, 0]])
    const { count, rows } = await Sighting.findAndCountAll({
      where: { species: { [Op.iLike]: 'TURT%' }, seen: { [Op.between]: [new Date(Date.UTC(2024, 0, 1)), new Date(Date.UTC(2025, 0, 1))] } },
      include: { model: Reef, required: true, where: { depth: { [Op.gt]: 10 }, name: { [Op.in]: ['north', 'south'] } } },
      order: [['seen', 'DESC']], limit: 2, offset: 3,
    })
    assert.deepEqual([count, rows.map((row) => [row.seen.getUTCDate(), row.reef.name])], [10, [[7, 'north'], [6, 'north']]])
    const counted = await Reef.findAll({
      attributes: ['name', [fn('count', col('sightings.id')), 'seen']], include: { model: Sighting, attributes: [] },
      group: ['reef.id', 'reef.name'], having: literal('count(sightings.id) > 0'), raw: true,
    })
    assert.deepEqual(counted, [{ name: 'north', seen: '12' }])
    assert.deepEqual((await Sighting.findOne({ include: { model: Tag, where: { name: 'shy' } } })).species, 'moray')
    // A page of reefs with all their sightings is a query in FROM.
    assert.equal((await Reef.findAll({ include: Sighting, limit: 1, order: [['visits', 'DESC']] }))[0].sightings.length, 12)
    assert.deepEqual(await sequelize.query('SELECT name FROM reefs WHERE depth > :depth', { replacements: { depth: 5 }, type: 'SELECT' }),
      [{ name: 'north' }])
    assert.deepEqual(await sequelize.query('SELECT $1::int + 1 AS next', { bind: [1], type: 'SELECT' }), [{ next: 2 }])
  })

  await step('rollback', async () => {
    await assert.rejects(sequelize.transaction(async (transaction) => {
      await Reef.destroy({ where: {}, transaction })
      throw new Error('changed my mind')
    }), /changed my mind/)
    await sequelize.transaction(async (transaction) => {
      const taken = sequelize.transaction({ transaction }, (nested) => Reef.create({ name: 'north' }, { transaction: nested })) // a savepoint
      await assert.rejects(taken, { name: 'SequelizeUniqueConstraintError', fields: { name: 'north' } })
      const south = await Reef.findOne({ where: { name: 'south' }, lock: transaction.LOCK.UPDATE, transaction })
      await south.update({ visits: 7 }, { transaction })
    })
    assert.equal(await Reef.sum('visits'), 8)
    assert.equal(await Reef.count(), 3)
    await assert.rejects(Sighting.create({ reefId: -1, species: 'ghost' }), { name: 'SequelizeForeignKeyConstraintError', table: 'sightings' })
    await assert.rejects(Reef.create({ name: 'hill', depth: -1 }), state('23514'))
    await assert.rejects(steps.bulkInsert('reefs', [{ depth: 1, created_at: new Date(), updated_at: new Date() }]), state('23502'))
  })

  await step('types', async () => {
    for (const sample of [SAMPLE, NOTHING]) {
      await Sample.create(sample)
      assert.deepEqual((await Sample.findByPk(sample.id)).get(), sample)
    }
    const found = await Sample.findAll({
      where: {
        [Op.and]: [{ document: { [Op.contains]: { a: [1] } } }, { document: { ü: { b: 'c' } } }], tags: { [Op.contains]: ['plain'] }, counts: { [Op.overlap]: [2, 9] },
        code: SAMPLE.code, day: SAMPLE.day, large: { [Op.gt]: '9223372036854775806' },
      },
    })
    assert.deepEqual(found.map((sample) => sample.id), [1])
  })

  await step('reflect', async () => {
    const { id, name, depth, visits } = await steps.describeTable('reefs')
    assert.deepEqual([id.type, id.primaryKey, id.defaultValue], ['INTEGER', true, 'nextval(reefs_id_seq::regclass)']) // it leaves out quotes
    assert.deepEqual([name.type, name.allowNull], ['TEXT', false])
    assert.deepEqual([depth.type, depth.comment], ['NUMERIC', 'in metres'])
    assert.deepEqual([visits.type, visits.defaultValue], ['INTEGER', '0'])
    assert.deepEqual((await steps.showAllTables()).sort(), ['reefs', 'samples', 'sighting_tags', 'sightings', 'tags'])
    const index = (await steps.showIndex('sightings')).find((each) => each.name === 'sightings_by_species')
    assert.deepEqual([index.unique, index.fields.map((field) => field.attribute)], [false, ['species', 'seen']])
    const [key] = await steps.getForeignKeyReferencesForTable('sightings')
    assert.deepEqual([key.columnName, key.referencedTableName, key.referencedColumnName], ['reef_id', 'reefs', 'id'])
    const constraints = (await steps.showConstraint('reefs')).map((each) => each.constraintName)
    for (const constraint of ['reefs_depth_check', 'reefs_name_key', 'reefs_pkey']) assert.ok(constraints.includes(constraint), constraints)
  })

  await step('conflict', async () => {
    const attempts = await retrying(async (transaction, attempt) => {
      const north = await Reef.findOne({ where: { name: 'north' }, transaction })
      if (attempt === 1) await Reef.increment({ visits: 10 }, { where: { name: 'north' } })
      await north.update({ visits: north.visits + 1 }, { transaction })
    })
    assert.equal(attempts, 2)
    assert.equal((await Reef.findOne({ where: { name: 'north' } })).visits, 12)
  })

  await step('restart', async () => {
    await restartTheNode()
    assert.equal(await again(() => Sighting.count()), 12)
    await Reef.create({ name: 'new' })
    assert.deepEqual((await Sample.findByPk(1)).raw, SAMPLE.raw)
  })

  await step('drop', async () => {
    await sequelize.drop()
    assert.deepEqual(await steps.showAllTables(), [])
  })

  await sequelize.close()
})
