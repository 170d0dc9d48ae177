//! Flags of `install` and `uninstall`.

/// Flags of `install`.
pub(super) const INSTALL: &str = "
    --as-docker bool Also serve as Docker: as the command docker, the unit docker and on Docker's socket
    --group string Group whose members may use the daemon (default docker)
    --join string Manager (HOST:PORT) of the swarm to join
    --token-file string File with the join token (\"-\" for STDIN)";
/// Flags of `uninstall`.
pub(super) const UNINSTALL: &str = "
    --delete-data bool Also delete images, volumes and other data
    -f --force bool Do not prompt for confirmation
    --keep-data bool Keep images, volumes and other data (the default)";
