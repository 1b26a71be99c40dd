//! Tests of COPY statement parsing and of reading chunked COPY data.

use rockpool_types::{Encoding, Result, SqlError, SqlState, TextContext, Type, Value, encode_text};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::{CopyDecoder, CopyEncoder, CopyReader, CopyRow, CopyStatement, parse_copy};

fn parse_copy_statement(sql: &str) -> Result<CopyStatement> {
    parse_copy(&mut Parser::new(&PostgreSqlDialect {}).try_with_sql(sql).unwrap()).unwrap().unwrap()
}

/// Parses `data` once per chunk size, and checks that all results agree.
fn read_with_all_chunk_sizes(sql: &str, data: &str) -> Result<Vec<CopyRow>> {
    let copy = parse_copy_statement(sql)?;
    let mut answers: Vec<Result<Vec<CopyRow>>> = Vec::new();
    for size in 1..=data.len() {
        let mut reader = CopyReader::new(copy.format());
        let mut rows = Vec::new();
        let mut run = || -> Result<()> {
            for piece in data.as_bytes().chunks(size) {
                reader.push(piece)?;
                while let Some(row) = reader.next_row(false)? {
                    rows.push(row);
                }
            }
            while let Some(row) = reader.next_row(true)? {
                rows.push(row);
            }
            Ok(())
        };
        answers.push(run().map(|()| rows));
    }
    for pair in answers.windows(2) {
        assert_eq!(pair[0].as_ref().ok(), pair[1].as_ref().ok(), "{data:?}");
    }
    answers.swap_remove(0)
}

fn row(fields: &[&str]) -> CopyRow {
    fields.iter().map(|field| (*field != "NULL").then(|| field.as_bytes().to_vec())).collect()
}

fn as_borrowed_fields(row: &CopyRow) -> Vec<Option<&[u8]>> {
    row.iter().map(Option::as_deref).collect()
}

#[test]
fn parses_copy_statements_and_options() {
    let table = parse_copy_statement("COPY s.\"T\" (a, \"B\") FROM STDIN").unwrap();
    assert!(table.is_from_client());
    assert_eq!(
        table.insert_sql(2, 2),
        "INSERT INTO s.\"T\" (a, \"B\") OVERRIDING SYSTEM VALUE VALUES ($1, $2), ($3, $4)"
    );
    assert_eq!(table.select_sql(), format!("SELECT a, \"B\" FROM {} s.\"T\"", super::COPIED_TABLE));
    let query = parse_copy_statement("copy (select 1 as x) to stdout with (format csv, header)").unwrap();
    assert_eq!(query.select_sql(), "SELECT * FROM (SELECT 1 AS x) AS copied");
    assert!(query.format().has_header() && !query.is_from_client());
    assert!(
        parse_copy_statement("COPY t FROM STDIN WITH (FREEZE on, FORMAT csv, HEADER on)")
            .unwrap()
            .format()
            .has_header()
    );
    assert!(!parse_copy_statement("COPY t FROM STDIN (HEADER OFF)").unwrap().format().has_header());
    for refused in ["COPY t TO '/tmp/x'", "COPY t FROM PROGRAM 'ls'", "COPY t TO STDOUT (QUOTE '|')"] {
        assert_eq!(parse_copy_statement(refused).unwrap_err().state, SqlState::FEATURE_NOT_SUPPORTED, "{refused}");
    }
    let twice = parse_copy_statement("COPY t TO STDOUT (FORMAT csv, FORMAT binary)").unwrap_err();
    assert_eq!(twice.state, SqlState::SYNTAX_ERROR);
    assert_eq!(parse_copy_statement("COPY t (a, b, a) TO STDOUT").unwrap_err().state, SqlState::DUPLICATE_COLUMN);
    for wrong in
        ["COPY t TO STDOUT (DELIMITER 'a')", "COPY t TO STDOUT (FORMAT parquet)", "COPY t TO STDOUT (NULL '\n')"]
    {
        assert_eq!(parse_copy_statement(wrong).unwrap_err().state, SqlState::INVALID_PARAMETER_VALUE, "{wrong}");
    }
}

