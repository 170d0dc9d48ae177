#!/bin/sh
# A stand-in for Ryuk, the reaper of Testcontainers, which is only distributed as an image. It has the same protocol: a client sends
# lines `label=NAME=VALUE`. When its connection ends, the objects with these labels are removed through the mounted socket.
set -eu
if [ $# -gt 0 ]; then
    while read -r filter; do
        echo "${filter#label=}" | tr -d '\r' >> /tmp/labels
        echo ACK
    done
    exit
fi

nc -l -p 8080 -e /reaper session &
until netstat -ltn | grep -q :8080; do sleep 0.05; done
echo Started
wait

api() { curl --silent --show-error --fail --unix-socket /var/run/docker.sock "$@"; }
for label in $(sort -u /tmp/labels); do
    for list in 'containers/json?all=1' networks; do
        found=$(api --get --data-urlencode "filters={\"label\":[\"$label\"]}" "http://localhost/$list")
        for id in $(echo "$found" | grep -o '"Id":"[^"]*' | cut -d '"' -f 4 | grep -v "^$(hostname)"); do
            api --request DELETE "http://localhost/${list%/*}/$id?force=1&v=1"
        done
    done
done
