// TypeORM, its entities, schema synchronization and migrations: a program as its users write it.

require('reflect-metadata')
const { DataSource, ILike, In, Between, MoreThan, ArrayContains, JsonContains } = require('typeorm')
const { again, assert, connection, restartTheNode, run, sqlstate, step } = require('../steps')
const { Reef, Sample, Sighting, Tag } = require('./entities')

const SAMPLE = {
  id: 1,
  small: -32768,
  large: '9223372036854775807',
  price: '12345678901234567890.123456789',
  ratio: 0.1,
  label: 'Ärger, \'quotes\', "more", \\ and\nlines 🐠',
  valid: true,
  taken: new Date('2024-02-29T23:59:59.123Z'),
  local: new Date(1999, 11, 31, 1, 2, 3),
  day: '1582-10-15',
  at_time: '13:14:15.000016',
  code: '01234567-89ab-cdef-0123-456789abcdef',
  document: { a: [1, 2.5, null, true], ü: { b: 'c' } },
  counts: [1, 2, -3],
  tags: ['plain', 'with "quotes"', 'and, commas', 'NULL', ''],
  raw: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)),
}
const NOTHING = Object.fromEntries(Object.keys(SAMPLE).map((name) => [name, name === 'id' ? 2 : null]))

// Runs work(manager, attempt) in a serializable transaction until it was not disturbed; answers how many it took.
async function retrying(source, work) {
  for (let attempt = 1; attempt < 20; attempt++) {
    try {
      await source.transaction('SERIALIZABLE', (manager) => work(manager, attempt))
      return attempt
    } catch (error) {
      if (!['40001', '40P01'].includes(sqlstate(error))) throw error
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 20 * attempt))
    }
  }
  throw new Error('too many retries')
}