#[test]
fn reads_text_format_in_any_chunk_size() {
    let rows = read_with_all_chunk_sizes(
        "COPY t FROM STDIN",
        "1\tann\t\\N\n2\tb\\tc\\\\\\n\\x41\\101\té\n\\\n\\N\n\\.\nrest\n",
    )
    .unwrap();
    assert_eq!(rows, [row(&["1", "ann", "NULL"]), row(&["2", "b\tc\\\nAA", "é"]), row(&["\nN"])]);
    let rows = read_with_all_chunk_sizes("COPY t FROM STDIN DELIMITER ';' NULL 'nil'", "1;nil;\\;\r\nx;;").unwrap();
    assert_eq!(rows, [row(&["1", "NULL", ";"]), row(&["x", "", ""])]);
    assert_eq!(read_with_all_chunk_sizes("COPY t FROM STDIN", "a\\377\n").unwrap(), [[Some(b"a\xff".to_vec())]]);
}

#[test]
fn reads_csv_in_any_chunk_size() {
    let sql = "COPY t FROM STDIN WITH (FORMAT csv, HEADER true)";
    let rows = read_with_all_chunk_sizes(sql, "a,b\n1,\"x \"\"y\"\"\nz\"\n,\"\"\n\"é\",2").unwrap();
    assert_eq!(rows, [row(&["1", "x \"y\"\nz"]), row(&["NULL", ""]), row(&["é", "2"])]);
    let rows = read_with_all_chunk_sizes("COPY t FROM STDIN CSV QUOTE '''' ESCAPE '\\'", "'a\\'b\n',c\n").unwrap();
    assert_eq!(rows, [row(&["a'b\n", "c"])]);
    assert_eq!(
        read_with_all_chunk_sizes("COPY t FROM STDIN CSV", "\"abc\n").unwrap_err().state,
        SqlState::BAD_COPY_FILE_FORMAT
    );
}

#[test]
fn text_and_csv_rows_round_trip() {
    let fields = ["", "NULL", "\\N", "a\tb\n\r\\", "\"", ",", "\\.", " é ", "x;y"];
    for options in
        ["", "(FORMAT csv)", "(DELIMITER ';', NULL 'nil')", "(FORMAT csv, QUOTE '''', ESCAPE '\\', NULL 'nil')"]
    {
        let writer = parse_copy_statement(&format!("COPY t TO STDOUT {options}")).unwrap();
        let mut out = Vec::new();
        writer.format().write_row(&as_borrowed_fields(&row(&fields)), &mut out);
        for field in fields {
            writer.format().write_row(&as_borrowed_fields(&row(&[field])), &mut out);
        }
        let text = String::from_utf8(out).unwrap();
        let rows = read_with_all_chunk_sizes(&format!("COPY t FROM STDIN {options}"), &text).unwrap();
        let expected: Vec<CopyRow> = std::iter::once(row(&fields)).chain(fields.map(|field| row(&[field]))).collect();
        assert_eq!(rows, expected, "{options}: {text:?}");
    }
}

#[test]
fn reads_binary_in_any_chunk_size_and_rejects_corruption() {
    let copy = parse_copy_statement("COPY t FROM STDIN WITH (FORMAT binary)").unwrap();
    let rows = [vec![Some(vec![0, 0, 0, 7]), None], vec![Some(vec![]), Some(b"PGCOPY\n".to_vec())]];
    let mut data = copy.format().head();
    rows.iter().for_each(|row| copy.format().write_row(&as_borrowed_fields(row), &mut data));
    let without_tail = data.len();
    data.extend(copy.format().tail());
    let read = |data: &[u8], size: usize| -> Result<Vec<CopyRow>> {
        let (mut reader, mut rows) = (CopyReader::new(copy.format()), Vec::new());
        for piece in data.chunks(size) {
            reader.push(piece)?;
            while let Some(row) = reader.next_row(false)? {
                rows.push(row);
            }
        }
        while let Some(row) = reader.next_row(true)? {
            rows.push(row);
        }
        Ok(rows)
    };
    for size in 1..=data.len() {
        assert_eq!(read(&data, size).unwrap(), rows, "in pieces of {size}");
        assert_eq!(read(&data[..without_tail], size).unwrap(), rows, "without its end, in pieces of {size}");
    }
    assert_eq!(read(&[], 1).unwrap_err().state, SqlState::BAD_COPY_FILE_FORMAT);
    let mut wrong = vec![data[..without_tail - 1].to_vec(), data[..12].to_vec(), [&data[..], b"x"].concat()];
    for (at, byte) in [(0, b'p'), (11, 1), (15, 0x80), (21, 0x80)] {
        let mut changed = data.clone();
        changed[at] = byte;
        wrong.push(changed);
    }
    for data in wrong {
        for size in [1, 7, data.len()] {
            assert_eq!(read(&data, size).unwrap_err().state, SqlState::BAD_COPY_FILE_FORMAT, "{data:?}");
        }
    }
}

