//! Dumps keep text search columns, JSON paths and GIN indexes.

use super::{Database, restore_plain};

const SCHEMA: &str = r#"
    CREATE TABLE page (
        body text, language regconfig DEFAULT 'german', alert tsquery, tags text[],
        words tsvector GENERATED ALWAYS AS (setweight(to_tsvector(language, body), 'A')) STORED,
        facts jsonb CHECK (facts @? '$.depth ? (@ > 0)'), path jsonpath);
    CREATE INDEX page_words ON page USING gin (words, tags);
    CREATE INDEX page_facts ON page USING gin (facts jsonb_path_ops, to_tsvector('simple', body));
    INSERT INTO page (body, alert, facts, path) VALUES ('Die Häuser', 'haus:*A', '{"depth": 2}', '$.depth + 1')"#;

#[test]
fn search_columns_and_indexes_survive_a_dump() {
    let original = Database::empty();
    assert_eq!(original.psql([SCHEMA]), "");
    let dump = original.dump(&[]);
    assert!(dump.contains("USING gin (facts jsonb_path_ops, to_tsvector('simple'::regconfig, body))"), "{dump}");
    let copy = restore_plain("search.sql", &dump);
    assert_eq!(copy.dump(&[]), dump);
    let found =
        copy.psql(["SELECT words, words @@ alert, jsonb_path_query(facts, path) FROM page WHERE words @@ 'haus'"]);
    assert_eq!(found, "'haus':2A|t|3\n");
    assert!(copy.run("psql", &["-XAt", "-c", "\\dF+ english"]).contains("asciiword|english_stem"));
}
