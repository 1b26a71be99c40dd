//! Converts catalog entries of formats 1 and 2 to the current format, field by field.
//!
//! Format 2 added index options, INCLUDE columns and deferrable constraints. Schemas and sequences never changed.

use rockpool_catalog::{CATALOG_FORMAT_VERSION, Entry, Reader, Writer, write_expression};
use rockpool_plan::encode_unbound_sql;
use rockpool_types::Result;

/// Returns true for the catalog formats that earlier releases wrote.
pub(super) fn is_old_format(format: u8) -> bool {
    matches!(format, 1 | 2)
}

/// Converts an entry to the current format, leaving its expressions as SQL text.
pub(super) fn convert_to_current_format(entry: Entry, format: u8, fields: &[u8]) -> Result<Vec<u8>> {
    if !matches!(entry, Entry::Table(_)) {
        return Ok([&[CATALOG_FORMAT_VERSION], fields].concat());
    }
    let mut converter = Converter { from: Reader::after_format_byte(fields), to: Writer::new(), format };
    converter.copy_table()?;
    Ok(converter.to.finish())
}

/// Copies a table entry from an old format to the current one, with one method per kind of field.
struct Converter<'a> {
    from: Reader<'a>,
    to: Writer,
    format: u8,
}

impl Converter<'_> {
    fn copy_table(&mut self) -> Result<()> {
        self.copy_u32()?;
        // Copy the schema, name and owner.
        (0..3).try_for_each(|_| self.copy_text())?;
        self.copy_list(Self::copy_column)?;
        self.copy_list(Self::copy_index)?;
        self.copy_list(Self::copy_foreign_key)?;
        self.copy_list(Self::copy_check_constraint)
    }

    fn copy_column(&mut self) -> Result<()> {
        self.copy_text()?;
        // Copy the type OID, the type modifier and four flags: not null, dropped, hidden, identity.
        self.copy_bytes(4 + 4 + 4)?;
        self.copy_optional(Self::copy_expression)
    }

    fn copy_index(&mut self) -> Result<()> {
        self.copy_u32()?;
        self.copy_text()?;
        self.copy_list(Self::copy_u32)?;
        // Copy three flags: unique, primary, constraint.
        self.copy_bytes(3)?;
        self.copy_optional(Self::copy_expression)?;
        if self.format == 1 {
            // Format 1 has no index options and no INCLUDE columns.
            self.to.write_count(0);
            self.to.write_count(0);
        } else {
            self.copy_list(|this| this.copy_optional(Self::copy_text).and_then(|()| this.copy_bytes(2)))?;
            self.copy_list(Self::copy_u32)?;
        }
        self.copy_deferral()
    }

    fn copy_foreign_key(&mut self) -> Result<()> {
        self.copy_u32()?;
        self.copy_text()?;
        self.copy_list(Self::copy_u32)?;
        self.copy_u32()?;
        self.copy_list(Self::copy_u32)?;
        // Copy the ON DELETE and ON UPDATE actions.
        self.copy_bytes(2)?;
        self.copy_deferral()
    }

    fn copy_check_constraint(&mut self) -> Result<()> {
        self.copy_u32()?;
        self.copy_text()?;
        self.copy_expression()
    }

    fn copy_deferral(&mut self) -> Result<()> {
        self.to.write_byte(if self.format == 1 { 0 } else { self.from.read_byte()? });
        Ok(())
    }

    fn copy_expression(&mut self) -> Result<()> {
        write_expression(&mut self.to, &encode_unbound_sql(&self.from.read_text()?));
        Ok(())
    }

    fn copy_bytes(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.from.read_byte().map(|byte| self.to.write_byte(byte)))
    }

    fn copy_u32(&mut self) -> Result<()> {
        self.copy_bytes(4)
    }

    fn copy_text(&mut self) -> Result<()> {
        self.to.write_bytes(self.from.read_bytes()?);
        Ok(())
    }

    fn copy_optional(&mut self, item: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let present = self.from.read_bool()?;
        self.to.write_bool(present);
        if present { item(self) } else { Ok(()) }
    }

    fn copy_list(&mut self, item: impl Fn(&mut Self) -> Result<()>) -> Result<()> {
        let count = self.from.read_count()?;
        self.to.write_count(count);
        (0..count).try_for_each(|_| item(self))
    }
}
