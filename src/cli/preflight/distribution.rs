//! Advice that depends on the Linux distribution, which os-release(5) names.

use std::fs;
use std::path::Path;

use corelog_io::pod;

/// The files by which Docker and Podman mark a container.
const CONTAINER_MARKS: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

/// How to get a newer kernel on this machine.
pub(super) fn kernel_upgrade() -> String {
    // A container's os-release describes its image, which has no kernel.
    if pod::is_in_pod() || CONTAINER_MARKS.iter().any(|mark| Path::new(mark).exists()) {
        return "upgrade the kernel of this container's host".to_owned();
    }
    let os_release = fs::read_to_string("/etc/os-release")
        .or_else(|_| fs::read_to_string("/usr/lib/os-release"));
    match kernel_command(&os_release.unwrap_or_default()) {
        Some(command) => format!(
            "sudo {command} && sudo reboot (or upgrade the distribution, if it has no newer kernel)"
        ),
        None => "install a newer kernel with your package manager, and reboot".to_owned(),
    }
}

fn kernel_command(os_release: &str) -> Option<&'static str> {
    let values = ["ID=", "ID_LIKE="]
        .into_iter()
        .filter_map(|key| os_release.lines().find_map(|line| line.strip_prefix(key)));
    let mut ids = values.flat_map(|value| value.split([' ', '"', '\'']));
    ids.find_map(|id| match id {
        "ubuntu" => Some("apt-get install linux-image-generic"),
        "debian" => Some("apt-get install linux-image-$(dpkg --print-architecture)"),
        // Amazon Linux 2 has no dnf, and later releases keep yum as an alias.
        "amzn" => Some("yum upgrade kernel"),
        "fedora" | "rhel" => Some("dnf upgrade kernel"),
        "suse" => Some("zypper update kernel-default"),
        "arch" => Some("pacman -Syu linux"),
        "alpine" => Some("apk add --upgrade linux-lts"),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_uses_the_package_manager_of_the_distribution_or_of_its_nearest_relative() {
        for (os_release, start) in [
            ("ID_LIKE=debian\nID=ubuntu", "apt-get install linux-image-g"),
            ("VERSION_ID=12\nID=debian", "apt-get install linux-image-$"),
            ("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"", "dnf"),
            ("ID=\"amzn\"\nID_LIKE=\"fedora\"", "yum"),
            ("ID=opensuse-leap\nID_LIKE='suse opensuse'", "zypper"),
            ("ID=manjaro\nID_LIKE=arch", "pacman"),
            ("ID=alpine", "apk"),
        ] {
            let command = kernel_command(os_release).unwrap();
            assert!(command.starts_with(start), "{os_release}: {command}");
        }
        assert_eq!(kernel_command("ID=nixos"), None);
    }
}
