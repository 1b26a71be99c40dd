//! Finds the memory limit of this process's control group.

use std::fs::read_to_string;
use std::path::Path;

/// Returns the lowest memory limit of this process's cgroup and its ancestors, such as systemd's `MemoryMax=` or a
/// container's limit.
pub fn memory_limit_bytes() -> Option<u64> {
    lowest_limit(&read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
}

/// `groups` has one `ID:CONTROLLERS:PATH` line for each hierarchy. The line of cgroup v2 names no controllers.
fn lowest_limit(groups: &str, mount: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        // A container may see the host's path with its own group mounted at the root, so missing folders are skipped.
        let limit_of = |group: &Path| read_to_string(root.join(group).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit_of).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        }
        lowest_limit(groups, mount.path())
    }

    #[test]
    fn lowest_limit_of_the_group_and_its_ancestors_applies() {
        let groups = "0::/system.slice/node.service\n";
        let (unit, slice) = ("system.slice/node.service/memory.max", "system.slice/memory.max");
        assert_eq!(limit(groups, &[(unit, "500"), (slice, "max")]), Some(500));
        assert_eq!(limit(groups, &[(unit, "500"), (slice, "300")]), Some(300));
        assert_eq!(limit(groups, &[(unit, "max"), ("user.slice/memory.max", "1")]), None);
        assert_eq!(limit("0::/\n", &[("memory.max", "700")]), Some(700));
    }

    #[test]
    fn cgroup_v1_limits_are_found_on_hosts_and_in_containers() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/a:b\n0::/\n";
        assert_eq!(limit(groups, &[("memory/docker/a:b/memory.limit_in_bytes", "200")]), Some(200));
        assert_eq!(limit(groups, &[("memory/memory.limit_in_bytes", "900")]), Some(900));
        assert_eq!(limit("nonsense", &[]), None);
    }
}
