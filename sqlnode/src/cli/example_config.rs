//! `rockpool-node example-config`. Its tests also generate `docs/reference/settings.md` from the same table.

use rockpool_cli::{split_default, wrap};
use rockpool_cluster::config::NodeSetting;

const COMMENT_WIDTH: usize = 98;

const HEADER: &str = "\
# Configuration of rockpool-node. It is read at start, from --config FILE or from rockpool.toml in
# the data folder. Environment variables override this file, and flags override both.
#
# Every setting is commented out. Its line shows the default, or an example where it says so.
";

/// Example values for the settings that have no fixed default.
const EXAMPLES: &[(&str, &str)] = &[
    ("advertise", "node1.example.org"),
    ("web", "0.0.0.0:443"),
    ("web_url", "https://chat.example.org"),
    ("one_address", "yes"),
    ("trusted_proxies", "127.0.0.1"),
    ("web_cert", "/etc/rockpool/web.crt"),
    ("web_key", "/etc/rockpool/web.key"),
    ("acme", "letsencrypt"),
    ("acme_email", "admin@example.org"),
    ("acme_ca", "/etc/rockpool/acme-ca.crt"),
    ("join", "node1.example.org:7400"),
    ("token", "TOKEN"),
    ("token_file", "/etc/rockpool/token"),
    ("store_password_file", "/etc/rockpool/store-password"),
    ("store_password", "SECRET"),
    ("ca_from", "/etc/rockpool/keys"),
    ("otlp", "http://127.0.0.1:4317"),
    ("sql_memory", "2GB"),
    ("passkey_origin", "https://chat.example.org"),
    ("mailbox_files_store", "s3://example/mailbox-files"),
    ("push_services", "https://push.example.org"),
    ("sign_ups", "invited"),
    ("stun", "0.0.0.0:3478"),
    ("ice_servers", "stun:turn.example.org:3478 turn:turn.example.org:3478"),
    ("turn_secret_file", "/etc/rockpool/turn-secret"),
    ("turn_secret", "SECRET"),
];

/// A setting's help text, split into meaning, default and example.
struct Description {
    meaning: &'static str,
    /// The setting's default: a literal value if the setting has no example, otherwise prose.
    default: &'static str,
    example: Option<&'static str>,
}

fn describe_setting(setting: &NodeSetting) -> Description {
    let (meaning, default) = split_default(setting.help);
    let example = EXAMPLES.iter().find(|(key, _)| *key == setting.key).map(|(_, value)| *value);
    Description { meaning, default: default.unwrap_or("none"), example }
}

/// Generates the example configuration file.
pub(super) fn example_config_text() -> String {
    let mut text = HEADER.to_owned();
    for setting in NodeSetting::all() {
        let Description { meaning, default, example } = describe_setting(setting);
        let mut comment = wrap(&format!("{meaning}."), COMMENT_WIDTH);
        if example.is_some() {
            comment.push(format!("Default: {default}. Example:"));
        }
        let value = example.unwrap_or(default);
        let value = value.parse::<i64>().map_or_else(|_| toml::Value::from(value), toml::Value::from);
        text += &format!("\n# {}\n#{} = {value}\n", comment.join("\n# "), setting.key);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use rockpool_cli::markdown_inline;
    use rockpool_cluster::config::NodeConfig;

    use super::*;

    const INTRODUCTION: &str = r#"# Node settings

<!-- Generated from the program. To update: UPDATE_GOLDENFILES=1 cargo test -p rockpool-sqlnode --lib reference_is_current -->

[`rockpool-node start`](node-cli.md#rockpool-node-start) reads its settings once, at start, from three places. Later ones win:

1. a TOML file: `--config FILE`, or else `rockpool.toml` in the data folder;
2. environment variables (an empty one counts as unset);
3. flags.

An unknown key or a bad value stops the node with exit status 2, and the message names the line, variable or flag.
`rockpool-node example-config` prints a commented file to start from. The file has no sections:

```toml
grpc = "10.0.0.5:7400"
advertise = "node1.example.org"
pg_connections_max = 200
```

Relative paths are relative to the working directory. Pass secrets in a file or a variable: other users can read flags.

| Key, flag, variable | Type | Default | Meaning |
|---|---|---|---|
"#;

    fn value_type_name(setting: &NodeSetting) -> &'static str {
        match setting.value_name {
            "DIR" => "folder",
            "FILE" => "file",
            "ADDR" => "`HOST:PORT`",
            "ADDR|off" => "`HOST:PORT` or `off`",
            "HOST" => "host name or IP address",
            "NETWORKS" => "IP addresses or networks, separated by commas",
            "URL" => "URL",
            "URL|embedded" => "URL or `embedded`",
            "URLS" => "URLs separated by spaces or commas",
            "AUTHORITY" => "name or URL",
            "ADDRESS" => "email address",
            "YES|NO" => "`yes` or `no` (`true`, `false`)",
            "on|off" => "`on` or `off` (`true`, `false`)",
            "T" | "TOKEN" | "SECRET" => "secret",
            "FILTER" => "log filter",
            "PERCENT" => "percentage",
            "COUNT" => "positive integer",
            "PLACE" => "folder or URL",
            "SIZE" => "size with unit",
            "DURATION" => "duration with unit",
            "WHO" | "LEVEL" => "keyword",
            other => panic!("{}: add the type {other} to this list", setting.key),
        }
    }

    #[test]
    fn the_settings_reference_is_current() {
        let mut page = INTRODUCTION.to_owned();
        for setting in NodeSetting::all() {
            let Description { meaning, default, example } = describe_setting(setting);
            assert!(meaning.split_whitespace().count() >= 4, "{} has no description", setting.key);
            let names =
                [Some(setting.key.to_owned()), setting.has_flag().then(|| setting.flag()), Some(setting.variable())];
            let names: Vec<String> = names.into_iter().flatten().map(|name| format!("`{name}`")).collect();
            let default = if example.is_some() { markdown_inline(default) } else { format!("`{default}`") };
            let meaning = markdown_inline(meaning);
            page += &format!("| {} | {} | {default} | {meaning}. |\n", names.join("<br>"), value_type_name(setting));
        }
        rockpool_cli::assert_current(
            &Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/settings.md"),
            &page,
        );
    }

    /// Loads a configuration file with this text, and returns the settings in a comparable form.
    fn load_and_format_settings(text: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let config =
            NodeConfig::gather(&[], |_| None, Some(file.path())).unwrap_or_else(|error| panic!("{text}: {error}"));
        format!("{config:?}").replace("\"./", "\"")
    }

    #[test]
    fn uncommenting_a_default_changes_nothing() {
        let (text, defaults) = (example_config_text(), load_and_format_settings(""));
        assert_eq!(load_and_format_settings(&text), defaults);
        for setting in NodeSetting::all() {
            let line = text.lines().find(|line| line.starts_with(&format!("#{} = ", setting.key))).expect(setting.key);
            let description = describe_setting(setting);
            if description.example.is_none() {
                assert_ne!(description.default, "none", "{} needs a default in its help, or an example", setting.key);
                assert_eq!(load_and_format_settings(&line[1..]), defaults, "{line}");
            }
        }
    }

    #[test]
    fn examples_are_valid_values() {
        for (key, value) in EXAMPLES {
            let setting = NodeSetting::named(key).expect(key);
            // Skip the examples for secrets, which are placeholders, and for `turn_secret_file`, whose parser opens the
            // file.
            if !setting.secret && *key != "turn_secret_file" {
                assert_eq!(setting.set(&mut NodeConfig::default(), value), Ok(()), "{key}");
            }
        }
    }
}
