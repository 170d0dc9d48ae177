//! The objects in the request bodies of Docker's API: which fields Skep supports and which it rejects.
//!
//! A field that Docker supports and Skep does not is listed as `unsupported` and rejected by name if it has a value other than the
//! default. All other fields are ignored, as in Docker. To support a field, move it to `supported` and read it in the code.

/// One type of object. Each list contains field names separated by spaces.
#[derive(Debug)]
pub(crate) struct Schema {
    /// Fields that the code reads, except for those in `objects`.
    pub(crate) supported: &'static str,
    /// Fields that contain an object, a list of objects or a map of objects.
    pub(crate) objects: &'static [(&'static str, &'static Schema)],
    /// Fields that are rejected.
    pub(crate) unsupported: &'static str,
}

/// Schema of an object without nested objects and unsupported fields.
const fn plain(supported: &'static str) -> Schema {
    Schema { supported, objects: &[], unsupported: "" }
}

/// An object whose fields are not listed here.
pub(crate) static UNKNOWN: Schema = plain("");
/// `POST /containers/create`.
pub(crate) static CONTAINER_CREATE: Schema = Schema {
    supported: "AttachStderr AttachStdin AttachStdout Cmd Domainname Entrypoint Env ExposedPorts Hostname Image Labels MacAddress \
                NetworkDisabled OpenStdin Shell StdinOnce StopSignal StopTimeout Tty User Volumes WorkingDir",
    objects: &[("Healthcheck", &HEALTH_CONFIG), ("HostConfig", &HOST_CONFIG), ("NetworkingConfig", &NETWORKING_CONFIG)],
    unsupported: "",
};

/// `POST /commit`.
pub(crate) static COMMIT: Schema = Schema {
    supported: "AttachStderr AttachStdin AttachStdout Cmd Domainname Entrypoint Env ExposedPorts Hostname Image Labels \
                NetworkDisabled OnBuild OpenStdin Shell StdinOnce StopSignal StopTimeout Tty User Volumes WorkingDir",
    objects: &[("Healthcheck", &HEALTH_CONFIG)],
    unsupported: "",
};

pub(crate) static HEALTH_CONFIG: Schema = plain("Interval Retries StartInterval StartPeriod Test Timeout");

pub(crate) static HOST_CONFIG: Schema = Schema {
    supported: "Annotations AutoRemove Binds BlkioWeight CapAdd CapDrop CgroupParent CgroupnsMode ConsoleSize CpuPeriod CpuQuota CpuRealtimePeriod \
                CpuRealtimeRuntime CpuShares CpusetCpus CpusetMems DeviceCgroupRules Dns DnsOptions DnsSearch ExtraHosts GroupAdd Init \
                IpcMode Isolation Links MaskedPaths Memory MemoryReservation MemorySwap MemorySwappiness NanoCpus NetworkMode OomKillDisable \
                OomScoreAdj PidMode PidsLimit Privileged PublishAllPorts ReadonlyPaths ReadonlyRootfs Runtime SecurityOpt ShmSize Sysctls Tmpfs UTSMode UsernsMode VolumeDriver VolumesFrom",
    objects: &[
        ("BlkioDeviceReadBps", &THROTTLE_DEVICE),
        ("BlkioDeviceReadIOps", &THROTTLE_DEVICE),
        ("BlkioDeviceWriteBps", &THROTTLE_DEVICE),
        ("BlkioDeviceWriteIOps", &THROTTLE_DEVICE),
        ("BlkioWeightDevice", &WEIGHT_DEVICE),
        ("DeviceRequests", &DEVICE_REQUEST),
        ("Devices", &DEVICE_MAPPING),
        ("LogConfig", &LOG_CONFIG),
        ("Mounts", &MOUNT),
        ("PortBindings", &PORT_BINDING),
        ("RestartPolicy", &RESTART_POLICY),
        ("Ulimits", &ULIMIT),
    ],
    unsupported: "Cgroup StorageOpt Umask",
};

static DEVICE_REQUEST: Schema = plain("Capabilities Count DeviceIDs Driver Options");
static THROTTLE_DEVICE: Schema = plain("Path Rate");
static WEIGHT_DEVICE: Schema = plain("Path Weight");
static DEVICE_MAPPING: Schema = plain("CgroupPermissions PathInContainer PathOnHost");
static LOG_CONFIG: Schema = plain("Config Type");
static PORT_BINDING: Schema = plain("HostIp HostPort");
static RESTART_POLICY: Schema = plain("MaximumRetryCount Name");
static ULIMIT: Schema = plain("Hard Name Soft");

static MOUNT: Schema = Schema {
    supported: "ReadOnly Source Target Type",
    objects: &[
        ("BindOptions", &BIND_OPTIONS),
        ("ImageOptions", &plain("Subpath")),
        ("TmpfsOptions", &plain("Mode Options SizeBytes")),
        ("VolumeOptions", &VOLUME_OPTIONS),
    ],
    unsupported: "",
};
static BIND_OPTIONS: Schema = plain("CreateMountpoint NonRecursive Propagation ReadOnlyForceRecursive ReadOnlyNonRecursive");
static VOLUME_OPTIONS: Schema =
    Schema { supported: "Labels NoCopy Subpath", objects: &[("DriverConfig", &DRIVER)], unsupported: "" };
