"""Everyday calls of programs that use Docker's SDK for Python. Prints `ok` at the end."""

import io
import sys
import tarfile

import docker
from docker.types import Mount

client = docker.DockerClient(base_url="unix://" + sys.argv[1])


def containers():
    assert client.containers.run("busybox", "echo hello", remove=True) == b"hello\n"
    try:
        client.containers.run("busybox", ["sh", "-c", "echo bad >&2; exit 5"], remove=True)
        raise AssertionError("a failed command must raise an error")
    except docker.errors.ContainerError as error:
        assert error.exit_status == 5 and error.stderr == b"bad\n", error

    network = client.networks.create("py-net", driver="bridge", labels={"app": "py"})
    volume = client.volumes.create("py-data")
    one = client.containers.run(
        "busybox",
        ["sh", "-c", "trap 'exit 0' TERM; i=0; while true; do i=$((i+1)); echo line $i; sleep 0.1; done"],
        name="py-one",
        detach=True,
        environment={"MODE": "test"},
        labels=["app"],
        mem_limit="64m",
        mounts=[Mount("/data", "py-data"), Mount("/scratch", None, type="tmpfs")],
        network="py-net",
        ports={"80/tcp": ("127.0.0.1", None)},
        restart_policy={"Name": "on-failure", "MaximumRetryCount": 2},
        ulimits=[docker.types.Ulimit(name="nofile", soft=512, hard=1024)],
    )
    one.reload()
    if sys.argv[1].endswith("swarm.sock"):
        assert one.labels.pop("com.docker.swarm.node.id") and one.labels.pop("com.docker.swarm.node.name")
    assert one.status == "running" and one.labels == {"app": ""}, (one.status, one.labels)
    stream = one.logs(stream=True, follow=True)
    assert next(stream).startswith(b"line 1")

    code, (out, err) = one.exec_run("sh -c 'echo $MODE; ulimit -n; echo no >&2; exit 7'", demux=True)
    assert (code, out, err) == (7, b"test\n512\n", b"no\n"), (code, out, err)

    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        entry = tarfile.TarInfo("note.txt")
        entry.size = 5
        tar.addfile(entry, io.BytesIO(b"12345"))
    assert one.put_archive("/data", archive.getvalue())
    chunks, stat = one.get_archive("/data/note.txt")
    assert stat["size"] == 5
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as tar:
        assert tar.extractfile("note.txt").read() == b"12345"

    assert one.stats(stream=False)["memory_stats"]["usage"] > 0
    assert "sleep" in str(one.top()["Processes"])
    one.pause()
    one.reload()
    assert one.status == "paused"
    one.unpause()
    one.rename("py-two")
    assert [c.name for c in client.containers.list(filters={"name": "py-two"})] == ["py-two"]
    image = one.commit("py-image", "v1")
    assert image.tags == ["py-image:v1"]
    client.images.remove("py-image:v1")
    one.stop(timeout=5)
    assert one.wait()["StatusCode"] == 0
    one.remove()
    volume.remove()
    network.remove()
    for missing in (client.containers.get, client.images.get, client.volumes.get, client.networks.get):
        try:
            missing("nothing-here")
            raise AssertionError(f"{missing} must fail")
        except docker.errors.NotFound:
            pass


def services():
    client.swarm.init(advertise_addr="eth0") if not client.info()["Swarm"]["NodeID"] else None
    service = client.services.create("busybox", ["sleep", "1000"], name="py-service", mode=docker.types.ServiceMode("replicated", 1))
    service.update(labels={"seen": "yes"})
    assert client.services.get("py-service").attrs["Spec"]["Labels"] == {"seen": "yes"}
    service.reload()
    assert service.scale(2)
    secret = client.secrets.create(name="py-secret", data=b"hidden")
    secret.remove()
    service.remove()


containers()
if len(sys.argv) > 2:
    services()
print("ok")
