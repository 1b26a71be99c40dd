// Knex, its builder and its migrations: a program as its users write it.

const path = require('node:path')
const makeKnex = require('knex')
const { again, assert, connection, restartTheNode, run, step } = require('../steps')

const SAMPLE = {
  id: 1,
  small: -32768,
  large: '9223372036854775807',
  price: '12345678901234567890.123456789',
  ratio: 0.1,
  label: 'Ärger, \'quotes\', "more", \\ and\nlines 🐠',
  valid: true,
  taken: new Date('2024-02-29T23:59:59.123Z'),
  day: new Date(2024, 1, 29),
  at_time: '13:14:15.000016',
  code: '01234567-89ab-cdef-0123-456789abcdef',
  document: { a: [1, 2.5, null, true], ü: { b: 'c' } },
  counts: [1, null, -3],
  tags: ['plain', 'with "quotes"', 'and, commas', 'NULL', ''],
  raw: Buffer.from(Array.from({ length: 256 }, (_, byte) => byte)),
}
const NOTHING = Object.fromEntries(Object.keys(SAMPLE).map((name) => [name, name === 'id' ? 2 : null]))

// Runs work(transaction, attempt) in a serializable transaction until it was not disturbed; answers how many it took.
async function retrying(knex, work) {
  for (let attempt = 1; attempt < 20; attempt++) {
    try {
      await knex.transaction((transaction) => work(transaction, attempt), { isolationLevel: 'serializable' })
      return attempt
    } catch (error) {
      if (!['40001', '40P01'].includes(error.code)) throw error
      await new Promise((resolve) => setTimeout(resolve, Math.random() * 20 * attempt))
    }
  }
  throw new Error('too many retries')
}