static DRIVER: Schema = plain("Name Options");

static NETWORKING_CONFIG: Schema =
    Schema { supported: "", objects: &[("EndpointsConfig", &ENDPOINT_SETTINGS)], unsupported: "" };
pub(crate) static ENDPOINT_SETTINGS: Schema = Schema {
    supported: "Aliases DriverOpts GwPriority IPAddress Links MacAddress",
    objects: &[("IPAMConfig", &ENDPOINT_IPAM_CONFIG)],
    unsupported: "",
};
static ENDPOINT_IPAM_CONFIG: Schema = plain("IPv4Address IPv6Address LinkLocalIPs");

/// `POST /containers/{id}/update`.
pub(crate) static CONTAINER_UPDATE: Schema = Schema {
    supported: "BlkioWeight CpuPeriod CpuQuota CpuRealtimePeriod CpuRealtimeRuntime CpuShares CpusetCpus CpusetMems Memory \
                MemoryReservation MemorySwap NanoCpus PidsLimit",
    objects: &[
        ("BlkioDeviceReadBps", &THROTTLE_DEVICE),
        ("BlkioDeviceReadIOps", &THROTTLE_DEVICE),
        ("BlkioDeviceWriteBps", &THROTTLE_DEVICE),
        ("BlkioDeviceWriteIOps", &THROTTLE_DEVICE),
        ("BlkioWeightDevice", &WEIGHT_DEVICE),
        ("RestartPolicy", &RESTART_POLICY),
    ],
    unsupported: "",
};

/// `POST /containers/{id}/checkpoints`.
pub(crate) static CHECKPOINT: Schema = plain("CheckpointID");

/// `POST /containers/{id}/exec`.
pub(crate) static EXEC_CREATE: Schema =
    plain("AttachStderr AttachStdin AttachStdout Cmd ConsoleSize DetachKeys Env Privileged Tty User WorkingDir");
/// `POST /exec/{id}/start`.
pub(crate) static EXEC_START: Schema = plain("ConsoleSize Detach Tty");

/// `POST /auth`.
pub(crate) static AUTH: Schema = plain("identitytoken password serveraddress username");

/// `POST /volumes/create`. The code rejects `ClusterVolumeSpec` with an explanation.
pub(crate) static VOLUME_CREATE: Schema =
    Schema { supported: "Driver DriverOpts Labels Name", objects: &[("ClusterVolumeSpec", &plain(""))], unsupported: "" };

/// `POST /networks/create`.
pub(crate) static NETWORK_CREATE: Schema = Schema {
    supported: "Attachable ConfigOnly Driver EnableIPv4 EnableIPv6 Ingress Internal Labels Name Options Scope",
    objects: &[("ConfigFrom", &plain("Network")), ("IPAM", &IPAM)],
    unsupported: "",
};
static IPAM: Schema = Schema { supported: "Driver Options", objects: &[("Config", &IPAM_CONFIG)], unsupported: "" };
static IPAM_CONFIG: Schema = plain("AuxiliaryAddresses Gateway IPRange Subnet");
/// `POST /networks/{id}/connect`.
pub(crate) static NETWORK_CONNECT: Schema =
    Schema { supported: "Container", objects: &[("EndpointConfig", &ENDPOINT_SETTINGS)], unsupported: "" };
/// `POST /networks/{id}/disconnect`.
pub(crate) static NETWORK_DISCONNECT: Schema = plain("Container Force");

/// `POST /swarm/init`.
pub(crate) static SWARM_INIT: Schema = Schema {
    supported: "AdvertiseAddr AutoLockManagers Availability DataPathAddr DataPathPort DefaultAddrPool ForceNewCluster ListenAddr \
                SubnetSize",
    objects: &[("Spec", &SWARM_SPEC)],
    unsupported: "",
};
/// `POST /swarm/join`.
pub(crate) static SWARM_JOIN: Schema = plain("AdvertiseAddr Availability DataPathAddr JoinToken ListenAddr RemoteAddrs");
/// `POST /swarm/unlock`.
pub(crate) static SWARM_UNLOCK: Schema = plain("UnlockKey");
/// `POST /swarm/update`.
pub(crate) static SWARM_SPEC: Schema = Schema {
    supported: "Labels Name",
    objects: &[
        ("CAConfig", &plain("ExternalCAs ForceRotate NodeCertExpiry SigningCACert SigningCAKey")),
        ("Dispatcher", &plain("HeartbeatPeriod")),
        ("EncryptionConfig", &plain("AutoLockManagers")),
        ("Orchestration", &plain("TaskHistoryRetentionLimit")),
        ("Raft", &plain("ElectionTick HeartbeatTick KeepOldSnapshots LogEntriesForSlowFollowers SnapshotInterval")),
    ],
    unsupported: "TaskDefaults",
};

