//! Schema changes of tables that inherit from others.
//!
//! A child has its own copies of its parents' columns and checks, which correspond by name.
//!
//! ```text
//!   define    INHERITS, INHERIT and NO INHERIT
//!   alter     which changes a child allows, and how those of a parent reach it
//! ```

mod alter;
mod define;
