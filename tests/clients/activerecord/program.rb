# Rails' ActiveRecord, its migrations and its schema.rb: a program as its users write it.

require "active_record"
require "pg"
require "stringio"

$stdout.sync = true
@failed = []

# A step that fails is told and does not end the program: one run shows all that fails.
def step(name)
  puts "begin #{name}"
  yield
  puts "ok #{name}"
rescue StandardError, ScriptError => error
  @failed << name
  warn error.full_message(highlight: false)
  warn "  in: #{error.sql}" if error.respond_to?(:sql)
  puts "failed #{name} #{sqlstate(error)} #{error.message}".tr("\n", " ")[0, 400]
end

# The SQLSTATE that an error was raised from.
def sqlstate(error)
  error = error.cause until error.nil? || error.is_a?(PG::Error)
  error&.result&.error_field(PG::Result::PG_DIAG_SQLSTATE)
end

def equal(found, wanted)
  raise "found #{found.inspect}, wanted #{wanted.inspect}" unless found == wanted
end

def refused(kind)
  ActiveRecord::Base.transaction(requires_new: true) { yield }
rescue kind
  nil
else
  raise "#{kind} did not come"
end

class Reef < ActiveRecord::Base
  has_many :sightings
  validates :name, presence: true
end

class Sighting < ActiveRecord::Base
  belongs_to :reef
  has_and_belongs_to_many :tags
  scope :turtles, -> { where("species ILIKE ?", "TURT%") }
end

class Tag < ActiveRecord::Base
  has_and_belongs_to_many :sightings
end

class Sample < ActiveRecord::Base
  attribute :span, :interval
end

SAMPLE = {
  "id" => 1,
  "small" => -32_768,
  "large" => 2**63 - 1,
  "price" => BigDecimal("12345678901234567890.123456789"),
  "ratio" => 0.1,
  "label" => "Ärger, 'quotes', \"more\", \\ and\nlines 🐠",
  "valid_now" => true,
  "taken" => Time.utc(2024, 2, 29, 23, 59, 59, 123_456),
  "day" => Date.new(1582, 10, 15),
  "span" => ActiveSupport::Duration.parse("P3DT4S"),
  "code" => "01234567-89ab-cdef-0123-456789abcdef",
  "document" => { "a" => [1, 2.5, nil, true], "ü" => { "b" => "c" } },
  "counts" => [1, nil, -3],
  "tags" => ["plain", 'with "quotes"', "and, commas", "NULL", ""],
  "raw" => (0..255).to_a.pack("C*"),
}.freeze
NOTHING = SAMPLE.transform_values { nil }.merge("id" => 2).freeze

# Runs the block in a serializable transaction until it was not disturbed; answers how many it took.
def retrying
  (1..20).each do |attempt|
    Reef.transaction(isolation: :serializable) { yield attempt }
    return attempt
  rescue ActiveRecord::SerializationFailure, ActiveRecord::Deadlocked
    sleep rand * 0.02 * attempt
  end
  raise "too many retries"
end

puts "version #{ActiveRecord.version}, pg #{PG::VERSION}"
ActiveRecord::Migration.verbose = false
ActiveRecord::Base.establish_connection(
  adapter: "postgresql", host: ENV["PGHOST"], port: ENV["PGPORT"], username: ENV["PGUSER"], password: ENV["PGPASSWORD"],
  database: ENV["PGDATABASE"], sslmode: ENV["PGSSLMODE"], sslrootcert: ENV["PGSSLROOTCERT"], pool: 4
)
base = ActiveRecord::Base

step "connect" do
  equal base.connection.select_value("SELECT current_user"), ENV["PGUSER"]
  raise "old: #{base.connection.database_version}" if base.connection.database_version < 150_000
end

migrations = ActiveRecord::MigrationContext.new(File.join(__dir__, "migrate"), ActiveRecord::SchemaMigration)

step "migrate" do
  migrations.migrate
  equal migrations.needs_migration?, false
  migrations.migrate
end

step "downgrade" do
  migrations.rollback(3)
  equal base.connection.table_exists?(:reefs), false
  migrations.migrate
end

step "write" do
  [Reef, Sighting, Tag, Sample].each(&:reset_column_information)
  north = Reef.create!(name: "north", depth: "12.5")
  Reef.insert_all!([{ name: "South", depth: 3 }, { name: "empty", depth: nil }].map { |row|
    row.merge(created_at: Time.now, updated_at: Time.now) })
  equal base.connection.select_values("SELECT name FROM reef_zones ORDER BY zone, name"), %w[empty south north]
  10.times { |day| north.sightings.create!(species: "turtle", seen: Time.utc(2024, 1, day + 1)) }
  moray = north.sightings.create!(species: "moray", tags: [Tag.create!(name: "shy"), Tag.create!(name: "night")])
  equal moray.tags.size, 2
  north.sightings << Sighting.new(species: "parrotfish")
  Reef.where(name: "north").update_all("visits = visits + 1")
  Reef.upsert({ name: "south", depth: 4, created_at: Time.now, updated_at: Time.now }, unique_by: :name)
  equal Reef.find_or_create_by!(name: "south").depth, 4