run('knex', async () => {
  const knex = makeKnex({
    client: 'pg',
    connection: connection(),
    pool: { min: 1, max: 4 },
    migrations: { directory: path.join(__dirname, 'migrations') },
  })

  await step('connect', async () => {
    assert.deepEqual((await knex.raw('SELECT current_user AS me')).rows, [{ me: process.env.PGUSER }])
  })

  await step('migrate', async () => {
    assert.equal((await knex.migrate.latest())[1].length, 3)
    assert.equal((await knex.migrate.latest())[1].length, 0)
    assert.equal((await knex.migrate.rollback())[1].length, 3)
    await knex.migrate.latest()
    assert.equal((await knex.migrate.list())[0].length, 3)
  })

  await step('write', async () => {
    const [{ id: north }] = await knex('reefs').insert({ name: 'north', depth: 12.5 }).returning('id')
    await knex('reefs').insert([{ name: 'South', depth: 3 }, { name: 'empty', depth: null }])
    assert.deepEqual(await knex('reef_zones').orderBy(['zone', 'name']).pluck('name'), ['empty', 'south', 'north'])
    const turtles = Array.from({ length: 10 }, (_, day) => ({ reef_id: north, species: 'turtle', seen: new Date(Date.UTC(2024, 0, day + 1)) }))
    await knex.batchInsert('sightings', turtles, 4)
    await knex('sightings').insert([{ reef_id: north, species: 'moray' }, { reef_id: north, species: 'parrotfish' }])
    await knex('reefs').insert({ name: 'south', depth: 4 }).onConflict('name').merge(['depth'])
    await knex('reefs').insert({ name: 'empty' }).onConflict('name').ignore()
    assert.equal(await knex('reefs').where({ id: north }).increment('visits', 1), 1)
  })

  await step('read', async () => {
    assert.deepEqual(await knex('reefs').select('name', 'depth', 'visits').where('depth', '>', 3).orderBy('name'),
      [{ name: 'north', depth: '12.50', visits: 1 }, { name: 'south', depth: '4.00', visits: 0 }])
    const counted = await knex('reefs').leftJoin('sightings', 'sightings.reef_id', 'reefs.id').groupBy('reefs.name')
      .select('reefs.name').count('sightings.id as seen').orderBy([{ column: 'seen', order: 'desc' }, 'reefs.name'])
    assert.deepEqual(counted, [{ name: 'north', seen: '12' }, { name: 'empty', seen: '0' }, { name: 'south', seen: '0' }])
    const page = await knex('sightings').whereILike('species', 'TURT%').whereIn('reef_id', knex('reefs').select('id').where('name', 'north'))
      .whereBetween('seen', [new Date(Date.UTC(2024, 0, 1)), new Date(Date.UTC(2025, 0, 1))]).orderBy('seen').limit(2).offset(3)
    assert.deepEqual(page.map((row) => row.seen.getUTCDate()), [4, 5])
    const rare = await knex.with('rare', knex('sightings').whereNot('species', 'turtle')).from('rare').countDistinct('species as n').first()
    assert.equal(rare.n, '2')
    assert.deepEqual(await knex('reefs').pluck('name').whereNotExists(knex('sightings').whereRaw('reef_id = reefs.id')).orderBy('name'),
      ['empty', 'south'])
  })

  await step('rollback', async () => {
    await assert.rejects(knex.transaction(async (transaction) => {
      await transaction('reefs').delete()
      throw new Error('changed my mind')
    }), /changed my mind/)
    await knex.transaction(async (transaction) => {
      const taken = transaction.transaction((nested) => nested('reefs').insert({ name: 'north' })) // a savepoint
      await assert.rejects(taken, { code: '23505', constraint: 'reefs_name_unique' })
      await transaction('reefs').where({ name: 'south' }).forUpdate().first()
      await transaction('reefs').where({ name: 'south' }).update({ visits: 7 })
    })
    assert.deepEqual(await knex('reefs').sum('visits as visits').count('* as count'), [{ visits: '8', count: '3' }])
    await assert.rejects(knex('sightings').insert({ reef_id: -1, species: 'ghost' }), { code: '23503' })
    await assert.rejects(knex('reefs').insert({ name: 'hill', depth: -1 }), { code: '23514' })
    await assert.rejects(knex('reefs').insert({ depth: 1 }), { code: '23502' })
  })

  await step('types', async () => {
    for (const sample of [SAMPLE, NOTHING]) {
      const values = { ...sample, document: sample.document && JSON.stringify(sample.document) }
      assert.deepEqual(await knex('samples').insert(values).returning('*'), [sample])
      assert.deepEqual(await knex('samples').where('id', sample.id).first(), sample)
    }
    assert.deepEqual(
      await knex('samples').select('id').whereJsonSupersetOf('document', { a: [1] }).whereRaw("document->'ü'->>'b' = ?", ['c'])
        .whereRaw('? = ANY(tags)', ['plain']).where('code', SAMPLE.code),
      [{ id: 1 }])
    assert.deepEqual(await knex('samples').jsonExtract('document', '$.a[1]', 'second').where('id', 1), [{ second: 2.5 }])
  })

  await step('reflect', async () => {
    assert.equal(await knex.schema.hasTable('reefs'), true)
    assert.equal(await knex.schema.hasTable('nothing'), false)
    assert.equal(await knex.schema.hasColumn('reefs', 'visits'), true)
    const { species, seen } = await knex('sightings').columnInfo()
    assert.deepEqual(species, { type: 'character varying', maxLength: 120, nullable: false, defaultValue: null })
    assert.deepEqual([seen.type, seen.nullable, seen.defaultValue], ['timestamp with time zone', false, 'CURRENT_TIMESTAMP'])
  })

  await step('conflict', async () => {
    const attempts = await retrying(knex, async (transaction, attempt) => {
      const { visits } = await transaction('reefs').where({ name: 'north' }).first()
      if (attempt === 1) await knex('reefs').where({ name: 'north' }).increment('visits', 10)
      await transaction('reefs').where({ name: 'north' }).update({ visits: visits + 1 })
    })
    assert.equal(attempts, 2)
    assert.equal((await knex('reefs').where({ name: 'north' }).first()).visits, 12)
  })

  await step('restart', async () => {
    await restartTheNode()
    assert.deepEqual(await again(() => knex('sightings').count()), [{ count: '12' }])
    await knex('reefs').insert({ name: 'new' })
    assert.deepEqual((await knex('samples').where({ id: 1 }).first()).raw, SAMPLE.raw)
  })

  await knex.destroy()
})
