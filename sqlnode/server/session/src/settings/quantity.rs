//! Numeric settings, which may have a unit of memory or time.

/// Units with their size in bytes, largest first.
const MEMORY_UNITS: &[(&str, i64)] = &[("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];
/// Units with their length in microseconds, largest first.
const TIME_UNITS: &[(&str, i64)] =
    &[("d", 86_400_000_000), ("h", 3_600_000_000), ("min", 60_000_000), ("s", 1_000_000), ("ms", 1_000), ("us", 1)];

/// The values that a numeric setting accepts.
pub(super) struct Quantity {
    pub(super) is_integer: bool,
    /// The unit of the bounds and of a bare number, such as `ms` or `8kB`. Empty for a plain number.
    pub(super) unit: &'static str,
    pub(super) least: f64,
    pub(super) most: f64,
}

impl Quantity {
    /// Returns the units that a value may have, and the size of the setting's own.
    fn units(&self) -> (&'static [(&'static str, i64)], i64) {
        let (factor, unit) = self.unit.strip_prefix('8').map_or((1, self.unit), |unit| (8, unit));
        let with_size = |units: &'static [(&'static str, i64)]| Some((units, factor * size_of_unit(units, unit)?));
        with_size(MEMORY_UNITS).or_else(|| with_size(TIME_UNITS)).unwrap_or((&[], 1))
    }

    /// Returns a value as `SHOW` prints it, in the largest unit that divides it, or a hint that says what is expected.
    pub(super) fn normalize(&self, text: &str) -> Result<String, String> {
        let (units, own_size) = self.units();
        let digits = text.trim().trim_end_matches(|c: char| c.is_ascii_alphabetic());
        let size = match &text.trim()[digits.len()..] {
            "" => Some(own_size),
            unit => size_of_unit(units, unit),
        };
        let number = digits.trim().parse::<f64>().ok().zip(size).map(|(it, size)| it * (size as f64 / own_size as f64));
        let number = number.map(|number| if self.is_integer { number.round_ties_even() + 0.0 } else { number });
        let Some(number) = number.filter(|number| (self.least..=self.most).contains(number)) else {
            let most = if self.most > 1e15 { format!("{:e}", self.most) } else { self.most.to_string() };
            let unit = if self.unit.is_empty() { String::new() } else { format!(", in units of {},", self.unit) };
            return Err(format!("a number from {} to {most}{unit} is expected", self.least));
        };
        let total = (number * own_size as f64) as i64;
        Ok(match units.iter().find(|(_, size)| total > 0 && total % size == 0) {
            Some((unit, size)) => format!("{}{unit}", total / size),
            None if self.is_integer => number.to_string(),
            None => format_real(number),
        })
    }
}

fn size_of_unit(units: &[(&str, i64)], name: &str) -> Option<i64> {
    units.iter().find(|unit| unit.0 == name).map(|unit| unit.1)
}

/// Formats a number with six significant digits, like C's `%g`.
fn format_real(number: f64) -> String {
    let rounded: f64 = format!("{number:.5e}").parse().unwrap_or(number);
    let scientific = format!("{rounded:e}");
    match scientific.split_once('e').and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => format!("{digits}e{exponent:+03}"),
        _ => rounded.to_string(),
    }
}
