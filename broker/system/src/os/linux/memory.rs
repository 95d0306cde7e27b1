//! The memory of the machine or container.

use std::{fs, path::Path};

/// The memory that this process may use, in bytes.
pub fn memory_bytes() -> u64 {
    available_bytes(|path| fs::read_to_string(path).ok())
}

/// Memory of the machine in bytes, or the lower limit of a control group. It does not read /proc/meminfo,
/// because systemd's `ProcSubset=pid` hides it.
fn available_bytes(read: impl Fn(&str) -> Option<String>) -> u64 {
    let machine = rustix::system::sysinfo();
    let machine_bytes = (machine.totalram as u64).saturating_mul(u64::from(machine.mem_unit));
    group_bytes(read).map_or(machine_bytes, |bytes| bytes.min(machine_bytes))
}

/// The lowest limit of the process's control group and its parents: a service's `MemoryMax=` and a
/// container's limit can be on any level. See
/// [cgroups(7)](https://man7.org/linux/man-pages/man7/cgroups.7.html).
fn group_bytes(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let groups = read("/proc/self/cgroup")?;
    let limits = groups.lines().filter_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (controllers, group) = line.split_once(':')?;
        let (root, file) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|one| one == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // Without a limit the file has the word "max", or in version 1 a number larger than any machine's
        // memory.
        let limit = |group: &Path| {
            let path = Path::new(root).join(group.strip_prefix("/").ok()?).join(file);
            read(path.to_str()?)?.trim().parse::<u64>().ok()
        };
        Path::new(group).ancestors().filter_map(limit).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        group_bytes(|path| files.iter().find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned()))
    }

    #[test]
    fn the_lowest_memory_limit_of_all_parent_groups_applies() {
        let own = ("/proc/self/cgroup", "0::/system.slice/carillon.service\n");
        let service = "/sys/fs/cgroup/system.slice/carillon.service/memory.max";
        let slice = "/sys/fs/cgroup/system.slice/memory.max";
        assert_eq!(limit(&[own, (service, "1048576\n"), (slice, "max\n")]), Some(1_048_576));
        assert_eq!(limit(&[own, (service, "max\n"), (slice, "2097152\n")]), Some(2_097_152));
        assert_eq!(limit(&[own, (service, "max\n")]), None);
    }

    #[test]
    fn a_container_finds_its_memory_limit_at_the_root() {
        let v2 = [("/proc/self/cgroup", "0::/\n"), ("/sys/fs/cgroup/memory.max", "1048576\n")];
        assert_eq!(limit(&v2), Some(1_048_576));
        let v1 = [
            ("/proc/self/cgroup", "5:cpu,cpuacct:/x\n4:memory:/docker/x\n0::/\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "2097152\n"),
        ];
        assert_eq!(limit(&v1), Some(2_097_152));
    }

    #[test]
    fn the_memory_size_is_known_without_proc() {
        let bytes = available_bytes(|_| None);
        assert!((1 << 20..1 << 50).contains(&bytes), "{bytes} bytes");
    }
}
