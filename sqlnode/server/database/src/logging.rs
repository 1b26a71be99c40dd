//! The targets of the node's log events.
//!
//! Operators name targets in `--log` filters, as in `rockpool_sqlnode::pg=debug`. So every crate of the node logs under
//! that one name, and not under its own.

const PREFIX: &str = "rockpool_sqlnode";

/// The log target of the calling module: its path, with `rockpool_sqlnode` in place of the crate's name.
#[macro_export]
macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::logging::target_length(module_path!())] = $crate::logging::target(module_path!());
        const TARGET: &str = match str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => unreachable!(),
        };
        TARGET
    }};
}

/// The length of [`target`]'s result.
pub const fn target_length(module: &str) -> usize {
    PREFIX.len() + without_crate(module).len()
}

/// The log target of `module`, as an array, because `tracing` needs a constant.
pub const fn target<const LENGTH: usize>(module: &str) -> [u8; LENGTH] {
    let mut target = [0; LENGTH];
    let (prefix, rest) = target.split_at_mut(PREFIX.len());
    prefix.copy_from_slice(PREFIX.as_bytes());
    rest.copy_from_slice(without_crate(module));
    target
}

const fn without_crate(module: &str) -> &[u8] {
    let mut path = module.as_bytes();
    while let [first, rest @ ..] = path
        && *first != b':'
    {
        path = rest;
    }
    path
}

#[cfg(test)]
mod tests {
    #[test]
    fn target_is_the_module_path_under_the_nodes_name() {
        assert_eq!(log_target!(), "rockpool_sqlnode::logging::tests");
    }
}
