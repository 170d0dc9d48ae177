#!/bin/sh
# The program of each service in a life.
#   program serve   records its start, and runs until it is told to crash
#   program crash   makes it exit with an error
#   program look    prints what the container has, or fails while the program is not ready
case $1 in
    serve)
        for dir in /layer /data; do mkdir -p $dir && hostname >> $dir/starts; done
        sleep "${DELAY:-0}"
        mkfifo /dev/shm/ready && read -r _ < /dev/shm/ready
        exit 1
        ;;
    crash) exec 3> /dev/shm/ready && rm /dev/shm/ready && echo >&3 ;;
    look)
        [ -p /dev/shm/ready ] || exit 1
        echo "image $(cat /version), mode $MODE, starts $(wc -l < /data/starts)," \
            "in this layer $(wc -l < /layer/starts) with $(sort -u /layer/starts | wc -l) host names," \
            "files" $(cat /conf/* /uploads/* 2> /dev/null)
        ;;
esac
