//! The memory that the machine and its cgroups allow this process.

use std::fs::read_to_string;
use std::path::Path;

/// Assumed bytes of a machine without `/proc`.
const ASSUMED_BYTES: usize = 8 << 30;

/// The lowest limit of the machine and the cgroups, in bytes.
pub(super) fn limit_bytes() -> usize {
    available(|path| read_to_string(path).ok())
}

/// The warning for a member that is too small to survive each request.
pub(super) fn warning(limit_bytes: usize) -> Option<String> {
    (limit_bytes < node::SAFE_MEMORY_BYTES).then(|| {
        format!(
            "this member has only {} MiB of memory, so the default of --max-write-work is lower, \
             and a large transaction or lease can still exhaust the memory: give it {} MiB or more",
            limit_bytes >> 20,
            node::SAFE_MEMORY_BYTES >> 20
        )
    })
}

fn available(read: impl Fn(&Path) -> Option<String>) -> usize {
    let machine = read(Path::new("/proc/meminfo")).and_then(|info| {
        let kib = info.strip_prefix("MemTotal:")?.split_whitespace().next()?;
        kib.parse::<usize>().ok()?.checked_mul(1024)
    });
    let mut bytes = machine.unwrap_or(ASSUMED_BYTES);
    for line in read(Path::new("/proc/self/cgroup"))
        .unwrap_or_default()
        .lines()
    {
        let (root, group, file) = if let Some(group) = line.strip_prefix("0::/") {
            ("/sys/fs/cgroup", group, "memory.max")
        } else if let Some((_, group)) = line.split_once(":memory:/") {
            ("/sys/fs/cgroup/memory", group, "memory.limit_in_bytes")
        } else {
            continue;
        };
        bytes = Path::new(group)
            .ancestors()
            .filter_map(|group| {
                read(&Path::new(root).join(group).join(file))?
                    .trim()
                    .parse()
                    .ok()
            })
            .fold(bytes, usize::min);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_below_1_gib_warns() {
        assert!(warning(256 << 20).unwrap().contains("only 256 MiB"));
        assert_eq!(warning(1 << 30), None);
    }

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_enclosing_cgroups_counts() {
        for (cgroup, expected) in [
            ("0::/", 4096),
            ("0::/a/b", 3000),
            ("4:memory:/docker/c", 2000),
        ] {
            let read = |path: &Path| {
                let text = match path.to_str()? {
                    "/proc/meminfo" => "MemTotal:  4 kB\nMemFree: 1 kB\n",
                    "/proc/self/cgroup" => cgroup,
                    "/sys/fs/cgroup/a/b/memory.max" => "max\n",
                    "/sys/fs/cgroup/a/memory.max" => "3000\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes" => "2000\n",
                    _ => return None,
                };
                Some(text.to_owned())
            };
            assert_eq!(available(read), expected, "{cgroup}");
        }
    }
}
