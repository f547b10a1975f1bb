//! What the executable does differently in its container image, which has no start script.

use std::path::PathBuf;

/// The second place is that of the image apache/kafka.
const CONFIG_FILES: [&str; 2] = ["/etc/pollux/pollux.toml", "/mnt/shared/config/server.properties"];

/// The image sets this variable, so it holds for every command in a container.
pub fn is_container() -> bool {
    std::env::var_os("POLLUX_CONTAINER").is_some_and(|value| value == "1")
}

/// The configuration file that the user has mounted into the container.
pub fn mounted_config() -> Option<PathBuf> {
    CONFIG_FILES.into_iter().map(PathBuf::from).find(|path| is_container() && path.exists())
}
