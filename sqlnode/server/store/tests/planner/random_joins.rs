//! Generated joins must return the same rows with and without the optimizer, whatever the statistics say.

use rockpool_base::mix;
use rockpool_sql::{SchemaChangeMode, set_schema_change_mode};

use crate::database::Database;

struct Generator {
    state: u64,
    table_count: usize,
}

impl Generator {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.state = mix(self.state, 1);
        choices[self.state as usize % choices.len()].clone()
    }

    fn column(&mut self, tables: &[usize]) -> String {
        format!("t{}.{}", self.pick(tables), self.pick(&["id", "a", "b"]))
    }

    fn condition(&mut self, left: &[usize], right: &[usize]) -> String {
        let (x, y, z) = (self.column(left), self.column(right), self.column(left));
        let (table, key) = (self.pick(&["p", "q", "r"]), self.pick(&["id", "a", "b"]));
        let equality = format!("{x} = {y}");
        let other = self.pick(&[
            format!("{x} < {y}"),
            format!("{x} = 2"),
            format!("{y} IS NULL"),
            format!("{x} = {y} AND {z} > 1"),
            format!("{x} + {z} = {y}"),
            format!("coalesce({x}, 1) = {y}"),
            format!("({x} = 1 AND {y} > 2 OR {z} IS NULL AND {y} = 1)"),
            format!("{x} IN (SELECT {key} FROM {table} WHERE id < 4)"),
            format!("EXISTS (SELECT FROM {table} s WHERE s.{key} = {x} AND s.b <> {y})"),
            format!("NOT EXISTS (SELECT FROM {table} s WHERE s.{key} = {y})"),
            format!("{x} >= (SELECT min(s.a) FROM {table} s JOIN q u ON u.id = s.b WHERE s.{key} = {y})"),
        ]);
        self.pick(&[equality, other.clone(), other])
    }

    /// Returns a FROM item and the numbers of its tables.
    fn join(&mut self, size: usize) -> (String, Vec<usize>) {
        if size == 1 {
            self.table_count += 1;
            let table = self.pick(&["p", "q", "r", "(SELECT id, coalesce(a, 0) a, b FROM q)"]);
            return (format!("{table} t{}", self.table_count), vec![self.table_count]);
        }
        let right_size = self.pick(&[1, 1, size / 2, size - 1]);
        let ((left, lefts), (right, rights)) = (self.join(size - right_size), self.join(right_size));
        let kind = self.pick(&["INNER", "INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL"]);
        let on = match kind {
            "FULL" => format!("{} = {}", self.column(&lefts), self.column(&rights)),
            _ => self.condition(&lefts, &rights),
        };
        (format!("({left} {kind} JOIN {right} ON {on})"), [lefts, rights].concat())
    }
}

#[test]
fn reordered_joins_keep_their_rows() {
    let mut db = Database::new("");
    set_schema_change_mode(&db.session, SchemaChangeMode::Transactional);
    for (table, analyzed_rows) in [("p", 5), ("q", 300), ("r", 2_000)] {
        db.run(&format!(
            "CREATE TABLE {table} (id int PRIMARY KEY, a int, b int); CREATE INDEX ON {table} (a);
             INSERT INTO {table} SELECT n, n / 2, n % 9 FROM generate_series(1, {analyzed_rows}) n;
             ANALYZE {table}; TRUNCATE {table}; INSERT INTO {table}
             SELECT n, nullif(n * {analyzed_rows} % 7 / 2, 0), nullif(n % 4, 3) FROM generate_series(1, 5) n"
        ));
    }
    for seed in 0..1_000 {
        let mut generator = Generator { state: seed, table_count: 0 };
        let (from, tables) = generator.join(2 + seed as usize % 4);
        let (condition, column) = (generator.condition(&tables, &tables), generator.column(&tables));
        db.assert_same_unoptimized(&generator.pick(&[
            format!("SELECT * FROM {from}"),
            format!("SELECT * FROM {from} WHERE {condition}"),
            format!("SELECT {column} FROM {from} WHERE {condition} ORDER BY 1 LIMIT 3"),
        ]));
    }
}
