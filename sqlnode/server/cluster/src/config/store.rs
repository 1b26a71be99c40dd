//! The settings of a stateless node, whose cluster stores its data in an external database.

use std::path::PathBuf;

use rockpool_database::database::{Durability, StorePassword};

use super::settings::{Setting, non_empty, parse_count_in_range};

pub(super) const URL: Setting = Setting {
    key: "store",
    value_name: "URL|embedded",
    help: "Where the metadata is stored: on the nodes themselves, or in an existing database such as \
           postgres://USER@HOST/DATABASE, which makes this node stateless [default: embedded]",
    secret: false,
    set: |config, value| {
        config.store.url = if rockpool_text::trim(value) == "embedded" { None } else { Some(value.parse()?) };
        Ok(())
    },
};

pub(super) const PASSWORD_FILE: Setting = Setting {
    key: "store_password_file",
    value_name: "FILE",
    help: "File with the password for the database of --store; it is read for each new connection",
    secret: false,
    set: |config, value| {
        config.store.password = Some(StorePassword::File(PathBuf::from(non_empty(value)?)));
        Ok(())
    },
};

pub(super) const PASSWORD: Setting = Setting {
    key: "store_password",
    value_name: "SECRET",
    help: "The database's password itself, instead of --store-password-file",
    secret: true,
    set: |config, value| {
        config.store.password = Some(StorePassword::Given(non_empty(value)?.to_owned().into()));
        Ok(())
    },
};

pub(super) const DURABILITY: Setting = Setting {
    key: "store_durability",
    value_name: "LEVEL",
    help: "What the database of --store must guarantee: replicated (a synchronous standby has each commit), local \
           (its own disk has it) or unchecked [default: replicated]",
    secret: false,
    set: |config, value| {
        config.store.durability = match value {
            "replicated" => Durability::Replicated,
            "local" => Durability::Local,
            "unchecked" => Durability::Unchecked,
            _ => return Err("replicated, local or unchecked is expected".to_owned()),
        };
        Ok(())
    },
};

pub(super) const CONNECTIONS_MAX: Setting = Setting {
    key: "store_connections_max",
    value_name: "COUNT",
    help: "Maximum number of this node's connections to the database of --store [default: 16]",
    secret: false,
    set: |config, value| {
        config.store.connections_max = parse_count_in_range(value, 2, 256)?;
        Ok(())
    },
};

pub(super) const CA_FROM: Setting = Setting {
    key: "ca_from",
    value_name: "DIR",
    help: "Folder with a member's ca.crt, tls/ca.key and pgpass, with which a stateless node joins without a token",
    secret: false,
    set: |config, value| {
        config.ca_from = Some(PathBuf::from(non_empty(value)?));
        Ok(())
    },
};