/// `POST /nodes/{id}/update`.
pub(crate) static NODE_SPEC: Schema = plain("Availability Labels Name Role");

/// `POST /secrets/create` and `POST /configs/create`, and their updates.
pub(crate) static FILE_SPEC: Schema =
    Schema { supported: "Data Labels Name", objects: &[("Driver", &DRIVER), ("Templating", &DRIVER)], unsupported: "" };

/// `POST /services/create` and `POST /services/{id}/update`.
pub(crate) static SERVICE_SPEC: Schema = Schema {
    supported: "Labels Name",
    objects: &[
        ("EndpointSpec", &ENDPOINT_SPEC),
        ("Mode", &SERVICE_MODE),
        ("Networks", &NETWORK_ATTACHMENT),
        ("RollbackConfig", &UPDATE_CONFIG),
        ("TaskTemplate", &TASK_SPEC),
        ("UpdateConfig", &UPDATE_CONFIG),
    ],
    unsupported: "",
};
static ENDPOINT_SPEC: Schema = Schema {
    supported: "Mode",
    objects: &[("Ports", &plain("HostIP Name Protocol PublishMode PublishedPort TargetPort"))],
    unsupported: "",
};
static SERVICE_MODE: Schema = Schema {
    supported: "",
    objects: &[
        ("Global", &plain("")),
        ("GlobalJob", &plain("")),
        ("Replicated", &plain("Replicas")),
        ("ReplicatedJob", &plain("MaxConcurrent TotalCompletions")),
    ],
    unsupported: "",
};
static NETWORK_ATTACHMENT: Schema = plain("Aliases DriverOpts Target");
static UPDATE_CONFIG: Schema = plain("Delay FailureAction MaxFailureRatio Monitor Order Parallelism");
static TASK_SPEC: Schema = Schema {
    supported: "ForceUpdate Runtime",
    objects: &[
        ("ContainerSpec", &CONTAINER_SPEC),
        ("LogDriver", &DRIVER),
        ("Networks", &NETWORK_ATTACHMENT),
        ("Placement", &PLACEMENT),
        ("Resources", &RESOURCES),
        ("RestartPolicy", &plain("Condition Delay MaxAttempts Window")),
    ],
    unsupported: "NetworkAttachmentSpec PluginSpec",
};
static PLACEMENT: Schema = Schema {
    supported: "Constraints MaxReplicas",
    objects: &[
        ("Platforms", &plain("Architecture OS")),
        ("Preferences", &Schema { supported: "", objects: &[("Spread", &plain("SpreadDescriptor"))], unsupported: "" }),
    ],
    unsupported: "",
};
static RESOURCES: Schema = Schema {
    supported: "MemorySwappiness SwapBytes",
    objects: &[("Limits", &plain("MemoryBytes NanoCPUs Pids")), ("Reservations", &RESERVATIONS)],
    unsupported: "",
};
static RESERVATIONS: Schema =
    Schema { supported: "MemoryBytes NanoCPUs", objects: &[("GenericResources", &GENERIC_RESOURCE)], unsupported: "" };
static GENERIC_RESOURCE: Schema = Schema {
    supported: "",
    objects: &[("DiscreteResourceSpec", &plain("Kind Value")), ("NamedResourceSpec", &plain("Kind Value"))],
    unsupported: "",
};
static CONTAINER_SPEC: Schema = Schema {
    supported: "Args CapabilityAdd CapabilityDrop Command Dir Env Groups HostConfig Hostname Hosts Image Init Isolation Labels \
                OomScoreAdj OpenStdin ReadOnly StopGracePeriod StopSignal Sysctls TTY User",
    objects: &[
        ("Configs", &CONFIG_REFERENCE),
        ("DNSConfig", &plain("Nameservers Options Search")),
        ("Healthcheck", &HEALTH_CONFIG),
        ("Mounts", &MOUNT),
        ("Privileges", &PRIVILEGES),
        ("Secrets", &SECRET_REFERENCE),
        ("Ulimits", &ULIMIT),
    ],
    unsupported: "",
};
static CONFIG_REFERENCE: Schema =
    Schema { supported: "ConfigID ConfigName", objects: &[("File", &FILE_TARGET), ("Runtime", &plain(""))], unsupported: "" };
static SECRET_REFERENCE: Schema =
    Schema { supported: "SecretID SecretName", objects: &[("File", &FILE_TARGET), ("Runtime", &plain(""))], unsupported: "" };
static FILE_TARGET: Schema = plain("GID Mode Name UID");
static PRIVILEGES: Schema = Schema {
    supported: "NoNewPrivileges",
    objects: &[
        ("AppArmor", &plain("Mode")),
        ("CredentialSpec", &plain("")),
        ("SELinuxContext", &plain("Disable Level Role Type User")),
        ("Seccomp", &plain("Mode Profile")),
    ],
    unsupported: "",
};
