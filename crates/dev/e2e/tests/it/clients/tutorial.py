"""The steps of the tutorial with Docker's SDK for Python. Arguments: the socket, the step, and the values of the step."""

import sys

import docker
from docker.types import EndpointSpec, ServiceMode, UpdateConfig

client = docker.DockerClient(base_url="unix://" + sys.argv[1])


def build(image, context):
    client.images.build(path=context, tag=image)


def tag(image, name):
    assert client.images.get(image).tag(*name.rsplit(":", 1))


def push(image):
    for line in client.images.push(*image.rsplit(":", 1), stream=True, decode=True):
        assert "error" not in line, line


def create(name, port, image):
    client.services.create(
        image,
        name=name,
        mode=ServiceMode("replicated", 3),
        # The SDK's default is to replace all tasks at once.
        update_config=UpdateConfig(parallelism=1, monitor=10**9),
        endpoint_spec=EndpointSpec(ports={int(port): 80}),
    )


def update(name, image):
    client.services.get(name).update(image=image)


def rollback(name):
    # The SDK has no argument for it.
    service = client.services.get(name)
    service.update(image=service.attrs["PreviousSpec"]["TaskTemplate"]["ContainerSpec"]["Image"])


globals()[sys.argv[2]](*sys.argv[3:])