fn columns() -> Vec<(String, Type)> {
    vec![("a".to_owned(), Type::Int4), ("b".to_owned(), Type::Text)]
}

/// Copies data into `t (a int, b text)` in chunks of every size. Returns the values, or the SQLSTATE and context.
fn copy_in(options: &str, data: &[u8]) -> String {
    let in_chunks = |size: usize| {
        let copy = parse_copy_statement(&format!("COPY t FROM STDIN {options}"))?;
        let (mut decoder, mut values) = (CopyDecoder::new(&copy, columns(), Encoding::default())?, Vec::new());
        for chunk in data.chunks(size).chain([&[][..]]) {
            decoder.push(chunk)?;
            while decoder.fill_batch(chunk.is_empty())?.is_some() {
                values.extend(decoder.take_batch(&TextContext::utc())?);
            }
        }
        let show = |value: &Value| match value {
            Value::Null => "NULL".to_owned(),
            value => encode_text(value, &Type::Text, &TextContext::utc()),
        };
        Ok(values.iter().map(show).collect::<Vec<_>>().join("|"))
    };
    let describe = |error: SqlError| format!("{} {}", error.state, error.context().unwrap_or_default());
    let mut results: Vec<String> =
        (1..=data.len().max(1)).map(|size| in_chunks(size).unwrap_or_else(describe)).collect();
    results.dedup();
    results.join(" or ")
}

