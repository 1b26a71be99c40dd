//! Per-role defaults for session settings: `ALTER ROLE ann SET statement_timeout = '5s'`.
//!
//! Each is stored as `name=value`, as in PostgreSQL's `pg_roles`. They override the node's defaults, and are overridden
//! by a client's startup parameters.

use rockpool_session::Settings;
use rockpool_sql::{RoleSetting, SetValue, SqlError, Value};

use super::quota::{Quota, is_quota_setting};

/// Extracts the strings of a stored settings array.
pub(super) fn strings_from_array(stored: &Value) -> Vec<String> {
    match stored {
        Value::Array(array) => array.values.iter().filter_map(|text| text.as_str().map(str::to_owned)).collect(),
        _ => Vec::new(),
    }
}

/// Splits stored settings into names and values. Settings that this release does not know are skipped, so that they
/// cannot lock a role out.
pub(super) fn parse_name_value_pairs(listed: &[String]) -> Vec<(String, String)> {
    let pairs = listed.iter().filter_map(|one| one.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    pairs.filter(is_valid).collect()
}

pub(super) fn is_valid(setting: &(String, String)) -> bool {
    Settings::with_initial([setting.clone()]).is_ok()
}

/// Applies a change to a role's settings list. An invalid value is rejected now rather than at each login. `RESET ALL`
/// keeps quotas, which can only be reset by name.
pub(super) fn apply_setting_change(listed: &[String], change: &RoleSetting) -> Result<Vec<String>, SqlError> {
    let without = |name: &str| {
        let others = listed.iter().filter(|one| one.split_once('=').is_none_or(|(known, _)| known != name));
        others.cloned().collect::<Vec<_>>()
    };
    Ok(match change {
        RoleSetting::Reset(None) => listed.iter().filter(|one| is_quota_setting(one)).cloned().collect(),
        RoleSetting::Reset(Some(name)) | RoleSetting::Set(name, SetValue::Default) => without(name),
        RoleSetting::Set(name, value) => {
            let mut settings = Settings::default();
            settings.set(name, value, false)?;
            let value = settings.show(name)?;
            if is_quota_setting(name) {
                Quota::default().with_limit(name, &value)?;
            }
            let mut all = without(name);
            all.push(format!("{name}={value}"));
            all
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_setting_replaces_old_value_and_is_validated() {
        let set = |name: &str, value: &str| RoleSetting::Set(name.to_owned(), SetValue::Values(vec![value.to_owned()]));
        let one = apply_setting_change(&[], &set("statement_timeout", "5000")).unwrap();
        assert_eq!(one, ["statement_timeout=5s"]);
        let two = apply_setting_change(&one, &set("search_path", "mine")).unwrap();
        let two = apply_setting_change(&two, &set("statement_timeout", "1min")).unwrap();
        assert_eq!(two, ["search_path=mine", "statement_timeout=1min"]);
        assert_eq!(apply_setting_change(&two, &RoleSetting::Reset(Some("search_path".to_owned()))).unwrap(), two[1..]);
        assert!(apply_setting_change(&two, &RoleSetting::Reset(None)).unwrap().is_empty());
        assert!(apply_setting_change(&two, &set("statement_timeout", "soon")).is_err());
        assert!(apply_setting_change(&two, &set("no_such_setting", "1")).is_err());
        assert_eq!(
            parse_name_value_pairs(&["gone=1".to_owned(), "jit=off".to_owned()]),
            [("jit".to_owned(), "off".to_owned())]
        );
    }
}
