//! The rows of TPC-H, from the `tpchgen` crate.

use std::fmt::{Display, Write as _};
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator, PartSuppGenerator,
    RegionGenerator, SupplierGenerator,
};

/// Returns each table's name and rows, as text for `COPY` with the delimiter `|`.
pub(super) fn tables(scale: f64) -> [(&'static str, String); 8] {
    [
        ("region", to_lines(RegionGenerator::new(scale, 1, 1).iter())),
        ("nation", to_lines(NationGenerator::new(scale, 1, 1).iter())),
        ("part", to_lines(PartGenerator::new(scale, 1, 1).iter())),
        ("supplier", to_lines(SupplierGenerator::new(scale, 1, 1).iter())),
        ("partsupp", to_lines(PartSuppGenerator::new(scale, 1, 1).iter())),
        ("customer", to_lines(CustomerGenerator::new(scale, 1, 1).iter())),
        ("orders", to_lines(OrderGenerator::new(scale, 1, 1).iter())),
        ("lineitem", to_lines(LineItemGenerator::new(scale, 1, 1).iter())),
    ]
}

fn to_lines(rows: impl Iterator<Item = impl Display>) -> String {
    let mut text = String::new();
    for row in rows {
        let _ = write!(text, "{row}");
        // The generator ends each row with a delimiter.
        text.pop();
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use crate::analytics::tpch_queries::{QUERIES, query};

    #[test]
    fn every_parameter_is_replaced() {
        for number in 1..=QUERIES {
            let text = query(number, 0.1).unwrap();
            assert!(!text.contains(':'), "{text}");
        }
        assert!(query(16, 0.1).unwrap().contains("(49, 14, 23, 45, 19, 3, 36, 9)"));
    }
}