run('typeorm', async () => {
  const { host, port, user, password, database, ssl } = connection()
  const source = new DataSource({
    type: 'postgres', host, port, username: user, password, database, ssl, entities: [Reef, Sighting, Tag, Sample],
    migrations: require('./migrations'), extra: { max: 4 },
    poolErrorHandler: () => {}, // an idle connection was ended by the server; the pool makes another
    logging: process.env.LOG_SQL ? 'all' : false,
  })

  await step('connect', async () => {
    await source.initialize()
    assert.deepEqual(await source.query('SELECT current_user AS me'), [{ me: process.env.PGUSER }])
  })

  const pending = async () => (await source.driver.createSchemaBuilder().log()).upQueries.map((query) => query.query)

  await step('migrate', async () => {
    await source.synchronize()
    assert.equal((await source.runMigrations()).length, 3)
    assert.equal((await source.runMigrations()).length, 0)
    await source.undoLastMigration()
    await source.undoLastMigration()
    await source.undoLastMigration()
    await source.runMigrations({ transaction: 'each' })
  })

  await step('sync', async () => {
    assert.deepEqual(await pending(), [], 'a second synchronization finds changes')
    await source.synchronize()
  })

  const reefs = source.getRepository(Reef)
  const sightings = source.getRepository(Sighting)
  const samples = source.getRepository(Sample)

  await step('write', async () => {
    const turtles = Array.from({ length: 10 }, (_, day) => ({ species: 'turtle', seen: new Date(Date.UTC(2024, 0, day + 1)) }))
    const north = await reefs.save({ name: 'north', depth: '12.5', sightings: turtles })
    await reefs.insert([{ name: 'South', depth: '3' }, { name: 'empty' }])
    const byZone = await source.query('SELECT name FROM reef_zones ORDER BY zone, name')
    assert.deepEqual(byZone.map((reef) => reef.name), ['empty', 'south', 'north'])
    await sightings.save([
      { species: 'moray', reef: north, tags: [{ name: 'shy' }, { name: 'night' }] },
      { species: 'parrotfish', reef: north },
    ])
    await reefs.increment({ name: 'north' }, 'visits', 1)
    await reefs.upsert({ name: 'south', depth: '4' }, ['name'])
    const made = await reefs.createQueryBuilder().insert().values({ name: 'empty' }).orIgnore().execute()
    assert.deepEqual(made.raw, [])
  })

  await step('read', async () => {
    const found = await reefs.find({ relations: { sightings: true }, order: { name: 'ASC' } })
    assert.deepEqual(found.map((reef) => [reef.name, reef.depth, reef.visits, reef.sightings.length]),
      [['empty', null, 0, 0], ['north', '12.50', 1, 12], ['south', '4.00', 0, 0]])
    const [page, count] = await sightings.findAndCount({
      where: { species: ILike('TURT%'), reef: { depth: MoreThan('10'), name: In(['north', 'south']) },
        seen: Between(new Date(Date.UTC(2024, 0, 1)), new Date(Date.UTC(2025, 0, 1))) },
      relations: { reef: true, tags: true }, order: { seen: 'DESC' }, take: 2, skip: 3,
    })
    assert.deepEqual([count, page.map((row) => [row.seen.getUTCDate(), row.reef.name])], [10, [[7, 'north'], [6, 'north']]])
    const counted = await reefs.createQueryBuilder('r').leftJoin('r.sightings', 's').select('r.name', 'name').addSelect('count(s.id)::int', 'seen')
      .groupBy('r.name').having('count(s.id) > :few', { few: 0 }).getRawMany()
    assert.deepEqual(counted, [{ name: 'north', seen: 12 }])
    assert.equal((await sightings.findOneOrFail({ where: { tags: { name: 'shy' } } })).species, 'moray')
    assert.equal(await reefs.exists({ where: { name: 'north' } }), true)
    assert.equal(await reefs.createQueryBuilder('r').where((query) =>
      `r.id IN ${query.subQuery().select('s.reef_id').from(Sighting, 's').where('s.species = :species').getQuery()}`)
      .setParameter('species', 'moray').getCount(), 1)
  })

  await step('rollback', async () => {
    await assert.rejects(source.transaction(async (manager) => {
      await manager.createQueryBuilder().delete().from(Reef).execute()
      throw new Error('changed my mind')
    }), /changed my mind/)
    await source.transaction(async (manager) => {
      const taken = manager.transaction((nested) => nested.insert(Reef, { name: 'north' })) // a savepoint
      await assert.rejects(taken, { code: '23505', table: 'reefs' })
      const south = await manager.findOne(Reef, { where: { name: 'south' }, lock: { mode: 'pessimistic_write' } })
      await manager.update(Reef, south.id, { visits: 7 })
    })
    assert.deepEqual([await reefs.sum('visits'), await reefs.count()], [8, 3])
    await assert.rejects(sightings.insert({ reef: { id: -1 }, species: 'ghost' }), { code: '23503' })
    await assert.rejects(reefs.insert({ name: 'hill', depth: '-1' }), { code: '23514' })
    await assert.rejects(reefs.insert({ depth: '1' }), { code: '23502' })
  })

  await step('types', async () => {
    for (const sample of [SAMPLE, NOTHING]) {
      await samples.save({ ...sample })
      const { made, ...found } = await samples.findOneByOrFail({ id: sample.id })
      assert.deepEqual(found, sample)
      assert.match(made, /^[0-9a-f-]{36}$/)
    }
    const found = await samples.findBy({ document: JsonContains({ a: [1] }), tags: ArrayContains(['plain']), code: SAMPLE.code, day: SAMPLE.day })
    assert.deepEqual(found.map((sample) => sample.id), [1])
    assert.equal(await samples.createQueryBuilder('s').where("s.document -> 'ü' ->> 'b' = :b", { b: 'c' }).getCount(), 1)
  })

  await step('reflect', async () => {
    const runner = source.createQueryRunner()
    const table = await runner.getTable('sightings')
    assert.deepEqual(table.columns.map((column) => [column.name, column.type, column.length, column.isNullable]), [
      ['id', 'bigint', '', false], ['species', 'character varying', '120', false], ['seen', 'timestamp with time zone', '', false],
      ['reef_id', 'integer', '', false]])
    assert.deepEqual([table.columns[0].isGenerated, table.columns[0].generatedIdentity], [true, 'BY DEFAULT'])
    assert.deepEqual(table.foreignKeys.map((key) => [key.columnNames, key.referencedTableName, key.onDelete]), [[['reef_id'], 'reefs', 'CASCADE']])
    assert.deepEqual(table.indices.map((index) => [index.name, index.columnNames]), [['sightings_by_species', ['species', 'seen']]])
    const reef = await runner.getTable('reefs')
    assert.deepEqual([reef.checks.length, reef.uniques.length, reef.findColumnByName('depth').comment], [1, 1, 'in metres'])
    assert.equal(await runner.hasTable('reefs'), true)
    assert.equal(await runner.hasColumn('reefs', 'nothing'), false)
    await runner.release()
  })

  await step('conflict', async () => {
    const attempts = await retrying(source, async (manager, attempt) => {
      const north = await manager.findOneBy(Reef, { name: 'north' })
      if (attempt === 1) await reefs.increment({ name: 'north' }, 'visits', 10)
      north.visits += 1
      await manager.save(Reef, north)
    })
    assert.equal(attempts, 2)
    assert.equal((await reefs.findOneBy({ name: 'north' })).visits, 12)
  })

  await step('restart', async () => {
    await restartTheNode()
    assert.equal(await again(() => sightings.count()), 12)
    await reefs.save({ name: 'new' })
    assert.deepEqual((await samples.findOneBy({ id: 1 })).raw, SAMPLE.raw)
  })

  await step('drop', async () => {
    await source.dropDatabase() // all tables, views and types
    assert.equal((await pending()).length > 5, true)
  })

  await source.destroy()
})