/// The expected results are those of PostgreSQL 15.
#[test]
fn reads_line_ends_options_and_encodings_as_postgresql_does() {
    let cases: &[(&str, &[u8], &str)] = &[
        ("CSV HEADER", b"a,b\r1,x\r2,y\r", "1|x|2|y"),
        ("CSV HEADER", b"a,b\r\n1,\"x\r\ny\"\r\n2,y", "1|x\r\ny|2|y"),
        ("", b"1\tx\r2\ty\r\\.\r3", "1|x|2|y"),
        // PostgreSQL refuses these two.
        ("", b"1\tx\r\n2\ty\n", "1|x|2|y"),
        ("", b"1\tx\n2\ty\r\n", "1|x|2|y"),
        ("CSV", b"1,x\r2,y\r\n", "22P04 COPY t, line 3"),
        ("CSV", b"1,\"x\ny\"\r2,y\r", "1|x\ny|2|y"),
        ("", b"1\ta\\\nb\n2\tc\\", "1|a\nb|2|c"),
        ("", b"1\tx\\.\n2\ty\n", "1|x"),
        ("", b"1\tx\n\\.x\n", "22P04 COPY t, line 2"),
        ("CSV", b"1,\\.\n\\.,x\n", "22P02 COPY t, line 2, column a: \"\\.\""),
        ("CSV", b"1,x\n2,\"a\nb\"\nc,d\n", "22P02 COPY t, line 4, column a: \"c\""),
        ("CSV", b"1,x\n2\n", "22P04 COPY t, line 2: \"2\""),
        ("CSV", b"1,x,y\n", "22P04 COPY t, line 1: \"1,x,y\""),
        ("CSV", b"1,\"x", "22P04 COPY t, line 1: \"1,\"x\""),
        ("CSV", b"1,\xe9t\xe9\n", "22021 COPY t, line 1"),
        ("(FORMAT csv, ENCODING 'latin1')", b"1,\xe9t\xe9\n", "1|été"),
        ("ENCODING 'windows-1252'", b"1\t\x80\\303\\251\n", "1|€é"),
        ("ENCODING 'win1252'", b"1\t\x81\n", "22P05 COPY t, line 1"),
        ("(ENCODING 'nothing')", b"", "22023 "),
        ("(FORMAT csv, FORCE_NULL (a, b))", b"\"\",\"\"\n", "NULL|NULL"),
        ("CSV FORCE NOT NULL b", b",\n", "NULL|"),
        ("(FORMAT csv, FORCE_NULL (b), FORCE_NOT_NULL (b))", b"1,\n2,\"\"\n", "1||2|NULL"),
        ("(FORMAT csv, FORCE_NULL (c))", b"", "42703 "),
        ("(FORCE_NULL (a))", b"", "0A000 "),
        ("(FORMAT csv, FORCE_QUOTE *)", b"", "0A000 "),
        ("(FORMAT csv, FORCE_NULL *)", b"", "22023 "),
        ("(FORMAT csv, HEADER MATCH)", b"a,\"b\"\n1,x\n", "1|x"),
        ("(HEADER match)", b"b\ta\n", "22P04 COPY t, line 1: \"b\ta\""),
        ("(HEADER match)", b"a\n", "22P04 COPY t, line 1: \"a\""),
        ("(HEADER 2)", b"", "42601 "),
        ("(nothing)", b"", "42601 "),
        ("(DELIMITER 'ab')", b"", "0A000 "),
        ("USING DELIMITERS 'X' WITH NULL AS ''", b"1X\n", "1|NULL"),
        ("(FORMAT binary, HEADER)", b"", "0A000 "),
        ("WHERE a IN (SELECT 1)", b"", "0A000 "),
        ("CSV ESCAPE '\\'", b"1,\"a\\\\\"\n2,\"\\b\\\"\"\n", "1|a\\|2|\\b\""),
    ];
    for (options, data, expected) in cases {
        assert_eq!(copy_in(options, data), *expected, "{options}: {}", data.escape_ascii());
    }
}

#[test]
fn writes_forced_quotes_and_other_encodings() {
    let copy_out = |options: &str, text: &str| -> Result<Vec<u8>> {
        let copy = parse_copy_statement(&format!("COPY t TO STDOUT {options}"))?;
        let encoder = CopyEncoder::new(&copy, columns(), Encoding::of_setting(Some("WIN1252")))?;
        let mut out = encoder.head()?;
        encoder.write_row(&[Value::Null, Value::text(text)], &TextContext::utc(), &mut out).map(|()| out)
    };
    assert_eq!(copy_out("(FORMAT csv, HEADER, FORCE_QUOTE *)", "€").unwrap(), b"a,b\n,\"\x80\"\n");
    assert_eq!(copy_out("CSV FORCE QUOTE a ENCODING 'latin9'", "€").unwrap(), b",\xa4\n");
    assert_eq!(copy_out("(ENCODING latin1)", "€").unwrap_err().state, SqlState::UNTRANSLATABLE_CHARACTER);
}

#[test]
fn a_condition_filters_the_inserted_rows_and_errors_name_their_lines() {
    let copy = parse_copy_statement("COPY s.t FROM STDIN WHERE t.a > 1").unwrap();
    let mut decoder = CopyDecoder::new(&copy, columns(), Encoding::default()).unwrap();
    assert_eq!(
        decoder.insert_sql(1),
        "INSERT INTO s.t OVERRIDING SYSTEM VALUE SELECT * FROM (VALUES ($1::integer, $2::text)) AS t (a, b) WHERE t.a > 1"
    );
    decoder.push(b"1\ta\n2\tb\n").unwrap();
    assert_eq!(decoder.fill_batch(true), Ok(Some(2)));
    decoder.take_batch(&TextContext::utc()).unwrap();
    let located = |state| decoder.locate_error(SqlError::new(state, ""));
    assert_eq!(located(SqlState::UNIQUE_VIOLATION).context(), Some("COPY t, lines 1 to 2"));
    assert_eq!(located(SqlState::QUERY_CANCELED).context(), None);
}