end

step "read" do
  equal Reef.includes(:sightings).order(:name).map { |reef| [reef.name, reef.depth, reef.visits, reef.sightings.size] },
        [["empty", nil, 0, 0], ["north", BigDecimal("12.5"), 1, 12], ["south", BigDecimal(4), 0, 0]]
  page = Sighting.turtles.eager_load(:reef).where(reefs: { depth: 10..20, name: %w[north south] }).order(seen: :desc).limit(2).offset(3)
  equal page.map { |sighting| [sighting.seen.day, sighting.reef.name] }, [[7, "north"], [6, "north"]]
  equal Reef.left_joins(:sightings).group(:name).having("count(sightings.id) > 0").count("sightings.id"), { "north" => 12 }
  equal Sighting.joins(:tags).where(tags: { name: "shy" }).pluck(:species), ["moray"]
  equal Reef.where.missing(:sightings).order(:name).pluck(:name), %w[empty south]
  equal Reef.where(id: Sighting.where(species: "moray").select(:reef_id)).exists?, true
  equal Reef.average(:depth), BigDecimal("8.25")
  equal Sighting.in_batches(of: 5).map(&:count), [5, 5, 2]
  raise "no plan" unless Reef.where(name: "north").explain.include?("QUERY PLAN")
end

step "rollback" do
  Reef.transaction do
    Reef.delete_all
    raise ActiveRecord::Rollback
  end
  Reef.transaction do
    refused(ActiveRecord::RecordNotUnique) { Reef.create!(name: "north") } # in a savepoint
    Reef.lock.find_by!(name: "south").update!(visits: 7)
  end
  equal [Reef.sum(:visits), Reef.count], [8, 3]
  refused(ActiveRecord::InvalidForeignKey) { Sighting.insert!({ reef_id: -1, species: "ghost" }) }
  refused(ActiveRecord::StatementInvalid) { Reef.create!(name: "hill", depth: -1) }
  refused(ActiveRecord::NotNullViolation) { Reef.new.save!(validate: false) }
end

step "types" do
  [SAMPLE, NOTHING].each do |sample|
    Sample.create!(sample)
    equal Sample.find(sample["id"]).attributes, sample
  end
  found = Sample.where("document @> ?", { a: [1] }.to_json).where("document->'ü'->>'b' = ?", "c").where("? = ANY(tags)", "plain")
  equal found.where(code: SAMPLE["code"], day: SAMPLE["day"], large: SAMPLE["large"]).ids, [1]
end

step "reflect" do
  out = StringIO.new
  ActiveRecord::SchemaDumper.dump(base.connection, out)
  schema = out.string
  ['create_table "reefs", comment: "where divers go", force: :cascade', 't.decimal "depth", precision: 6, scale: 2, comment: "in metres"',
   't.integer "visits", default: 0, null: false', 't.index ["name"], name: "index_reefs_on_name", unique: true',
   't.check_constraint "depth >= (0)::numeric", name: "reefs_depth_check"', 't.index ["depth"], name: "index_reefs_on_depth", where: "(visits > 0)"',
   't.string "species", limit: 120, null: false', 't.datetime "seen", default: -> { "now()" }, null: false',
   't.index ["species", "seen"], name: "sightings_by_species", order: { seen: :desc }',
   'create_table "tags", id: :uuid, default: -> { "gen_random_uuid()" }, force: :cascade', 't.jsonb "document"', 't.integer "counts", array: true',
   'add_foreign_key "sightings", "reefs", on_delete: :cascade'].each do |line|
    raise "schema.rb lacks #{line}: #{schema}" unless schema.include?(line)
  end
  equal base.connection.primary_key("sightings"), "id"
  equal base.connection.foreign_keys("sightings").map(&:to_table), ["reefs"]
end

step "schema" do
  # What was dumped makes the same tables again.
  out = StringIO.new
  ActiveRecord::SchemaDumper.dump(base.connection, out)
  rows = Sample.count
  base.transaction do
    eval(out.string) # rubocop:disable Security/Eval
    again = StringIO.new
    ActiveRecord::SchemaDumper.dump(base.connection, again)
    equal again.string, out.string
    raise ActiveRecord::Rollback
  end
  equal Sample.count, rows
end

step "conflict" do
  attempts = retrying do |attempt|
    north = Reef.find_by!(name: "north")
    Thread.new { Reef.where(name: "north").update_all("visits = visits + 10"); base.connection_pool.release_connection }.join if attempt == 1
    north.update!(visits: north.visits + 1)
  end
  equal attempts, 2
  equal Reef.find_by!(name: "north").visits, 12
end

step "restart" do
  puts "restart"
  $stdin.gets
  tries = 0
  begin
    base.connection.verify! # as at the beginning of each request
    equal Sighting.count, 12
  rescue ActiveRecord::ActiveRecordError
    raise if (tries += 1) == 20

    sleep 0.1 * tries
    retry
  end
  Reef.create!(name: "new")
  equal Sample.find(1).raw, SAMPLE["raw"]
end

exit(@failed.empty? ? 0 : 1)
