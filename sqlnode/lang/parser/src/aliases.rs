//! Former names of public items, retained so that existing code still compiles.

use crate::parse::Statement;

impl Statement {
    #[doc(hidden)]
    pub fn shape(&self) -> u64 {
        self.fingerprint()
    }

    #[doc(hidden)]
    pub fn shape_text(&self) -> String {
        self.normalized_text()
    }
}
