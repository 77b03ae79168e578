//! Reads the memory limit of the process's control group: a container's limit, or a service's `MemoryMax`.

use std::path::Path;

/// A cgroup memory limit from this value on means no limit: cgroup v1 writes a number near 2 to the 63rd for it.
const UNLIMITED_FROM: u64 = 1 << 60;

/// Returns the lowest memory limit of the process's control group and its ancestors, in bytes.
pub(crate) fn memory_limit() -> Option<u64> {
    limit_in(Path::new("/sys/fs/cgroup"), &std::fs::read_to_string("/proc/self/cgroup").ok()?)
}

/// Returns the lowest memory limit of the control groups in `groups`, which has a line `id:controllers:path` for each hierarchy. In a
/// container the root of the mount may be the group itself.
fn limit_in(mount: &Path, groups: &str) -> Option<u64> {
    let mut limits = vec![];
    for (controllers, path) in groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':')) {
        let (root, file) = match controllers {
            "" => (mount.to_path_buf(), "memory.max"),
            _ if controllers.split(',').any(|controller| controller == "memory") => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => continue,
        };
        let limit = |group: &Path| std::fs::read_to_string(root.join(group).join(file)).ok()?.trim().parse::<u64>().ok();
        limits.extend(Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit));
    }
    limits.into_iter().filter(|limit| *limit < UNLIMITED_FROM).min()
}

#[cfg(test)]
mod tests {
    use super::limit_in;

    #[test]
    fn the_lowest_limit_above_the_process_counts() -> std::io::Result<()> {
        let mount = tempfile::tempdir()?;
        let files = [
            ("pod/memory.max", "2000\n"),
            ("pod/quire/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/small/memory.limit_in_bytes", "1000\n"),
        ];
        for (file, content) in files.map(|(file, content)| (mount.path().join(file), content)) {
            file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            std::fs::write(file, content)?;
        }
        let limits = ["0::/pod/quire\n", "0::/\n", "3:cpu:/\n4:memory:/small/elsewhere\n", "4:memory:/\n"]
            .map(|groups| limit_in(mount.path(), groups));
        assert_eq!(limits, [Some(2000), None, Some(1000), None]);
        Ok(())
    }
}
