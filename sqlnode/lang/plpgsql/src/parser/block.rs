//! Parses blocks, with their declarations and exception handlers.

use rockpool_types::{Result, SqlError};

use super::state::{Parser, syntax_error};
use crate::conditions::Condition;
use crate::lexer::tokenize;
use crate::syntax::{Block, Declaration, Handlers, NameConflict, Program, Signature, TypeName};

const CONFLICT_OPTIONS: [(&str, NameConflict); 3] = [
    ("variable_conflict error", NameConflict::Error),
    ("variable_conflict use_variable", NameConflict::UseVariable),
    ("variable_conflict use_column", NameConflict::UseColumn),
];

/// Parses the body of a routine or of a DO statement.
pub fn parse(source: &str, signature: &Signature<'_>) -> Result<Program> {
    let tokens = tokenize(source)?;
    let mut parser = Parser::new(source, &tokens, signature.name, signature.returns);
    for name in signature.parameters.iter().chain(signature.implicit) {
        let slot = parser.declare(name);
        if slot < signature.parameters.len() {
            parser.alias(&format!("${}", slot + 1), slot);
        }
    }
    let found = parser.declare("found");
    let (conflict, body) = parser.program().map_err(|error| {
        error.with_context(format!(
            "compilation of PL/pgSQL function \"{}\" near line {}",
            signature.name,
            parser.line()
        ))
    })?;
    Ok(Program { body, variables: parser.variables, found, conflict, sql: parser.sql, types: parser.types })
}

impl<'a> Parser<'a> {
    fn program(&mut self) -> Result<(Option<NameConflict>, Block)> {
        let mut conflict = None;
        while self.take("#") {
            if !["print_strict_params on", "print_strict_params off", "option dump"].iter().any(|it| self.take(it)) {
                conflict = Some(self.take_one_of(&CONFLICT_OPTIONS).ok_or_else(|| self.unexpected())?);
            }
        }
        let label = self.label()?;
        let body = self.block(label)?;
        self.take(";");
        if self.at < self.tokens.len() { Err(self.unexpected()) } else { Ok((conflict, body)) }
    }

    pub(super) fn label(&mut self) -> Result<Option<&'a str>> {
        if !self.take("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect(">>").map(|()| Some(label))
    }

    pub(super) fn end_label(&mut self, label: Option<&str>) -> Result<()> {
        if self.name_at(self.at).is_none() {
            return Ok(());
        }
        match self.name()? {
            name if Some(name) == label => Ok(()),
            name => Err(syntax_error(format!("end label \"{name}\" differs from the block's label"))),
        }
    }

    pub(super) fn block(&mut self, label: Option<&str>) -> Result<Block> {
        self.scoped(label, |parser, depth| {
            let (mut declarations, declares) = (Vec::new(), parser.peek() == "declare");
            while declares && parser.peek() != "begin" {
                if !parser.take("declare") {
                    parser.declaration(&mut declarations)?;
                    parser.expect(";")?;
                }
            }
            parser.expect("begin")?;
            let statements = parser.statements()?;
            let handlers = parser.take("exception").then(|| parser.handlers()).transpose()?;
            parser.expect("end")?;
            parser.end_label(label)?;
            Ok(Block { depth, declarations, statements, handlers })
        })
    }

    fn declaration(&mut self, declarations: &mut Vec<Declaration>) -> Result<()> {
        let name = self.name()?;
        if self.is_declared_here(name) {
            return Err(syntax_error(format!("duplicate declaration at or near \"{name}\"")));
        }
        if self.take("alias for") {
            return self.variable().map(|slot| self.alias(name, slot));
        }
        if let Some(scroll) =
            self.take_one_of(&[("cursor", true), ("scroll cursor", true), ("no scroll cursor", false)])
        {
            return self.cursor_declaration(name, scroll, declarations);
        }
        let (constant, ty) = (self.take("constant"), self.type_name(&["collate", "not", "default", ":=", "="])?);
        if self.take("collate") {
            return Err(SqlError::unsupported("COLLATE in the declaration of a variable"));
        }
        let not_null = self.take("not null");
        let default =
            ["default", ":=", "="].iter().any(|word| self.take(word)).then(|| self.expression(&[])).transpose()?;
        if not_null && default.is_none() {
            let message = format!("variable \"{name}\" is declared NOT NULL, so it needs a default value");
            return Err(SqlError::new(rockpool_types::SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        let slot = self.declare(name);
        self.constants.extend(constant.then_some(slot));
        declarations.push(Declaration { slot, ty, not_null, default });
        Ok(())
    }

    pub(super) fn type_name(&mut self, ends: &[&str]) -> Result<TypeName> {
        let tokens = self.skip_to(ends)?;
        let sign = tokens.end.saturating_sub(2).max(tokens.start);
        let ty = match (self.word_at(sign), self.word_at(sign + 1), self.variable_at(tokens.start)) {
            _ if tokens.is_empty() => return Err(self.unexpected()),
            ("%", "rowtype", _) => TypeName::Row(self.text_of(tokens.start..sign).to_owned()),
            ("%", "type", Some((slot, end))) if end == sign => TypeName::Like(slot),
            _ => TypeName::Written(self.text_of(tokens).to_owned()),
        };
        self.types.push(ty.clone());
        Ok(ty)
    }

    fn handlers(&mut self) -> Result<Handlers> {
        let (sqlstate, sqlerrm, mut list) = (self.declare("sqlstate"), self.declare("sqlerrm"), Vec::new());
        self.constants.extend([sqlstate, sqlerrm]);
        while list.is_empty() || self.peek() == "when" {
            self.expect("when")?;
            let mut conditions = Vec::new();
            while conditions.is_empty() || self.take("or") {
                match self.take("others") {
                    true => conditions.push(Condition::Others),
                    false => conditions.extend(self.condition()?.0.into_iter().map(Condition::State)),
                }
            }
            self.expect("then")?;
            list.push((conditions, self.statements()?));
        }
        Ok(Handlers { sqlstate, sqlerrm, list })
    }
}
